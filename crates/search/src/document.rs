//! Takes the values of an index's fields from a document, and the content that a hit returns.
//!
//! As in Redis, a document with a value that does not fit its field is left out as a whole. A
//! missing value and JSON's `null` fit any field.

use json::{Cost, Layout, TextWriter, Value};

use crate::arguments::parse_number;
use crate::budget::{Allowance, Budget};
use crate::error::{Error, Result, shown};
use crate::request::{Request, Returned};
use crate::schema::{Field, KeyType, Kind, Metric, Schema, VectorKind};
use crate::words::{self, Words, lowercase};

/// The digits of a distance, as in Redis.
const DISTANCE_DIGIT_COUNT: usize = 12;

/// A JSON value has at least so many bytes of its document: a digit and a comma.
const VALUE_LEN_MIN: usize = 2;

/// A key's value, as a server has read it.
#[derive(Clone, Debug)]
pub struct Document {
    /// A number that changes with each write of the key.
    pub version: u64,
    /// When the key expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
    /// When the first of its fields expires.
    pub changes_at_ms: Option<u64>,
    /// Its data.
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

/// Where a document has some values.
#[derive(Debug)]
pub(crate) enum Path {
    /// In this field of a hash.
    Member(Vec<u8>),
    /// At this path into a JSON document.
    Json(json::Path),
}

/// The values of one field, in the form that the index has.
#[derive(Debug)]
pub(crate) enum Values {
    Tags(Words),
    Numbers(Vec<f64>),
    /// The words, and what the document is sorted by if the field is sortable.
    Text(Words, Option<Vec<u8>>),
    /// Vectors, one behind the other.
    Vectors(Vec<f32>),
}

/// Why a document is left out: the position of a field, and what that needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Misfit {
    pub(crate) field: usize,
    pub(crate) needed: &'static str,
}

/// The values of all fields of an index.
pub(crate) type Entry = std::result::Result<Vec<Values>, Misfit>;

/// A value, or what its field needs in its place.
type Fitting<T> = std::result::Result<T, &'static str>;

/// A document whose values can be looked up.
enum Opened<'d> {
    Hash(&'d [(Vec<u8>, Vec<u8>)]),
    /// The root, and the length of its text.
    Json(Value<'d>, usize),
}

impl Path {
    pub(crate) fn parse(text: &[u8], key_type: KeyType, budget: &mut Budget<'_>) -> Result<Self> {
        match key_type {
            KeyType::Hash => Ok(Self::Member(text.to_vec())),
            KeyType::Json => json::Path::parse(text, budget).map(Self::Json).map_err(|error| {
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
    /// Returns about how many bytes of memory it holds.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        let pair_len = |pair: &(Vec<u8>, Vec<u8>)| size_of_val(pair) + pair.0.len() + pair.1.len();
        size_of::<Self>()
            + match &self.body {
                Body::Hash(pairs) => pairs.iter().map(pair_len).sum(),
                Body::Json(text) => text.len(),
            }
    }

    fn open(&self, cost: &mut Cost) -> std::result::Result<Opened<'_>, json::Error> {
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
            let mut values = Values::none_of(&field.kind);
            let added = opened.add_values(field, schema, &mut values, allowance, cost);
            added.map(|()| values).map_err(|needed| Misfit { field: position, needed })
        };
        schema.fields.iter().enumerate().map(values_of).collect()
    }

    /// Returns the names and values that a request returns, which may have `len_max` bytes.
    pub(crate) fn content(
        &self,
        request: &Request,
        schema: &Schema,
        distance: Option<f32>,
        mut len_max: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let distance = distance.map(distance_text);
        let Some(returned) = &request.returned else {
            let name = request.query.distance.as_ref().map(|distance| distance.name.clone());
            let mut content = Vec::from_iter(name.clone().zip(distance));
            match &self.body {
                Body::Hash(pairs) => {
                    let is_other = |pair: &&(Vec<u8>, Vec<u8>)| Some(&pair.0) != name.as_ref();
                    content.extend(pairs.iter().filter(is_other).cloned());
                }
                Body::Json(text) => content.push((b"$".to_vec(), text.clone())),
            }
            return Ok(content);
        };

        let refusal = |error| match error {
            json::Error::TooLong { .. } => Error::TooLarge,
            json::Error::Stopped => Error::Argument("RETURN: the paths need too much work".into()),
            error => Error::Argument(format!("RETURN: {error}")),
        };
        let cost = &mut Cost::default();
        let opened = self.open(cost).map_err(refusal)?;
        let mut content = Vec::new();
        for (name, returned) in returned {
            let path = match returned {
                Returned::Distance => None,
                Returned::Field(position) => schema.fields.get(*position).map(|field| &field.path),
                Returned::Path(path) => Some(path),
            };
            let value = match path {
                Some(path) => opened.first_text(path, len_max, cost).map_err(refusal)?,
                None => distance.clone(),
            };
            if let Some(value) = value {
                len_max = len_max.checked_sub(value.len()).ok_or(Error::TooLarge)?;
                content.push((name.clone(), value));
            }
        }
        Ok(content)
    }
}

fn distance_text(distance: f32) -> Vec<u8> {
    let rounded = format!("{:.*e}", DISTANCE_DIGIT_COUNT - 1, f64::from(distance));
    parse_number(rounded.as_bytes()).map_or(rounded, |number| number.to_string()).into_bytes()
}

fn member<'p>(pairs: &'p [(Vec<u8>, Vec<u8>)], name: &[u8]) -> Option<&'p [u8]> {
    pairs.iter().find(|(field, _)| field == name).map(|(_, value)| &**value)
}

impl Opened<'_> {
    /// Returns the bytes that an index can take values from. A hash may have been read with other
    /// fields too, and those do not count.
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
        values: &mut Values,
        allowance: &mut Allowance,
        cost: &mut Cost,
    ) -> Fitting<()> {
        match (self, &field.path) {
            (Self::Hash(pairs), Path::Member(name)) => {
                let Some(bytes) = member(pairs, name) else { return Ok(()) };
                allowance.take(bytes.len())?;
                values.add_bytes(bytes, field, schema)
            }
            (Self::Json(root, len), Path::Json(path)) => {
                let budget = &mut Budget::for_selection(*len, cost);
                let found = path.select(root, budget).or(Err("a path with less work"))?;
                found
                    .into_iter()
                    .try_for_each(|value| values.add_json(value, field, schema, allowance))
            }
            _ => unreachable!("only keys of the index's type are read"),
        }
    }

    /// Returns the first value at a path, as a hit has it.
    fn first_text(
        &self,
        path: &Path,
        len_max: usize,
        cost: &mut Cost,
    ) -> std::result::Result<Option<Vec<u8>>, json::Error> {
        let found = match (self, path) {
            (Self::Hash(pairs), Path::Member(name)) => {
                return Ok(member(pairs, name).map(Vec::from));
            }
            (Self::Json(root, len), Path::Json(path)) => {
                path.select(root, &mut Budget::for_selection(*len, cost).at_most(len_max))?
            }
            _ => unreachable!("only keys of the index's type are read"),
        };
        let mut text = Vec::new();
        match found.first() {
            None | Some(Value::Null) => return Ok(None),
            Some(Value::String(string)) => text.extend_from_slice(string.as_bytes()),
            Some(Value::Bool(is_true)) => text.push(if *is_true { b'1' } else { b'0' }),
            Some(value) => {
                TextWriter::new(&mut text, Layout::default(), len_max, cost).value(value)?
            }
        }
        Ok(Some(text))
    }
}

impl Values {
    fn none_of(kind: &Kind) -> Self {
        match kind {
            Kind::Tag { .. } => Self::Tags(Words::default()),
            Kind::Numeric => Self::Numbers(Vec::new()),
            Kind::Text { .. } => Self::Text(Words::default(), None),
            Kind::Vector(_) => Self::Vectors(Vec::new()),
        }
    }

    /// Adds the value of a hash's field, or a JSON string.
    fn add_bytes(&mut self, bytes: &[u8], field: &Field, schema: &Schema) -> Fitting<()> {
        match (self, &field.kind) {
            (Self::Tags(tags), Kind::Tag { separator, is_case_sensitive }) => {
                let parts = bytes.split(|byte| Some(*byte) == *separator).map(<[u8]>::trim_ascii);
                for tag in parts.filter(|tag| !tag.is_empty()) {
                    if *is_case_sensitive { tags.push(tag) } else { tags.push(&lowercase(tag)) }
                }
            }
            (Self::Text(words, sort_text), _) => {
                if field.is_sortable && sort_text.is_none() {
                    let has_case = field.is_sorted_by_case;
                    *sort_text = Some(if has_case { bytes.to_vec() } else { lowercase(bytes) });
                }
                if !words.is_empty() {
                    words.push(b"");
                }
                words::split(bytes, |word| {
                    if !schema.is_stop_word(word) {
                        words.push(word);
                    }
                });
            }
            // Libraries store a missing value so.
            _ if bytes.is_empty() => {}
            (Self::Numbers(numbers), _) => numbers.push(parse_number(bytes).ok_or("a number")?),
            (Self::Vectors(numbers), Kind::Vector(kind)) => {
                *numbers = vector_in(bytes, kind).ok_or("DIM finite numbers of 4 bytes each")?;
            }
            _ => unreachable!("the values follow the field's type"),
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
        match (value, &mut *self, &field.kind) {
            (Value::Null, ..) => {}
            (Value::Array(items), Self::Vectors(numbers), Kind::Vector(kind))
                if matches!(items.first(), Some(Value::Number(_))) =>
            {
                allowance.take(VALUE_LEN_MIN * items.len())?;
                let vector = items.iter().map(|item| item.as_f64().map(narrow)).collect();
                let vector = Option::and_then(vector, |vector| checked_vector(vector, kind));
                numbers.append(&mut vector.ok_or("an array of DIM numbers")?);
            }
            (Value::Array(items), ..) => {
                items.iter().try_for_each(|item| self.add_json(item, field, schema, allowance))?;
            }
            (Value::String(text), Self::Tags(_) | Self::Text(..), _) => {
                self.add_bytes(text.as_bytes(), field, schema)?;
            }
            (Value::Bool(is_true), Self::Tags(tags), _) => {
                tags.push(is_true.to_string().as_bytes())
            }
            // The addition turns -0 into 0.
            (Value::Number(_), Self::Numbers(all), _) => {
                all.extend(value.as_f64().map(|it| it + 0.0))
            }
            (_, Self::Tags(_), _) => return Err("strings or booleans"),
            (_, Self::Text(..), _) => return Err("strings"),
            (_, Self::Numbers(_), _) => return Err("numbers"),
            (_, Self::Vectors(_), _) => return Err("an array of DIM numbers"),
        }
        Ok(())
    }
}

/// Rounds a number to 32 bits.
#[expect(clippy::cast_possible_truncation, reason = "vectors have 32 bits")]
pub(crate) fn narrow(number: f64) -> f32 {
    number as f32
}

/// Returns the vector in little-endian floats, unless it does not fit the field.
pub(crate) fn vector_in(bytes: &[u8], kind: &VectorKind) -> Option<Vec<f32>> {
    let (numbers, []) = bytes.as_chunks() else { return None };
    checked_vector(numbers.iter().map(|number| f32::from_le_bytes(*number)).collect(), kind)
}

/// Returns a vector as the index has it, unless it does not fit the field.
fn checked_vector(mut vector: Vec<f32>, kind: &VectorKind) -> Option<Vec<f32>> {
    if vector.len() != kind.dimension || !vector.iter().all(|number| number.is_finite()) {
        return None;
    }
    if kind.metric == Metric::Cosine {
        let length = vector.iter().map(|number| f64::from(*number).powi(2)).sum::<f64>().sqrt();
        if length > 0.0 {
            vector.iter_mut().for_each(|number| *number = narrow(f64::from(*number) / length));
        }
    }
    Some(vector)
}
