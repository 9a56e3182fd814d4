//! Extracts the values of an index's fields from a document.
//!
//! As in Redis, if one value does not fit its field, the whole document is left out of the index. A
//! missing value and JSON's `null` fit any field.

use json::{Cost, Tilde, Value};

use crate::arguments::parse_number;
use crate::budget::{Allowance, Budget};
use crate::error::{Error, Result, shown};
use crate::grid::Point;
use crate::query::Mark;
use crate::schema::{Field, KeyType, Kind, Schema};
use crate::vector::Floats;
use crate::words::{self, Words, lowercase};

/// The fewest bytes that a JSON value takes in its document: a digit and a comma.
const VALUE_LEN_MIN: usize = 2;

/// The length of the prefix that the index keeps of a text without `SORTABLE`. Such a prefix fills
/// a small allocation and tells most texts apart, so `SORTBY` reads few documents beyond its page.
pub(crate) const TEXT_START_LEN: usize = 24;

/// The description of a valid `GEO` value, for error messages.
const PLACE: &str = "a longitude and a latitude, such as 13.4,52.5";

/// A key's value, as a server has read it.
#[derive(Clone, Debug)]
pub struct Document {
    /// A number that changes with each write of the key.
    pub version: u64,
    /// When the key expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
    /// When the first of the hash's fields expires.
    pub changes_at_ms: Option<u64>,
    /// The document's data.
    pub body: Body,
}

/// The data of a document.
#[derive(Clone, Debug)]
pub enum Body {
    /// The fields of a hash that were asked for, with their values.
    Hash(Vec<(Vec<u8>, Vec<u8>)>),
    /// The text of a JSON document.
    Json(Vec<u8>),
}

/// The location of a field's values in a document.
#[derive(Debug)]
pub(crate) enum Path {
    /// In this field of a hash.
    Member(Vec<u8>),
    /// At this path into a JSON document.
    Json(json::Path),
}

/// The values of one field, in the form that the index stores.
#[derive(Debug)]
pub(crate) enum Values {
    /// The tags, and the document's sort text unless that is the first tag.
    Tags(Words, Option<Vec<u8>>),
    /// Numbers, or the [scores](crate::grid) of geographic points.
    Numbers(Vec<f64>),
    /// The words, and the document's sort text. Without `SORTABLE`, the sort text is only a prefix.
    Text(Words, Option<Vec<u8>>),
    Vectors(Floats),
}

/// A document's values in one field.
#[derive(Debug)]
pub(crate) struct FieldEntry {
    pub(crate) values: Values,
    /// Whether the field is missing or has an empty value, if the index tracks that.
    pub(crate) mark: Option<Mark>,
    /// Whether `RETURN` gives something other than the first value, such as a whole JSON array.
    pub(crate) is_irregular: bool,
}

/// Why a document is left out: the position of the offending field, and what the field needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Misfit {
    pub(crate) field: usize,
    pub(crate) needed: &'static str,
}

/// The values of all fields of an index.
pub(crate) type Entry = std::result::Result<Vec<FieldEntry>, Misfit>;

/// A value, or a description of what its field needs instead.
type Fitting<T> = std::result::Result<T, &'static str>;

/// A document whose values can be looked up.
pub(crate) enum Opened<'d> {
    Hash(&'d [(Vec<u8>, Vec<u8>)]),
    /// The root, and the length of its text.
    Json(Value<'d>, usize),
}

impl Path {
    pub(crate) fn parse(text: &[u8], key_type: KeyType, budget: &mut Budget<'_>) -> Result<Self> {
        match key_type {
            KeyType::Hash => Ok(Self::Member(text.to_vec())),
            KeyType::Json => json::Path::parse_with(text, Tilde::Letter, budget)
                .map(Self::Json)
                .map_err(|error| {
                    let problem = match error {
                        json::Error::TooLong { len_max } => {
                            format!("the paths need more than {len_max} bytes of memory")
                        }
                        error => error.to_string(),
                    };
                    Error::Argument(format!("{}: {problem}", shown(text)))
                }),
        }
    }
}

impl Document {
    /// Returns about how many bytes of memory the document holds.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        let pair_len = |pair: &(Vec<u8>, Vec<u8>)| size_of_val(pair) + pair.0.len() + pair.1.len();
        size_of::<Self>()
            + match &self.body {
                Body::Hash(pairs) => pairs.iter().map(pair_len).sum(),
                Body::Json(text) => text.len(),
            }
    }

    pub(crate) fn open(&self, cost: &mut Cost) -> std::result::Result<Opened<'_>, json::Error> {
        match &self.body {
            Body::Hash(pairs) => Ok(Opened::Hash(pairs)),
            Body::Json(text) => Value::parse(text, cost).map(|root| Opened::Json(root, text.len())),
        }
    }

    /// Returns the values of all fields.
    pub(crate) fn entry(&self, schema: &Schema) -> Entry {
        let cost = &mut Cost::default();
        let opened = self.open(cost).or(Err(Misfit { field: 0, needed: "valid JSON" }))?;
        let allowance = &mut Allowance::for_document(opened.indexed_len(schema));
        let values_of = |(position, field): (usize, &Field)| {
            let mut entry = FieldEntry {
                values: Values::none_of(&field.kind),
                mark: None,
                is_irregular: false,
            };
            let added = opened.add_values(field, schema, &mut entry, allowance, cost);
            added.map(|()| entry).map_err(|needed| Misfit { field: position, needed })
        };
        schema.fields.iter().enumerate().map(values_of).collect()
    }
}

pub(crate) fn member<'p>(pairs: &'p [(Vec<u8>, Vec<u8>)], name: &[u8]) -> Option<&'p [u8]> {
    pairs.iter().find(|(field, _)| field == name).map(|(_, value)| &**value)
}

impl Opened<'_> {
    /// Returns the number of bytes that the index can take values from. A hash may have been read
    /// with other fields too, and those do not count.
    fn indexed_len(&self, schema: &Schema) -> usize {
        match self {
            Self::Hash(pairs) => {
                let names = schema.identifiers().into_iter();
                names.filter_map(|name| member(pairs, name)).map(<[u8]>::len).sum()
            }
            Self::Json(_, len) => *len,
        }
    }

    fn add_values(
        &self,
        field: &Field,
        schema: &Schema,
        entry: &mut FieldEntry,
        allowance: &mut Allowance,
        cost: &mut Cost,
    ) -> Fitting<()> {
        match (self, &field.path) {
            (Self::Hash(pairs), Path::Member(name)) => {
                // Client libraries store a missing number or vector as an empty value.
                let is_value = |bytes: &&[u8]| {
                    !bytes.is_empty() || !matches!(field.kind, Kind::Numeric | Kind::Vector(_))
                };
                let Some(bytes) = member(pairs, name).filter(is_value) else {
                    entry.note(Mark::Missing, field);
                    return Ok(());
                };
                allowance.take(bytes.len())?;
                entry.add_bytes(bytes, field, schema)
            }
            (Self::Json(root, len), Path::Json(path)) => {
                let budget = &mut Budget::for_selection(*len, cost);
                let found = path.select(root, budget).or(Err("a path with less work"))?;
                if found.is_empty() {
                    entry.note(Mark::Missing, field);
                }
                entry.is_irregular = !matches!(
                    found[..],
                    [] | [Value::Null] | [Value::String(_) | Value::Number(_), ..]
                );
                found
                    .into_iter()
                    .try_for_each(|value| entry.add_json(value, field, schema, allowance))
            }
            _ => unreachable!("only keys of the index's type are read"),
        }
    }
}

impl Values {
    fn none_of(kind: &Kind) -> Self {
        match kind {
            Kind::Tag { .. } => Self::Tags(Words::default(), None),
            Kind::Numeric | Kind::Geo => Self::Numbers(Vec::new()),
            Kind::Text { .. } => Self::Text(Words::default(), None),
            Kind::Vector(kind) => Self::Vectors(Floats::with_capacity(kind.number_type, 0)),
        }
    }
}

impl FieldEntry {
    /// Records that the field is missing or empty, if the field has the option that indexes this
    /// `mark`.
    fn note(&mut self, mark: Mark, field: &Field) {
        if mark.is_indexed_in(field) {
            self.mark = Some(mark);
        }
    }

    /// Adds the value of a hash's field, or a JSON string.
    fn add_bytes(&mut self, bytes: &[u8], field: &Field, schema: &Schema) -> Fitting<()> {
        let sorted =
            || if schema.sorts_without_case(field) { lowercase(bytes) } else { bytes.to_vec() };
        let mut has_empty = bytes.is_empty();
        match (&mut self.values, &field.kind) {
            (Values::Tags(tags, sort_text), Kind::Tag { separator, is_case_sensitive }) => {
                let is_first = tags.is_empty() && sort_text.is_none();
                for part in bytes.split(|byte| Some(*byte) == *separator) {
                    let tag = if separator.is_some() { part.trim_ascii() } else { part };
                    has_empty |= tag.is_empty();
                    if !tag.is_empty() {
                        if *is_case_sensitive { tags.push(tag) } else { tags.push(&lowercase(tag)) }
                    }
                }
                if is_first && tags.iter().next() != Some(&*sorted()) {
                    *sort_text = Some(sorted());
                }
            }
            (Values::Text(words, sort_text), _) => {
                if sort_text.is_none() {
                    let start = bytes.get(..TEXT_START_LEN).unwrap_or(bytes);
                    *sort_text = Some(if field.is_sortable { sorted() } else { start.to_vec() });
                }
                if !words.is_empty() {
                    words.push(b"");
                }
                words::split(bytes, |word| {
                    if !schema.is_stop_word(word) {
                        words.push(word);
                    }
                });
                words::split_joined(bytes, |word| {
                    words.push(b"");
                    words.push(word);
                });
            }
            (Values::Numbers(scores), Kind::Geo) => {
                scores.push(Point::parse(bytes).ok_or(PLACE)?.score());
            }
            (Values::Numbers(numbers), _) => numbers.push(parse_number(bytes).ok_or("a number")?),
            (Values::Vectors(numbers), Kind::Vector(kind)) => {
                *numbers =
                    Floats::from_bytes(bytes, kind).ok_or("DIM finite numbers of its TYPE")?;
            }
            _ => unreachable!("the values follow the field's type"),
        }
        if has_empty {
            self.note(Mark::Empty, field);
        }
        Ok(())
    }

    /// Adds a JSON value, or the elements of an array.
    fn add_json(
        &mut self,
        value: &Value<'_>,
        field: &Field,
        schema: &Schema,
        allowance: &mut Allowance,
    ) -> Fitting<()> {
        allowance.take(VALUE_LEN_MIN + value.as_str().map_or(0, str::len))?;
        match (value, &mut self.values, &field.kind) {
            (Value::Null, ..) => {}
            (Value::Array(items), Values::Vectors(numbers), Kind::Vector(kind))
                if matches!(items.first(), Some(Value::Number(_))) =>
            {
                allowance.take(VALUE_LEN_MIN * items.len())?;
                let vector = items.iter().map(Value::as_f64).collect();
                let vector = Option::and_then(vector, |vector| Floats::from_numbers(vector, kind));
                let vector = vector.ok_or("an array of DIM numbers")?;
                numbers.put(numbers.count(), &vector, 0..vector.count());
            }
            (Value::Array(items), ..) => {
                items.iter().try_for_each(|item| self.add_json(item, field, schema, allowance))?;
            }
            (Value::String(text), _, Kind::Tag { .. } | Kind::Text { .. } | Kind::Geo) => {
                self.add_bytes(text.as_bytes(), field, schema)?;
            }
            (_, _, Kind::Geo) => return Err(PLACE),
            (Value::Bool(is_true), Values::Tags(tags, _), _) => {
                tags.push(is_true.to_string().as_bytes())
            }
            // The addition turns -0 into 0.
            (Value::Number(_), Values::Numbers(all), _) => {
                all.extend(value.as_f64().map(|it| it + 0.0))
            }
            (_, Values::Tags(..), _) => return Err("strings or booleans"),
            (_, Values::Text(..), _) => return Err("strings"),
            (_, Values::Numbers(_), _) => return Err("numbers"),
            (_, Values::Vectors(_), _) => return Err("an array of DIM numbers"),
        }
        Ok(())
    }
}
