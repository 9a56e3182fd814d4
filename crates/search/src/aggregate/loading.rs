//! Asks a search for the values that a pipeline needs, and turns its hits into rows.
//!
//! The search returns each value under the number of its column. It returns only texts, so a
//! value's type is taken from its field in the schema. A JSON path outside the schema has no such
//! field. If a step reads its value, the whole document is fetched too, to find the type.

use std::borrow::Cow;

use json::Cost;

use super::meter::Meter;
use super::steps::SortKey;
use super::table::{Column, Row};
use super::value::Value;
use crate::arguments::{parse, parse_number};
use crate::budget::Budget;
use crate::document::{Path, member};
use crate::error::{Error, Result};
use crate::limits::HIT_COUNT_MAX;
use crate::part::Hit;
use crate::schema::{Field, KeyType, Kind, Schema};
use crate::words::lowercase;

/// The path of a whole JSON document, and its name in a hit.
const ROOT: &[u8] = b"$";

/// Where the values of a column come from.
#[derive(Debug)]
enum Source<'a> {
    Key,
    Score,
    Distance,
    Stored(Stored<'a>),
}

/// A value that is stored in the document.
#[derive(Debug)]
struct Stored<'a> {
    /// The value's name in `RETURN`.
    name: Cow<'a, [u8]>,
    /// The hash field that holds the value.
    member: Cow<'a, [u8]>,
    form: Form,
    /// Whether JSON's `null` counts as missing, as in a `SORTABLE` field that was not loaded.
    lacks_null: bool,
}

/// How a returned text becomes a value.
#[derive(Debug)]
enum Form {
    Text,
    /// The text is converted to lower case. Redis gives steps a hash's `SORTABLE` field in lower
    /// case, unless the field was loaded.
    Lowercase,
    Number,
    /// The value is a number if the JSON document has a number there. The type matters only if a
    /// step reads the value.
    Untyped {
        is_read: bool,
    },
}

/// A request for only the first `count` hits, in a given order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Page<'l> {
    /// The field of the search's `SORTBY`, and whether the order is descending.
    pub(super) order: Option<(&'l [u8], bool)>,
    pub(super) count: usize,
}

/// Fills the columns whose values come from hits.
#[derive(Debug, Default)]
pub(super) struct Loader<'a> {
    sources: Vec<(Column, Source<'a>)>,
    distance_name: Option<Vec<u8>>,
    score_name: Option<Vec<u8>>,
    /// Whether there is a `LOAD *`.
    has_whole_document: bool,
    is_json: bool,
    /// The untyped columns that a step reads, with their paths.
    typed_paths: Vec<(Column, json::Path)>,
}

impl Stored<'_> {
    fn of_field(field: &Field, text_form: Form) -> Self {
        let form = if matches!(field.kind, Kind::Numeric) { Form::Number } else { text_form };
        Self {
            name: field.name.clone().into(),
            member: field.identifier.clone().into(),
            form,
            lacks_null: false,
        }
    }
}

impl<'a> Loader<'a> {
    pub(super) fn new(schema: &Schema) -> Self {
        Self { is_json: schema.key_type == KeyType::Json, ..Self::default() }
    }

    pub(super) fn add_distance(&mut self, column: Option<Column>, name: &[u8]) {
        self.sources.extend(column.map(|column| (column, Source::Distance)));
        self.distance_name = Some(name.to_vec());
    }

    pub(super) fn add_score(&mut self, column: Column, name: &[u8]) {
        self.sources.push((column, Source::Score));
        self.score_name = Some(name.to_vec());
    }

    pub(super) fn add_whole_document(&mut self) {
        self.has_whole_document = true;
    }

    /// Adds a column that `LOAD` names.
    pub(super) fn add(&mut self, column: Column, identifier: &'a [u8], schema: &Schema) {
        let stored = |form| {
            Source::Stored(Stored {
                name: identifier.into(),
                member: identifier.into(),
                form,
                lacks_null: false,
            })
        };
        let is_number =
            |field: &Field| field.identifier == identifier && matches!(field.kind, Kind::Numeric);
        let source = match schema.find(identifier) {
            _ if self.distance_name.as_deref() == Some(identifier) => Source::Distance,
            _ if self.score_name.as_deref() == Some(identifier) => Source::Score,
            Some((_, field)) => Source::Stored(Stored::of_field(field, Form::Text)),
            None if identifier == b"__key" => Source::Key,
            None if schema.fields.iter().any(is_number) => stored(Form::Number),
            None if self.is_json => stored(Form::Untyped { is_read: false }),
            None => stored(Form::Text),
        };
        self.sources.push((column, source));
    }

    /// Adds a field that a step names without a `LOAD`.
    pub(super) fn add_implied(&mut self, column: Column, field: &Field, schema: &Schema) {
        let is_lowercase = schema.sorts_without_case(field) && !self.has_whole_document;
        let form = if is_lowercase { Form::Lowercase } else { Form::Text };
        let stored = Stored { lacks_null: field.is_sortable, ..Stored::of_field(field, form) };
        self.sources.push((column, Source::Stored(stored)));
    }

    /// Notes that a step reads a column.
    pub(super) fn note_read(&mut self, column: Column) {
        if let Some((_, Source::Stored(stored))) = self.sources.iter_mut().find(|it| it.0 == column)
            && let Form::Untyped { is_read } = &mut stored.form
        {
            *is_read = true;
        }
    }

    /// Parses the paths whose types a step needs, once all steps are known.
    pub(super) fn parse_paths(&mut self) -> Result<()> {
        let cost = &mut Cost::default();
        let budget = &mut Budget::for_parsing(cost);
        let mut paths = Vec::new();
        for (column, Stored { name, form, .. }) in self.stored() {
            if matches!(form, Form::Untyped { is_read: true })
                && name.starts_with(ROOT)
                && let Path::Json(path) = Path::parse(name, KeyType::Json, budget)?
            {
                paths.push((column, path));
            }
        }
        self.typed_paths = paths;
        Ok(())
    }

    /// Returns whether a column holds a `SORTABLE` field in the normalized form that Redis keeps
    /// for sorting.
    pub(super) fn is_normalized(&self, column: Column) -> bool {
        self.stored_in(column)
            .is_some_and(|it| matches!(it.form, Form::Lowercase) || (it.lacks_null && self.is_json))
    }

    fn stored(&self) -> impl Iterator<Item = (Column, &Stored<'a>)> {
        self.sources.iter().filter_map(|(column, source)| match source {
            Source::Stored(stored) => Some((*column, stored)),
            _ => None,
        })
    }

    fn stored_in(&self, column: Column) -> Option<&Stored<'a>> {
        self.stored().find(|(own, _)| *own == column).map(|(_, stored)| stored)
    }

    /// Returns a column's field, if the index stores the field's values in the same form as the
    /// column needs.
    pub(super) fn indexed_field<'s>(
        &self,
        column: Column,
        schema: &'s Schema,
    ) -> Option<&'s Field> {
        let stored = self.stored_in(column).filter(|_| !self.has_whole_document)?;
        let (_, field) = schema.find(&stored.name)?;
        let is_same = match (&field.kind, &stored.form) {
            (Kind::Numeric, Form::Number)
            | (Kind::Tag { .. } | Kind::Text { .. }, Form::Lowercase) => true,
            (Kind::Tag { .. } | Kind::Text { .. }, Form::Text) => !schema.sorts_without_case(field),
            _ => false,
        };
        is_same.then_some(field)
    }

    /// Returns whether the search returns all fields of a hash under their own names.
    fn has_whole_hash(&self) -> bool {
        self.has_whole_document && !self.is_json
    }

    /// Returns the page of the first `count` hits in the order of `keys`, if a search can produce
    /// that order.
    pub(super) fn page(&self, keys: &[SortKey], count: usize, schema: &Schema) -> Option<Page<'_>> {
        let order = match keys {
            _ if count > HIT_COUNT_MAX => return None,
            [] => None,
            // Let the search sort only hashes without `LOAD *`. A search sorts JSON's `null` last,
            // and adds the field of `SORTBY` to a whole hash, and both would change the result.
            [key] if !self.is_json && !self.has_whole_document => {
                let stored = self.stored_in(key.column)?;
                let (_, field) = schema.find(&stored.name)?;
                if !matches!(field.kind, Kind::Numeric) || field.name.starts_with(b"@") {
                    return None;
                }
                Some((&*stored.name, key.is_descending))
            }
            _ => return None,
        };
        Some(Page { order, count })
    }

    /// Returns the options with which a search returns the columns, for a page or for all hits.
    pub(super) fn search_options(&self, page: Option<Page<'_>>) -> Vec<Vec<u8>> {
        let number = |number: usize| number.to_string().into_bytes();
        let Page { order, count } = page.unwrap_or(Page { order: None, count: HIT_COUNT_MAX });
        let mut options = vec![b"LIMIT".into(), number(0), number(count)];
        if let Some((name, is_descending)) = order {
            let direction = if is_descending { "DESC" } else { "ASC" };
            options.extend(["SORTBY".into(), name.to_vec(), direction.into()]);
        }
        if self.score_name.is_some() {
            options.push(b"WITHSCORES".into());
        }
        if self.has_whole_hash() {
            return options;
        }

        let mut returned = Vec::new();
        for (column, stored) in self.stored() {
            returned.extend([stored.name.to_vec(), b"AS".into(), number(column.0)]);
        }
        if self.has_whole_document || !self.typed_paths.is_empty() {
            returned.push(ROOT.to_vec());
        }
        options.extend([b"RETURN".into(), number(returned.len())]);
        options.append(&mut returned);
        options
    }

    /// Returns the row of a hit.
    pub(super) fn row(&self, hit: Hit<'_>, meter: &mut Meter<'_>) -> Result<Row> {
        let width = self.sources.last().map_or(0, |(column, _)| column.0 + 1);
        let mut row = Row { values: vec![None; width], others: Vec::new() };
        for (column, source) in &self.sources {
            let value = match source {
                Source::Key => Some(Value::text(&hit.key)),
                Source::Score => Some(Value::Number(hit.score)),
                Source::Distance => hit.distance.map(Value::Number),
                Source::Stored(_) => None,
            };
            value.into_iter().for_each(|value| row.set(*column, value));
        }
        if self.has_whole_hash() {
            self.fill_from_hash(&mut row, hit, meter)?;
        } else {
            self.fill_from_returned(&mut row, &hit, meter)?;
        }
        meter.hold(row.memory_len())?;
        Ok(row)
    }

    fn fill_from_hash(&self, row: &mut Row, hit: Hit<'_>, meter: &mut Meter<'_>) -> Result<()> {
        // Skip the distance, which the search has put before the hash's fields.
        let pairs = hit.content.into_iter();
        let pairs = pairs.filter(|(name, _)| Some(name) != self.distance_name.as_ref());
        let pairs: Vec<_> = pairs.map(|(name, text)| (name, text.unwrap_or_default())).collect();
        meter.free_temporaries();
        for (column, stored) in self.stored() {
            meter.work(pairs.len())?;
            let Some(text) = member(&pairs, &stored.member) else { continue };
            // Charge for each copy, because many columns can copy the same field.
            meter.hold_temporary(text.len())?;
            stored.form.value_of(text).into_iter().for_each(|value| row.set(column, value));
        }
        meter.free_temporaries();
        row.others =
            pairs.into_iter().map(|(name, text)| (name, Value::Text(text.into()))).collect();
        Ok(())
    }

    fn fill_from_returned(
        &self,
        row: &mut Row,
        hit: &Hit<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        for (name, text) in &hit.content {
            let source = parse(name).and_then(|number: usize| {
                let index = self.sources.binary_search_by_key(&number, |(column, _)| column.0);
                self.sources.get(index.ok()?)
            });
            let Some((column, Source::Stored(stored))) = source else { continue };
            let value = match text {
                Some(text) => stored.form.value_of(text),
                None => (!stored.lacks_null).then_some(Value::Null),
            };
            value.into_iter().for_each(|value| row.set(*column, value));
        }
        if let Some((_, Some(document))) = hit.content.iter().find(|(name, _)| name == ROOT) {
            if !self.typed_paths.is_empty() {
                self.restore_numbers(row, document, meter)?;
            }
            if self.has_whole_document {
                row.others.push((ROOT.to_vec(), Value::text(document)));
            }
        }
        Ok(())
    }

    /// Replaces each text that was a number in the JSON document by that number.
    fn restore_numbers(&self, row: &mut Row, document: &[u8], meter: &mut Meter<'_>) -> Result<()> {
        let refusal = |error| Error::Argument(format!("LOAD: {error}"));
        let cost = &mut Cost::default();
        let root = json::Value::parse(document, cost).map_err(refusal)?;
        for (column, path) in &self.typed_paths {
            let Some(number) = row.get(*column).and_then(Value::to_number) else { continue };
            meter.work(document.len())?;
            let budget = &mut Budget::for_selection(document.len(), cost);
            let values = path.select(&root, budget).map_err(refusal)?;
            if !matches!(values.first(), Some(json::Value::String(_))) {
                row.set(*column, Value::Number(number));
            }
        }
        Ok(())
    }
}

impl Form {
    /// Converts a returned text to a value. An empty numeric field counts as missing, as it does in
    /// the index.
    fn value_of(&self, text: &[u8]) -> Option<Value> {
        Some(match self {
            Self::Number if text.is_empty() => return None,
            Self::Number => parse_number(text).map_or_else(|| Value::text(text), Value::Number),
            Self::Lowercase => Value::text(&lowercase(text)),
            Self::Text | Self::Untyped { .. } => Value::text(text),
        })
    }
}
