//! Encodes values as JSON for the `cjson` library, with the same output and error texts as Redis.
//!
//! The encoder keeps nested tables on an explicit stack, because a script can allow any depth.

use std::iter::Peekable;
use std::vec::IntoIter;

use mlua::{Lua, Table, Value};

use super::arguments::type_name;
use super::errors::error_at_caller;
use super::json_settings::{Choice, Settings};
use super::limits::{self, CHECK_EVERY_LEN, Held, WORK_LEN_MAX};
use super::tables::{Items, Key, items_of};
use crate::base::digits::format_digits;

/// How many values of a table are kept while its keys are listed, which saves looking them up
/// again. Lua can hold only a few thousand values outside of tables, so values are kept only for
/// the outer `KEPT_DEPTH_MAX` levels.
const KEPT_COUNT_MAX: usize = 32;
const KEPT_DEPTH_MAX: usize = 16;

/// A table that is still being encoded.
struct Open {
    table: Table,
    keys: Peekable<IntoIter<Key>>,
    /// The values of the next keys, if they were kept.
    values: IntoIter<Value>,
    /// The last index that was written; `None` for an object.
    index: Option<i64>,
    is_empty: bool,
    _held: Held,
}

struct Encoder<'l> {
    lua: &'l Lua,
    settings: Settings,
    out: Vec<u8>,
    open: Vec<Open>,
    /// The length of `out` at which the limits are checked next.
    next_check_len: usize,
}

/// Returns a value as JSON.
pub(super) fn encode(lua: &Lua, value: Value, settings: Settings) -> mlua::Result<Vec<u8>> {
    let (out, open) = (Vec::new(), Vec::new());
    let mut encoder = Encoder { lua, settings, out, open, next_check_len: 0 };
    let mut next = Some(value);
    while let Some(value) = next {
        encoder.write(&value)?;
        next = encoder.next()?;
    }
    Ok(encoder.out)
}

impl Encoder<'_> {
    fn refuse<T>(&self, kind: &Value, reason: &str) -> mlua::Result<T> {
        let kind = type_name(kind);
        Err(error_at_caller(self.lua, &format!("Cannot serialise {kind}: {reason}")))
    }

    /// Writes a value, or the beginning of a table.
    fn write(&mut self, value: &Value) -> mlua::Result<()> {
        self.check()?;
        match value {
            Value::String(text) => self.write_text(&text.as_bytes())?,
            Value::Integer(_) | Value::Number(_) => return self.write_number(value),
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::Table(table) => {
                let depth = self.open.len() + 1;
                if i64::try_from(depth).unwrap_or(i64::MAX) > self.settings.encode_depth_max {
                    let text = format!("Cannot serialise, excessive nesting ({depth})");
                    return Err(error_at_caller(self.lua, &text));
                }
                let kept_count = if depth <= KEPT_DEPTH_MAX { KEPT_COUNT_MAX } else { 0 };
                let Items { last_index, keys, values, held } =
                    items_of(self.lua, table, kept_count)?;
                let is_array = match last_index {
                    Some(last) if self.is_sparse(last, keys.len()) => {
                        if self.settings.sparse_convert == Choice::Off {
                            return self.refuse(value, "excessively sparse array");
                        }
                        false
                    }
                    last => last > Some(0),
                };
                self.out.push(if is_array { b'[' } else { b'{' });
                let (table, keys) = (table.clone(), keys.into_iter().peekable());
                let index = is_array.then_some(0);
                let values = values.into_iter();
                self.open.push(Open { table, keys, values, index, is_empty: true, _held: held });
            }
            null if null.is_nil() || null.is_null() => self.out.extend_from_slice(b"null"),
            other => return self.refuse(other, "type not supported"),
        }
        Ok(())
    }

    /// Ends a script that takes too long or needs too much memory.
    fn check(&mut self) -> mlua::Result<()> {
        if self.out.len() < self.next_check_len {
            return Ok(());
        }
        self.next_check_len = self.out.len() + CHECK_EVERY_LEN;
        limits::check_len(self.lua, self.out.len())
    }

    fn write_text(&mut self, text: &[u8]) -> mlua::Result<()> {
        self.out.push(b'"');
        for part in text.chunks(WORK_LEN_MAX) {
            self.check()?;
            escape(part, &mut self.out);
        }
        self.out.push(b'"');
        Ok(())
    }

    fn is_sparse(&self, last: i64, count: usize) -> bool {
        let Settings { sparse_ratio, sparse_safe, .. } = self.settings;
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        sparse_ratio > 0 && last > count.saturating_mul(sparse_ratio) && last > sparse_safe
    }

    fn write_number(&mut self, value: &Value) -> mlua::Result<()> {
        let number = match value {
            Value::Integer(number) => *number as f64,
            other => other.as_number().unwrap_or_default(),
        };
        if number.is_finite() {
            let digit_count = usize::try_from(self.settings.precision).unwrap_or(1);
            self.out.extend_from_slice(format_digits(number, digit_count).as_bytes());
            return Ok(());
        }
        let text = match self.settings.encode_invalid {
            Choice::Off => return self.refuse(value, "must not be NaN or Inf"),
            Choice::Null => "null",
            Choice::On if number.is_nan() => "nan",
            Choice::On if number < 0.0 => "-inf",
            Choice::On => "inf",
        };
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Closes the tables that are finished, writes the next key, and returns its value.
    fn next(&mut self) -> mlua::Result<Option<Value>> {
        while let Some(mut open) = self.open.pop() {
            let Some(key) = open.keys.peek() else {
                self.out.push(if open.index.is_some() { b']' } else { b'}' });
                continue;
            };
            if !std::mem::take(&mut open.is_empty) {
                self.out.push(b',');
            }
            let mut is_hole = false;
            match (&mut open.index, key) {
                (Some(index), key) => {
                    *index += 1;
                    is_hole = key.index() != Some(*index);
                }
                (None, Key::Text(key)) => self.write_text(key)?,
                (None, Key::Other(key @ (Value::Integer(_) | Value::Number(_)))) => {
                    self.out.push(b'"');
                    self.write_number(key)?;
                    self.out.push(b'"');
                }
                (None, Key::Other(key)) => {
                    return self.refuse(key, "table key must be a number or string");
                }
            }
            if open.index.is_none() {
                self.out.push(b':');
            }
            let key = if is_hole { None } else { open.keys.next() };
            let value = match key {
                Some(_) if let Some(value) = open.values.next() => value,
                Some(key) => open.table.raw_get(key.to_value(self.lua)?)?,
                None => Value::Nil,
            };
            self.open.push(open);
            return Ok(Some(value));
        }
        Ok(None)
    }
}

/// Appends a string, escaped for use between quotes. Bytes that are not UTF-8 are left unchanged.
fn escape(text: &[u8], out: &mut Vec<u8>) {
    let is_plain = |byte: &u8| !matches!(byte, b'"' | b'\\' | b'/' | 0..0x20 | 0x7f);
    let (plain, rest) = text.split_at(text.iter().take_while(|byte| is_plain(byte)).count());
    out.extend_from_slice(plain);
    for byte in rest {
        match byte {
            b'"' | b'\\' | b'/' => out.extend_from_slice(&[b'\\', *byte]),
            0x08 => out.extend_from_slice(b"\\b"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            0x0c => out.extend_from_slice(b"\\f"),
            b'\r' => out.extend_from_slice(b"\\r"),
            0..0x20 | 0x7f => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            _ => out.push(*byte),
        }
    }
}
