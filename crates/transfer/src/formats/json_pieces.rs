//! Converts the rows of a [piece](crate::keys::piece) to and from JSON. A piece holds some or all
//! elements of one key. A *row* is one element, as a list of byte strings (*words*).
//!
//! ```text
//!   {"key":"jobs","list":["a",{"base64":"/w=="}],"more":true}
//!   {"key":"jobs","piece":2,"list":["c"]}
//!   {"database":1,"key":"due","zset":[["a",1.5],["b","inf"]]}
//!   {"key":"ann","json":{"age":41}}
//! ```
//!
//! The field that holds the rows is named after their `Part`, such as `list` or `zset`. A row with
//! one word is not wrapped in an array, nor is the only row of a string or of a stream's last id.
//! These lines never have a `value` field, so no earlier version mistakes one for a string in
//! database 0.
//!
//! A hash field may have its expiry time as a third word. The reader also accepts a JSON object for
//! a hash or a sorted set, and stores an element that is not a string as its JSON text.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use terminal::show;

use super::cells;
use crate::keys::piece::{Column, Part, Row, parse_id};

/// The names of the JSON fields other than the key, the rows and the expiry.
pub(crate) const DATABASE: &str = "database";
pub(crate) const PIECE: &str = "piece";
pub(crate) const MORE: &str = "more";

/// The field that holds bytes that are not text, in Base64.
const BASE64: &str = "base64";

/// How much of an invalid word an error message shows.
const SHOWN_LEN_MAX: usize = 40;

/// The serialized form of a piece's rows.
pub(crate) enum Written {
    Rows(Value),
    /// A JSON document, kept as raw text because a `Value` would reorder its members.
    Document(Box<RawValue>),
}

impl serde::Serialize for Written {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Rows(rows) => rows.serialize(serializer),
            Self::Document(text) => text.serialize(serializer),
        }
    }
}

fn has_one_row(part: Part) -> bool {
    matches!(part, Part::String | Part::LastId)
}

/// Returns an endless iterator over the name and kind of each word of a row.
fn columns(part: Part) -> impl Iterator<Item = (&'static str, Column)> {
    let further = match part {
        Part::Hash => ("deadline in ms since 1970", Column::Number),
        _ => ("field or value", Column::Bytes),
    };
    part.layout().1.iter().copied().chain(std::iter::repeat(further))
}

/// Returns rows as JSON. A JSON document is embedded unchanged.
pub(crate) fn write(part: Part, rows: &[Row]) -> serde_json::Result<Written> {
    match (part, rows.first().and_then(|row| row.first())) {
        (Part::Document, Some(text)) => serde_json::from_slice(text).map(Written::Document),
        _ => Ok(Written::Rows(write_rows(part, rows))),
    }
}

fn write_rows(part: Part, rows: &[Row]) -> Value {
    let wrap = |mut items: Vec<Value>, is_bare: bool| match is_bare {
        true => items.pop().unwrap_or_default(),
        false => Value::Array(items),
    };
    let rows = rows.iter().map(|row| {
        let words = row.iter().zip(columns(part)).map(|(word, (_, kind))| write_word(word, kind));
        wrap(words.collect(), row.len() == 1)
    });
    wrap(rows.collect(), has_one_row(part))
}

/// Returns one word of a row as JSON.
pub(super) fn write_word(word: &[u8], kind: Column) -> Value {
    let Some(text) = cells::text(word) else { return json!({ BASE64: cells::to_base64(word) }) };
    let number = match kind {
        Column::Bytes | Column::Id => None,
        // This writes the shortest digits that parse to the same `f64`. JSON has no number for
        // `inf`.
        Column::Score => text.parse::<f64>().ok().filter(|it| it.is_finite()).map(Value::from),
        Column::Number | Column::OptionalNumber => Some(text.parse::<u64>().ok().into()),
    };
    number.unwrap_or_else(|| text.into())
}

/// Parses the rows of a piece from JSON.
pub(crate) fn read(part: Part, json: &RawValue) -> Result<Vec<Row>, String> {
    let name = part.name();
    if part == Part::Document {
        // Validate now: the server must not refuse the document after it has deleted the old value.
        let cost = &mut json::Cost::default();
        let text = json::Value::parse(json.get().as_bytes(), cost).and_then(|it| it.to_text(cost));
        return Ok(vec![vec![text.map_err(|why| format!("{name}: {why}"))?]]);
    }
    if has_one_row(part) {
        return Ok(vec![read_row(part, json).map_err(|why| format!("{name}: {why}"))?]);
    }
    if matches!(part, Part::Hash | Part::SortedSet) && json.get().starts_with('{') {
        return read_object(part, json);
    }
    let rows: Vec<&RawValue> =
        serde_json::from_str(json.get()).map_err(|_error| format!("{name} is no array"))?;
    if rows.is_empty() && part != Part::Stream {
        return Err(format!("{name} is empty; only a stream may be"));
    }
    let read = |(json, number): (&RawValue, usize)| {
        read_row(part, json).map_err(|why| format!("element {number} of {name}: {why}"))
    };
    rows.into_iter().zip(1..).map(read).collect()
}

/// Parses the rows of a hash or a sorted set from an object.
fn read_object(part: Part, json: &RawValue) -> Result<Vec<Row>, String> {
    let name = part.name();
    let members = members(json.get()).map_err(|error| format!("{name}: {error}"))?;
    if members.is_empty() {
        return Err(format!("{name} is empty; only a stream may be"));
    }
    let column =
        if part == Part::Hash { ("value", Column::Bytes) } else { ("score", Column::Score) };
    let read = |(member, json): (String, &RawValue)| match read_column(json, column) {
        Ok(word) => Ok(vec![member.into(), word]),
        Err(why) => Err(format!("{} of {name}: {why}", show::key(member.as_bytes()))),
    };
    members.into_iter().map(read).collect()
}

fn read_row(part: Part, json: &RawValue) -> Result<Row, String> {
    let layout = part.layout().1;
    let words: Vec<&RawValue> = match layout.len() {
        1 => vec![json],
        _ => serde_json::from_str(json.get()).unwrap_or_default(),
    };
    let has_more_pairs = part == Part::Stream && words.len() > 3 && words.len() % 2 == 1;
    let has_deadline = part == Part::Hash && words.len() == 3;
    if words.len() != layout.len() && !has_more_pairs && !has_deadline {
        let names: Vec<_> = layout.iter().map(|(name, _)| *name).collect();
        let more = if part == Part::Stream { ", …" } else { "" };
        return Err(format!("expected [{}{more}], not {}", names.join(", "), shown(json)));
    }
    words.into_iter().zip(columns(part)).map(|(json, column)| read_column(json, column)).collect()
}

/// Parses one word of a row. An error mentions the column's `name`.
pub(super) fn read_column(
    json: &RawValue,
    (name, kind): (&str, Column),
) -> Result<Vec<u8>, String> {
    read_word(json.get(), kind).ok_or_else(|| {
        let expected = match kind {
            Column::Bytes => r#"a string, a number or {"base64":"…"}"#,
            Column::Score => r#"a number, "inf" or "-inf""#,
            Column::Id => r#"an id such as "1700000000000-0""#,
            Column::Number | Column::OptionalNumber => "a whole number",
        };
        format!("for the {name}, expected {expected}, not {}", shown(json))
    })
}

fn read_word(json: &str, kind: Column) -> Option<Vec<u8>> {
    // A number is kept as text, with exactly its digits.
    let text: String = match (json.as_bytes().first()?, kind) {
        (b'"', _) => serde_json::from_str(json).ok()?,
        (b'-' | b'0'..=b'9', _) => json.to_owned(),
        (b'n', Column::OptionalNumber) => return Some(Vec::new()),
        (b'{', Column::Bytes) => match members(json).ok()?.as_slice() {
            [(name, text)] if name == BASE64 => {
                let text: String = serde_json::from_str(text.get()).ok()?;
                return cells::from_base64(BASE64, text.as_bytes()).ok();
            }
            _ => json.to_owned(),
        },
        (b'[' | b't' | b'f', Column::Bytes) => json.to_owned(),
        _ => return None,
    };
    let is_valid = match kind {
        Column::Bytes => true,
        Column::Score => {
            text.parse().is_ok_and(f64::is_finite) || matches!(&*text, "inf" | "+inf" | "-inf")
        }
        Column::Id => parse_id(text.as_bytes()).is_some(),
        Column::Number | Column::OptionalNumber => text.parse::<u64>().is_ok(),
    };
    is_valid.then(|| text.into_bytes())
}

/// Returns the members of an object in their order. Names may repeat.
pub(crate) fn members(text: &str) -> serde_json::Result<Vec<(String, &RawValue)>> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let members = parser.deserialize_map(Members)?;
    parser.end()?;
    Ok(members)
}

struct Members;

impl<'j> Visitor<'j> for Members {
    type Value = Vec<(String, &'j RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

fn shown(json: &RawValue) -> String {
    let text: String = json.get().chars().take(SHOWN_LEN_MAX).collect();
    let dots = if text.len() < json.get().len() { "…" } else { "" };
    if text.contains(char::is_control) { show::value(text.as_bytes()) } else { text + dots }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(part: Part, text: &str) -> Result<Vec<Row>, String> {
        read(part, serde_json::from_str(text).unwrap())
    }

    #[test]
    fn rows_are_written_as_they_were_read() {
        for (part, text) in [
            (Part::String, r#"{"base64":"/w=="}"#),
            (Part::Document, r#"{"z":18446744073709551615,"base64":[null]}"#),
            (Part::List, r#"["a","",{"base64":"AA=="},"7"]"#),
            (Part::Hash, r#"[[{"base64":"/w=="},"v\n"],["f","v",1700000000000]]"#),
            (Part::SortedSet, r#"[["a",0.1],["b","-inf"],["c",9007199254740991.0]]"#),
            (Part::Groups, r#"[["g","0-0",null],["h","5-1",2]]"#),
            (Part::Pending, r#"[["g","5-1","ann",1700000000000,2]]"#),
            (Part::Stream, r#"[["5-1","f","v","f","w"]]"#),
            (Part::Stream, "[]"),
            (Part::LastId, r#"["18446744073709551615-0",7,"0-0"]"#),
        ] {
            let written = write(part, &parse(part, text).unwrap()).unwrap();
            assert_eq!(serde_json::to_string(&written).unwrap(), text);
        }
    }

    #[test]
    fn objects_are_read_as_pairs_and_non_string_elements_as_their_json_text() {
        for (part, text, meant) in [
            (Part::Hash, r#"{"z":"Ann","a":[1]}"#, r#"[["z","Ann"],["a","[1]"]]"#),
            (Part::SortedSet, r#"{"m":1.5}"#, r#"[["m",1.5]]"#),
            (Part::List, r#"[{"base64":1,"b":2},true]"#, r#"["{\"base64\":1,\"b\":2}","true"]"#),
        ] {
            assert_eq!(parse(part, text).unwrap(), parse(part, meant).unwrap());
        }
    }

    #[test]
    fn a_score_keeps_all_its_bits() {
        let mut random = fastrand::Rng::with_seed(35);
        let scores = std::iter::repeat_with(|| f64::from_bits(random.u64(..))).take(2000);
        for score in scores.chain([-0.0, 5e-324, f64::MAX, f64::INFINITY]).filter(|it| !it.is_nan())
        {
            let rows = [vec![b"m".to_vec(), format!("{score:.16e}").into_bytes()]];
            let read =
                parse(Part::SortedSet, &write_rows(Part::SortedSet, &rows).to_string()).unwrap();
            let found: f64 = str::from_utf8(&read[0][1]).unwrap().parse().unwrap();
            assert_eq!(found.to_bits(), score.to_bits());
        }
    }

    #[test]
    fn the_error_for_an_invalid_row_says_what_was_expected() {
        for (part, text, said) in [
            (Part::List, r#""a""#, "list is no array"),
            (Part::Document, "[1e999]", "json: invalid JSON: number out of range"),
            (Part::Set, "[]", "set is empty"),
            (Part::List, r#"["a",null]"#, "element 2 of list: for the element, expected a string"),
            (Part::List, r#"[{"base64":"*"}]"#, "expected a string"),
            (Part::Hash, r#"{"f":null}"#, "f of hash: for the value"),
            (Part::Hash, r#"[["f","v","w"]]"#, "for the deadline"),
            (Part::Hash, "{}", "hash is empty"),
            (Part::Hash, r#"["f","v"]"#, r#"expected [field, value], not "f""#),
            (Part::SortedSet, r#"[[1.5,"m"]]"#, "for the score, expected a number"),
            (Part::SortedSet, r#"[["m","nan"]]"#, "for the score"),
            (Part::SortedSet, r#"[["m",1e999]]"#, "for the score"),
            (Part::Stream, r#"[["1-1","f","v","g"]]"#, "expected [id, field, value, …]"),
            (Part::Stream, r#"[["*","f","v"]]"#, "expected an id"),
            (Part::Pending, r#"[["g","1-1","c",null,1]]"#, "expected a whole number"),
        ] {
            let why = parse(part, text).unwrap_err();
            assert!(why.contains(said), "{text}: {why}");
        }
    }
}
