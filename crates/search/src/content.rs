//! Builds a hit's content: the names and values that it returns, in Redis's order and formats.

use json::{Cost, Layout, TextWriter, Value};

use crate::arguments::parse_number;
use crate::budget::Budget;
use crate::document::{Body, Document, Opened, Path, member};
use crate::error::{Error, Result};
use crate::part::{Content, Hit, SortValue};
use crate::request::{Order, Request, Returned};
use crate::schema::{Field, Kind, Schema};

/// The significant digits with which a non-integer is written, as in Redis.
const DIGIT_COUNT: usize = 12;

/// From this magnitude on, a double cannot represent every integer.
const EXACT_INTEGER_END: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// What a path has found: nothing, JSON's `null`, or a text.
type Found = Option<Option<Vec<u8>>>;

/// Reads the values of one document.
struct Reader<'d> {
    opened: Opened<'d>,
    cost: Cost,
    /// The most bytes that the remaining values may have.
    len_max: usize,
}

impl Document {
    /// Returns the names and values that a request asks for, within a limit of `len_max` bytes.
    pub(crate) fn content(
        &self,
        request: &Request,
        schema: &Schema,
        hit: &Hit<'_>,
        len_max: usize,
    ) -> Result<Content> {
        let Some(returned) = &request.returned else {
            return self.whole_content(request, schema, hit, len_max);
        };
        let mut reader = Reader::new(self, len_max)?;
        let mut content = Vec::new();
        for (name, returned) in returned {
            let found = match returned {
                Returned::Distance => hit.distance.map(|it| Some(number_text(it))),
                Returned::Key => Some(Some(hit.key.to_vec())),
                Returned::Field(position) => match schema.fields.get(*position) {
                    Some(field) => reader.field(field)?,
                    None => None,
                },
                Returned::Path(path) => reader.first(path)?,
            };
            if let Some(value) = found {
                let len = value.as_ref().map_or(0, Vec::len);
                reader.len_max = reader.len_max.checked_sub(len).ok_or(Error::TooLarge)?;
                content.push((name.clone(), value));
            }
        }
        Ok(content)
    }

    /// Returns the first text of a field, by which the document is sorted.
    pub(crate) fn first_text(&self, field: &Field, len_max: usize) -> Result<Option<Vec<u8>>> {
        let mut reader = Reader::new(self, len_max)?;
        let (Opened::Json(root, len), Path::Json(path)) = (&reader.opened, &field.path) else {
            return Ok(reader.first(&field.path)?.flatten());
        };
        let budget = Budget::for_selection(*len, &mut reader.cost);
        let values = path.select(root, &mut budget.at_most(len_max)).map_err(refusal)?;
        Ok(values.into_iter().find_map(first_string).map(Vec::from))
    }

    /// Returns the distance, the field of `SORTBY`, and the whole document.
    fn whole_content(
        &self,
        request: &Request,
        schema: &Schema,
        hit: &Hit<'_>,
        len_max: usize,
    ) -> Result<Content> {
        let mut content = Vec::new();
        if let (Some(named), Some(distance)) = (&request.query.distance, hit.distance) {
            content.push((named.name.clone(), Some(number_text(distance))));
        }
        if let Order::Field(position) = request.order
            && let Some(field) = schema.fields.get(position)
        {
            let found = self.sorted_value(field, &hit.sort_value, len_max)?;
            content.extend(found.map(|value| (field.name.clone(), value)));
        }
        match &self.body {
            Body::Hash(pairs) => {
                let taken: Vec<_> = content.iter().map(|(name, _)| name.clone()).collect();
                let others = pairs.iter().filter(|(name, _)| !taken.contains(name));
                content.extend(others.map(|(name, value)| (name.clone(), Some(value.clone()))));
            }
            Body::Json(text) => content.push((b"$".to_vec(), Some(text.clone()))),
        }
        Ok(content)
    }

    /// Returns the value that a whole document's reply shows for the `SORTBY` field.
    fn sorted_value(&self, field: &Field, sorted: &SortValue<'_>, len_max: usize) -> Result<Found> {
        if let Body::Hash(pairs) = &self.body
            && let Some(own) = member(pairs, &field.name)
        {
            return Ok(Some(Some(own.to_vec())));
        }
        Ok(match sorted {
            _ if !field.is_sortable => Reader::new(self, len_max)?.field(field)?,
            SortValue::Number(number) => {
                Some(Some(exact_text(*number).unwrap_or_else(|| number.to_string().into_bytes())))
            }
            SortValue::Text(text) => Some(Some(text.to_vec())),
            SortValue::Missing => None,
        })
    }
}

fn first_string<'v>(value: &'v Value<'_>) -> Option<&'v str> {
    match value {
        Value::Array(items) => items.iter().find_map(first_string),
        _ => value.as_str(),
    }
}

fn refusal(error: json::Error) -> Error {
    match error {
        json::Error::TooLong { .. } => Error::TooLarge,
        json::Error::Stopped => Error::Argument("RETURN: the paths need too much work".into()),
        error => Error::Argument(format!("RETURN: {error}")),
    }
}

impl<'d> Reader<'d> {
    fn new(document: &'d Document, len_max: usize) -> Result<Self> {
        let mut cost = Cost::default();
        let opened = document.open(&mut cost).map_err(refusal)?;
        Ok(Self { opened, cost, len_max })
    }

    /// Returns the first value of an index's field. As in Redis, a hash's number is reformatted.
    fn field(&mut self, field: &Field) -> Result<Found> {
        let mut found = self.first(&field.path)?;
        if let (Kind::Numeric, Some(Some(text))) = (&field.kind, &mut found)
            && let Some(exact) = parse_number(text).and_then(exact_text)
        {
            *text = exact;
        }
        Ok(found)
    }

    /// Returns the first value at a path.
    fn first(&mut self, path: &Path) -> Result<Found> {
        let values = match (&self.opened, path) {
            (Opened::Hash(pairs), Path::Member(name)) => {
                return Ok(member(pairs, name).map(|value| Some(value.to_vec())));
            }
            (Opened::Json(root, len), Path::Json(path)) => {
                let budget = Budget::for_selection(*len, &mut self.cost);
                path.select(root, &mut budget.at_most(self.len_max)).map_err(refusal)?
            }
            _ => unreachable!("only keys of the index's type are read"),
        };
        let text = match values.first() {
            None => return Ok(None),
            Some(Value::Null) => return Ok(Some(None)),
            Some(Value::String(string)) => string.as_bytes().to_vec(),
            Some(Value::Bool(is_true)) => vec![if *is_true { b'1' } else { b'0' }],
            Some(value) if let Some(text) = value.as_f64().and_then(exact_text) => text,
            Some(value) => {
                let mut text = Vec::new();
                let mut writer =
                    TextWriter::new(&mut text, Layout::default(), self.len_max, &mut self.cost);
                writer.value(value).map_err(refusal)?;
                text
            }
        };
        Ok(Some(Some(text)))
    }
}

/// Writes a number as Redis does: an integer in full, and any other as C's `%.12g`.
pub(crate) fn number_text(number: f64) -> Vec<u8> {
    let scientific = format!("{:.*e}", DIGIT_COUNT - 1, number);
    let text = match scientific.split_once('e').map(|(digits, power)| (digits, power.parse())) {
        _ if number.fract() == 0.0 && number.abs() < i64::MAX as f64 => format!("{number:.0}"),
        Some((digits, Ok(power @ (..-4 | 12_i32..)))) => {
            format!("{}e{power:+03}", digits.trim_end_matches('0').trim_end_matches('.'))
        }
        _ => parse_number(scientific.as_bytes()).unwrap_or(number).to_string(),
    };
    text.into_bytes()
}

/// Writes a number like `number_text`, or returns `None` if that would lose digits of the stored
/// value.
fn exact_text(number: f64) -> Option<Vec<u8>> {
    let text = number_text(number);
    (number.abs() < EXACT_INTEGER_END && parse_number(&text) == Some(number)).then_some(text)
}
