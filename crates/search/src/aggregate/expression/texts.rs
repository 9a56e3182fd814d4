//! The string functions of expressions. As in Redis, they work on bytes, and change the case of
//! ASCII letters only.

use memchr::memmem::Finder;

use crate::aggregate::meter::Meter;
use crate::aggregate::value::Value;
use crate::error::{Error, Result};

fn wrong_type(index: usize, needed: &str) -> Error {
    Error::Argument(format!("argument {} is no {needed}", index + 1))
}

pub(super) fn text_at(args: &[Value], index: usize) -> Result<&[u8]> {
    match args.get(index) {
        Some(Value::Text(text)) => Ok(text),
        _ => Err(wrong_type(index, "text")),
    }
}

/// Returns the text of an optional argument, or `usual` if it is omitted.
pub(super) fn text_or<'a>(args: &'a [Value], index: usize, usual: &'a str) -> Result<&'a [u8]> {
    if index < args.len() { text_at(args, index) } else { Ok(usual.as_bytes()) }
}

fn integer_at(args: &[Value], index: usize) -> Result<isize> {
    match args.get(index) {
        #[expect(clippy::cast_possible_truncation, reason = "Redis drops the fraction too")]
        Some(Value::Number(number)) => Ok(*number as isize),
        _ => Err(wrong_type(index, "number")),
    }
}

pub(super) fn new_text(bytes: &[u8], meter: &mut Meter<'_>) -> Result<Value> {
    meter.hold_temporary(bytes.len())?;
    Ok(Value::text(bytes))
}

pub(super) fn lower(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    text_at(args, 0).map_or(Ok(Value::Null), |text| new_text(&text.to_ascii_lowercase(), meter))
}

pub(super) fn upper(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    text_at(args, 0).map_or(Ok(Value::Null), |text| new_text(&text.to_ascii_uppercase(), meter))
}

pub(super) fn to_text(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    new_text(&args.first().unwrap_or(&Value::Null).to_text(), meter)
}

pub(super) fn len(args: &[Value], _: &mut Meter<'_>) -> Result<Value> {
    Ok(Value::from_count(text_at(args, 0)?.len()))
}

pub(super) fn starts_with(args: &[Value], _: &mut Meter<'_>) -> Result<Value> {
    Ok(Value::from_bool(text_at(args, 0)?.starts_with(text_at(args, 1)?)))
}

/// Counts the occurrences of the second text in the first. Occurrences may overlap.
pub(super) fn contains(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    let text = text_at(args, 0)?;
    let finder = Finder::new(text_at(args, 1)?);
    let mut count = 0;
    let mut start = 0;
    while let Some(offset) = text.get(start..).and_then(|rest| finder.find(rest)) {
        meter.work(finder.needle().len())?;
        count += 1;
        start += offset + 1;
    }
    Ok(Value::from_count(count))
}

/// `substr(text, offset, length)`. A negative number counts from the end, so the length -1 leaves
/// out the last byte.
pub(super) fn substring(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    let position_in = |text: &[u8], number: isize| match number {
        ..0 => text.len().saturating_sub(number.unsigned_abs()),
        _ => text.len().min(number.unsigned_abs()),
    };
    let text = text_at(args, 0)?;
    let offset = integer_at(args, 1)?;
    // As in Redis, an offset before the start gives an empty text, like one past the end.
    let start =
        if offset.unsigned_abs() > text.len() { text.len() } else { position_in(text, offset) };
    let (_, rest) = text.split_at(start);
    let (part, _) = rest.split_at(position_in(rest, integer_at(args, 2)?));
    new_text(part, meter)
}

/// `format(pattern, value, …)`. The pattern supports `%s` and `%%`.
pub(super) fn format(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    let mut pattern = text_at(args, 0)?.iter();
    let mut values = args.iter().skip(1);
    let mut text = Vec::new();
    while let Some(byte) = pattern.next() {
        if *byte != b'%' {
            text.push(*byte);
            continue;
        }
        match pattern.next() {
            Some(b'%') => text.push(b'%'),
            Some(b's') => {
                let too_few = || Error::Argument("there are too few values".into());
                let part = match values.next().ok_or_else(too_few)? {
                    Value::Null => b"(null)".into(),
                    value => value.to_text(),
                };
                meter.hold_temporary(part.len())?;
                text.extend_from_slice(&part);
            }
            _ => return Err(Error::Argument("the pattern knows only %s and %%".into())),
        }
    }
    new_text(&text, meter)
}

/// `split(text, separators, trimmed)`. Empty parts are left out.
pub(super) fn split(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    let text = text_at(args, 0)?;
    let is_separator = member_of(text_or(args, 1, ",")?);
    let is_trimmed = member_of(text_or(args, 2, " ")?);
    let is_kept = |byte: &u8| !is_trimmed(byte);
    let mut items = Vec::new();
    for part in text.split(is_separator) {
        let bounds = part.iter().position(is_kept).zip(part.iter().rposition(is_kept));
        if let Some(kept) = bounds.and_then(|(first, last)| part.get(first..=last)) {
            let item = Value::text(kept);
            meter.hold_temporary(size_of::<Value>() + item.memory_len())?;
            items.push(item);
        }
    }
    Ok(Value::List(items.into()))
}

/// Returns a function that tells in constant time whether `set` contains a byte.
fn member_of(set: &[u8]) -> impl Fn(&u8) -> bool {
    let mut members = [false; 256];
    for byte in set {
        if let Some(is_member) = members.get_mut(usize::from(*byte)) {
            *is_member = true;
        }
    }
    move |byte| members.get(usize::from(*byte)) == Some(&true)
}
