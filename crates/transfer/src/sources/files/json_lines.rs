//! Reads entries and pieces from JSON Lines, which has one object per line.

use std::collections::BTreeSet;
use std::io;

use record_names::DATABASE_COUNT;
use redis::indexes::SavedIndex;
use serde_json::value::RawValue;

use terminal::lines::{self, Line, LineCount};
use terminal::show;

use super::delimited::NOT_UTF_8;
use super::expiries::Expiries;
use super::input::Input;
use crate::formats::cells::from_base64;
use crate::formats::header::{self, EXPIRES_AT};
use crate::formats::json_indexes::{self, ALIASES, DEFINITION, INDEX};
use crate::formats::json_pieces::{self, DATABASE, MORE, PIECE};
use crate::formats::reading::Form;
use crate::keys::entry::{Entry, Found, Place};
use crate::keys::piece::{Part, Piece, Row};
use crate::sources::source::Source;

/// The maximum number of field names that a note or an error lists.
const NAMED_COUNT_MAX: usize = 20;

/// Advice for converting an object whose member names are the keys.
const TO_ENTRIES: &str = "if its names are the keys, convert it with jq -c 'to_entries[]'";

/// The field names that other programs use when they export the keys of a Redis.
const VALUE: &str = "value";
const TYPE: &str = "type";
const DB: &str = "db";
const TTL: &str = "ttl";

/// A source that reads JSON Lines.
pub(crate) struct JsonLines {
    input: Input,
    form: Form,
    expiries: Expiries,
    /// The names of fields that were not stored.
    unused: BTreeSet<String>,
    line: Vec<u8>,
    number: u64,
    /// How many values were not JSON strings.
    other_value_count: u64,
    /// The lines whose value got a type or a database from another field.
    labelled: LineCount,
    /// The lines whose value is stored as a string, although `type` names a collection.
    unfitting: LineCount,
    /// The lines whose object or array is stored as a string, because `type` names no known type.
    unknown_typed: LineCount,
    indexes: Vec<SavedIndex>,
}

impl JsonLines {
    pub(crate) fn new(input: Input, form: Form) -> Self {
        Self {
            input,
            expiries: Expiries::of(&form),
            form,
            unused: BTreeSet::new(),
            labelled: LineCount::default(),
            unfitting: LineCount::default(),
            unknown_typed: LineCount::default(),
            indexes: Vec::new(),
            line: Vec::new(),
            number: 0,
            other_value_count: 0,
        }
    }

    fn parse(&mut self) -> Result<Found, String> {
        let text = std::str::from_utf8(&self.line).map_err(|_error| NOT_UTF_8.to_owned())?;
        let fields = json_pieces::members(text).map(Fields).map_err(|error| {
            format!("not a JSON object: {} at column {}", plain(&error), error.column())
        })?;
        if let Some(index) = fields.index(&self.form)? {
            self.indexes.push(index);
            return Ok(Found::Nothing);
        }
        let key = fields.bytes(&self.form.key)?;
        let part = fields.part(&self.form)?;
        let has_labels = part.is_none() && !self.form.as_strings && self.form.value == VALUE;
        let named_type = if has_labels { fields.named_type(&self.form) } else { None };
        let typed = named_type.map_or(Ok(None), |part| fields.typed_value(part))?;
        if named_type.is_some() && typed.is_none() {
            self.unfitting.add(self.number);
        } else if has_labels && named_type.is_none() && fields.has_unknown_type(&self.form) {
            self.unknown_typed.add(self.number);
        }
        let database_name = fields.database_name(&self.form);
        // Only a piece's `database` must be a number. In other lines, a field that is not a number
        // is the user's own data.
        let is_number = fields.text(database_name, "").is_ok_and(|it| it.parse::<u64>().is_ok());
        let has_database = match part {
            Some(_) => is_number || database_name == DATABASE,
            None => is_number && has_labels,
        };
        if key.is_json && !key.bytes.first().is_some_and(|byte| matches!(byte, b'0'..=b'9' | b'-'))
        {
            return Err("the key is neither a string nor a number".to_owned());
        }
        let Form { key: key_name, value: value_name, .. } = &self.form;
        let expiry_name = self.form.expiry_name();
        for (name, _) in &fields.0 {
            let plain = name.strip_suffix("_base64").unwrap_or(name);
            let is_used = [key_name, value_name].iter().any(|used| *used == name || *used == plain);
            let is_used = is_used
                || part.is_some_and(|(it, _)| [it.name(), PIECE, MORE].contains(&&**name))
                || has_database && name == database_name
                || typed.is_some() && name == TYPE;
            let is_new = self.unused.len() < NAMED_COUNT_MAX && !self.unused.contains(name);
            if is_new && !is_used && expiry_name != Some(name.as_str()) {
                self.unused.insert(name.clone());
            }
        }
        let time = expiry_name.map_or(Ok(None), |name| fields.one(name))?;
        let time = time.filter(|json| json.get() != "null");
        let time = time.map_or(String::new(), |json| {
            serde_json::from_str(json.get()).unwrap_or_else(|_error| json.get().to_owned())
        });
        let end = self.expiries.read(self.number, &time)?;
        let database = if has_database { fields.database(database_name) } else { Ok(0) };
        if let Some((part, rows)) = part {
            return fields
                .piece(Piece::new(database?, key.bytes, end, part), rows)
                .map(Found::Piece);
        }
        let database = database.map_err(|why| format!("{why}; --as-strings ignores it"))?;
        if typed.is_some() || database != 0 {
            self.labelled.add(self.number);
        }
        if let Some((part, rows)) = typed {
            return Ok(Found::Piece(Piece { rows, ..Piece::new(database, key.bytes, end, part) }));
        }
        let value = fields.bytes(value_name)?;
        self.other_value_count = self.other_value_count.saturating_add(u64::from(value.is_json));
        if database != 0 {
            let piece = Piece::new(database, key.bytes, end, Part::String);
            return Ok(Found::Piece(Piece { rows: vec![vec![value.bytes]], ..piece }));
        }
        Ok(Found::Entry(Entry { key: key.bytes, value: value.bytes, end, version: None }))
    }
}

impl Source for JsonLines {
    fn next(&mut self) -> io::Result<Found> {
        self.number = self.number.saturating_add(1);
        let len_max = self.input.line_len_max;
        match lines::read(&mut self.input, &mut self.line, len_max)? {
            None => return Ok(Found::End),
            Some(Line::TooLong) => {
                return Ok(Found::Bad(format!("longer than {len_max} bytes")));
            }
            Some(Line::Whole) => {}
        }
        Ok(match self.line.trim_ascii() {
            [] => Found::Nothing,
            [b'[', ..] => Found::Hopeless(
                "a JSON array; write each entry in a line of its own, for example with jq -c '.[]'"
                    .to_owned(),
            ),
            [b'{'] => Found::Hopeless(format!(
                "an object over several lines; write each entry in a line of its own, for example with jq -c . or, {TO_ENTRIES}"
            )),
            _ => match self.parse() {
                Ok(found) => found,
                // A raw carriage return is invalid inside a JSON string, so it is probably a line
                // end.
                Err(_) if self.line.contains(&b'\r') => Found::Bad(lines::ENDED_BY_CR.to_owned()),
                Err(why) => Found::Bad(why),
            },
        })
    }

    fn place(&self) -> Place {
        Place::Line(self.number)
    }

    fn position(&self) -> u64 {
        self.input.taken_len()
    }

    fn is_quiet(&mut self) -> bool {
        self.input.is_quiet()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.indexes.iter().map(SavedIndex::to_source).collect()
    }

    fn notes(&self) -> Vec<String> {
        let count = show::count(self.other_value_count, "value");
        let note = format!("stored as JSON text: {count} of another type than string");
        let note = (self.other_value_count > 0).then_some(note);
        let unused = header::notes_of_unused("fields", self.unused.iter());
        let labelled = self.labelled.note(
            "a type or a database beside the value, which was taken for that of the key. With --as-strings all values are strings of database 0",
        );
        let unfitting = self
            .unfitting
            .note("a value that does not fit its type, or is empty, and was stored as a string");
        let unknown_typed = self.unknown_typed.note(
            "an object or array whose type is none of hash, list, set, zset, stream and ReJSON-RL, and which was stored as a string",
        );
        let ttl = self.unused.contains(TTL).then(|| {
            format!("{TTL} has no unit and no start, so it lets no key expire; a time in {EXPIRES_AT} does")
        });
        note.into_iter()
            .chain(labelled)
            .chain(unfitting)
            .chain(unknown_typed)
            .chain(self.expiries.notes())
            .chain(unused)
            .chain(self.form.note_of_unread_expiry(&self.unused))
            .chain(ttl)
            .collect()
    }
}

/// The fields of an object, in order. Names may repeat.
struct Fields<'j>(Vec<(String, &'j RawValue)>);

/// The content of a field.
struct Content {
    bytes: Vec<u8>,
    /// Whether `bytes` is JSON text, because the field is not a string.
    is_json: bool,
}

impl<'j> Fields<'j> {
    /// Returns the field `name`, or an error if it occurs more than once.
    fn one(&self, name: &str) -> Result<Option<&'j RawValue>, String> {
        let mut found = self.0.iter().filter(|(other, _)| other == name).map(|(_, json)| *json);
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(format!("the object has {} twice", show::key(name.as_bytes()))),
            (first, None) => Ok(first),
        }
    }

    /// Returns the search index that the object defines. An object with a key never defines an
    /// index.
    fn index(&self, form: &Form) -> Result<Option<SavedIndex>, String> {
        // Treat `null` as absent: table tools write it for each field that only other lines have.
        let given = |name: &str| {
            let mut named = self.0.iter().filter(|(other, _)| other == name);
            named.next().map(|(_, json)| *json).filter(|json| json.get() != "null")
        };
        let Some((name, definition)) = given(INDEX).zip(given(DEFINITION)) else { return Ok(None) };
        if given(&form.key).is_some() || given(&format!("{}_base64", form.key)).is_some() {
            return Ok(None);
        }
        let database = self.database(self.database_name(form))?;
        json_indexes::read(database, name, definition, given(ALIASES)).map(Some)
    }

    /// Returns the part and the rows if the object is a piece. An object with a value is never a
    /// piece.
    fn part(&self, form: &Form) -> Result<Option<(Part, &'j RawValue)>, String> {
        // Treat `null` as absent: table tools write it for each field that only other lines have.
        let given = self.0.iter().filter(|(name, json)| *name != form.key && json.get() != "null");
        let is_value = |(name, _): &(String, _)| matches!(&**name, "value" | "value_base64");
        if form.value != VALUE || given.clone().any(is_value) {
            return Ok(None);
        }
        let mut parts = given.filter_map(|(name, json)| {
            Some((Part::ALL.into_iter().find(|part| part.name() == name)?, *json))
        });
        match (parts.next(), parts.next()) {
            (Some((first, _)), Some((second, _))) => Err(format!(
                "the object has {} and {}; each needs a line of its own",
                first.name(),
                second.name()
            )),
            (Some(only), None) => Ok(Some(only)),
            // Only for a JSON document is `null` a real value.
            (None, _) => {
                let name = Part::Document.name();
                Ok(self.one(name)?.filter(|_| form.key != name).map(|it| (Part::Document, it)))
            }
        }
    }

    /// Returns the part that `type` names, if that is a collection or a document.
    fn named_type(&self, form: &Form) -> Option<Part> {
        let name = self.text(TYPE, "").ok()?.trim();
        let parts =
            [Part::Hash, Part::List, Part::Set, Part::SortedSet, Part::Stream, Part::Document];
        let part = parts.into_iter().find(|part| part.type_name().eq_ignore_ascii_case(name))?;
        (form.key != TYPE).then_some(part)
    }

    /// Returns whether the value is an object or an array, and `type` is a word other than
    /// `string`.
    fn has_unknown_type(&self, form: &Form) -> bool {
        let name = self.text(TYPE, "").unwrap_or_default().trim();
        let value = self.one(VALUE).ok().flatten().map_or("", RawValue::get);
        let is_unknown = !name.is_empty() && !name.eq_ignore_ascii_case(Part::String.name());
        form.key != TYPE && is_unknown && value.starts_with(['{', '['])
    }

    /// Returns the part and the rows if the value has the outer shape of the collection type
    /// `part`. An invalid element is an error, so that one key among many collections does not
    /// silently become a string.
    fn typed_value(&self, part: Part) -> Result<Option<(Part, Vec<Row>)>, String> {
        let with_advice = |why| format!("{why}; --as-strings stores all values as strings");
        if part == Part::Document {
            return self.document().map(|rows| Some((part, rows))).map_err(with_advice);
        }
        let Some(value) = self.one(VALUE)? else { return Ok(None) };
        let inside = match value.get().split_at_checked(1) {
            Some(("[", inside)) => inside,
            Some(("{", inside)) if matches!(part, Part::Hash | Part::SortedSet) => inside,
            _ => return Ok(None),
        };
        if part != Part::Stream && matches!(inside.trim_start(), "]" | "}") {
            return Ok(None);
        }
        json_pieces::read(part, value).map(|rows| Some((part, rows))).map_err(with_advice)
    }

    /// Returns the value as the row of a JSON document. Programs write either the document itself,
    /// or the reply of `JSON.GET` as a string. So a string that contains an object or an array is
    /// taken as that object or array.
    fn document(&self) -> Result<Vec<Row>, String> {
        let content = self.bytes(VALUE)?;
        let inner = serde_json::from_slice::<&RawValue>(&content.bytes);
        let document = match (self.one(VALUE)?, inner) {
            (_, Ok(inner)) if inner.get().starts_with(['{', '[']) => inner,
            (Some(value), _) => value,
            (None, inner) => inner.map_err(|error| format!("{VALUE}: {}", plain(&error)))?,
        };
        json_pieces::read(Part::Document, document)
    }

    /// Returns the name of the field that may hold the database number.
    fn database_name(&self, form: &Form) -> &'static str {
        let has_long_name = self.text(DATABASE, "") != Ok("") && form.key != DATABASE;
        if has_long_name || form.key == DB { DATABASE } else { DB }
    }

    fn database(&self, name: &str) -> Result<u8, String> {
        let number = self.text(name, "0")?.parse().ok().filter(|it| *it < DATABASE_COUNT);
        number.ok_or_else(|| format!("{name} is no number from 0 to 15"))
    }

    /// Returns a short field as text. Table tools may write whole numbers as `2.0` or `"2"`.
    fn text(&self, name: &str, default: &'j str) -> Result<&'j str, String> {
        let text = self.one(name)?.map(RawValue::get).filter(|text| *text != "null");
        let text = text.unwrap_or(default).trim_matches('"');
        Ok(text.strip_suffix(".0").unwrap_or(text))
    }

    /// Adds the number and the rows to a piece that already has its database, key, expiry and part.
    fn piece(&self, piece: Piece, rows: &RawValue) -> Result<Piece, String> {
        let number = self.text(PIECE, "1")?.parse().ok().filter(|it| *it > 0);
        let number = number.ok_or("piece is no whole number from 1")?;
        let has_more: bool =
            self.text(MORE, "false")?.parse().or(Err("more is not true or false"))?;
        if has_more || number > 1 {
            match piece.part {
                Part::String => return Err("a string has only one piece".to_owned()),
                Part::Document => return Err("a document has only one piece".to_owned()),
                _ => {}
            }
        }
        let rows = json_pieces::read(piece.part, rows)?;
        Ok(Piece { number, is_last: !has_more, rows, ..piece })
    }

    /// Returns the bytes of the field `name`, or the decoded bytes of `<name>_base64`.
    fn bytes(&self, name: &str) -> Result<Content, String> {
        let shown = show::key(name.as_bytes());
        match (self.one(name)?, self.one(&format!("{name}_base64"))?) {
            (Some(json), None) if json.get().starts_with('"') => {
                let text: String = serde_json::from_str(json.get())
                    .map_err(|error| format!("{shown}: {}", plain(&error)))?;
                Ok(Content { bytes: text.into_bytes(), is_json: false })
            }
            (Some(json), None) if json.get() == "null" => Err(format!("{shown} is null")),
            (Some(json), None) => {
                Ok(Content { bytes: json.get().as_bytes().to_vec(), is_json: true })
            }
            (None, Some(json)) => {
                let text: String = serde_json::from_str(json.get())
                    .map_err(|error| format!("{shown}: {}", plain(&error)))?;
                Ok(Content { bytes: from_base64(name, text.as_bytes())?, is_json: false })
            }
            (None, None) => {
                let names: Vec<_> = self
                    .0
                    .iter()
                    .take(NAMED_COUNT_MAX)
                    .map(|(name, _)| show::key(name.as_bytes()))
                    .collect();
                Err(format!(
                    "the object has no {shown}, but {}; other names are given with --key and --value, or {TO_ENTRIES}",
                    names.join(", ")
                ))
            }
            (Some(_), Some(_)) => Err(format!("the object has {shown} as text and as Base64")),
        }
    }
}

/// Formats a JSON error without its line number, which is always 1 here.
fn plain(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(" at line ").next().unwrap_or_default().to_owned()
}
