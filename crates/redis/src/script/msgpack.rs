//! Encodes and decodes MessagePack for the `cmsgpack` library of scripts. As in Redis, binary data,
//! dates and extensions are not supported.

use mlua::{Lua, LuaString, MultiValue, Table, Value};
use rmp::{Marker, encode};

use super::arguments::Arguments;
use super::errors::error_at_caller;
use super::limits;
use super::tables::{Items, items_of};

/// Maximum number of values that a function may return and keep on Lua's stack.
pub(super) const STACK_LEN_MAX: usize = 8000;

/// The stack slots that Redis needs for an open array or map.
const OPEN_LEN: usize = 2;

const MISSING: &str = "Missing bytes in input.";
const BAD_FORMAT: &str = "Bad data format in input.";

/// The range in which a float can be a 64-bit integer: -2^63 to 2^63.
const WHOLE: std::ops::Range<f64> = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;

/// Maximum nesting depth of tables. Deeper tables become `nil`.
const PACKED_DEPTH_MAX: usize = 16;

/// Writes values.
struct Encoder<'l> {
    lua: &'l Lua,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn write(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        let text = value.as_string().map(LuaString::as_bytes);
        let text = text.as_deref().unwrap_or_default();
        limits::check_len(self.lua, self.out.len() + text.len())?;
        let out = &mut self.out;
        let written = match value {
            Value::Boolean(is_true) => encode::write_bool(out, *is_true)
                .map_err(encode::ValueWriteError::InvalidMarkerWrite),
            Value::Integer(number) => encode::write_sint(out, *number).map(drop),
            Value::Number(number) => write_float(out, *number),
            Value::String(_) => {
                let written = encode::write_str_len(out, count(text.len())?).map(drop);
                out.extend_from_slice(text);
                written
            }
            Value::Table(table) if depth < PACKED_DEPTH_MAX => {
                return self.write_items(table, depth + 1);
            }
            _ => encode::write_nil(out).map_err(encode::ValueWriteError::InvalidMarkerWrite),
        };
        written.map_err(mlua::Error::external)
    }

    /// Writes a table: as an array if its keys are the numbers from 1 to their count, and otherwise
    /// as a map.
    fn write_items(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let value_count_max = 0;
        let Items { last_index, keys, held: _held, .. } =
            items_of(self.lua, table, value_count_max)?;
        let len = count(keys.len())?;
        let is_array = last_index == Some(len.into());
        let written = match is_array {
            true => encode::write_array_len(&mut self.out, len),
            false => encode::write_map_len(&mut self.out, len),
        };
        written.map_err(mlua::Error::external)?;
        for key in keys {
            let key = key.to_value(self.lua)?;
            if !is_array {
                self.write(&key, depth)?;
            }
            self.write(&table.raw_get(key)?, depth)?;
        }
        Ok(())
    }
}

fn count(count: usize) -> mlua::Result<u32> {
    u32::try_from(count).map_err(mlua::Error::external)
}

#[allow(clippy::cast_possible_truncation, reason = "it is checked whether anything is lost")]
fn write_float(out: &mut Vec<u8>, number: f64) -> Result<(), encode::ValueWriteError> {
    let short = number as f32;
    match number {
        _ if WHOLE.contains(&number) && number.trunc() == number => {
            encode::write_sint(out, number as i64).map(drop)
        }
        _ if f64::from(short) == number => encode::write_f32(out, short),
        _ => encode::write_f64(out, number),
    }
}

fn pack(lua: &Lua, args: MultiValue) -> mlua::Result<LuaString> {
    let args = Arguments::new(lua, args)?;
    if args.count() == 0 {
        return Err(args.error(0, "MessagePack pack needs input."));
    }
    let mut encoder = Encoder { lua, out: Vec::new() };
    // The length is 0 because the encoder creates no Lua values except keys, which already exist.
    limits::making_values(lua, 0, || args.all().iter().try_for_each(|arg| encoder.write(arg, 0)))?;
    lua.create_string(encoder.out)
}

/// An array or a map that is still being decoded, with the number of items left.
enum Open {
    Array { table: Table, count: usize, left: u32 },
    Map { table: Table, key: Option<Value>, left: u32 },
}

/// The start of a value: a complete scalar, or the length of an array or a map.
enum Begun {
    Scalar(Value),
    Array(u32),
    Map(u32),
}

struct Decoder<'a, 'l> {
    lua: &'l Lua,
    rest: &'a [u8],
    open: Vec<Open>,
}

impl Decoder<'_, '_> {
    fn fail<T>(&self, text: &str) -> mlua::Result<T> {
        Err(error_at_caller(self.lua, text))
    }

    fn take<const LEN: usize>(&mut self) -> mlua::Result<[u8; LEN]> {
        let Some((found, rest)) = self.rest.split_first_chunk() else { return self.fail(MISSING) };
        self.rest = rest;
        Ok(*found)
    }

    fn take_text(&mut self, len: u32) -> mlua::Result<Begun> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        let Some((text, rest)) = self.rest.split_at_checked(len) else { return self.fail(MISSING) };
        self.rest = rest;
        Ok(Begun::Scalar(Value::String(self.lua.create_string(text)?)))
    }

    fn begin(&mut self) -> mlua::Result<Begun> {
        let [first] = self.take()?;
        let value = match Marker::from_u8(first) {
            Marker::Null => Value::Nil,
            Marker::False => Value::Boolean(false),
            Marker::True => Value::Boolean(true),
            Marker::FixPos(number) => Value::Integer(number.into()),
            Marker::FixNeg(number) => Value::Integer(number.into()),
            Marker::U8 => Value::Integer(u8::from_be_bytes(self.take()?).into()),
            Marker::U16 => Value::Integer(u16::from_be_bytes(self.take()?).into()),
            Marker::U32 => Value::Integer(u32::from_be_bytes(self.take()?).into()),
            // As in Redis, the largest numbers become negative.
            Marker::U64 | Marker::I64 => Value::Integer(i64::from_be_bytes(self.take()?)),
            Marker::I8 => Value::Integer(i8::from_be_bytes(self.take()?).into()),
            Marker::I16 => Value::Integer(i16::from_be_bytes(self.take()?).into()),
            Marker::I32 => Value::Integer(i32::from_be_bytes(self.take()?).into()),
            Marker::F32 => Value::Number(f32::from_be_bytes(self.take()?).into()),
            Marker::F64 => Value::Number(f64::from_be_bytes(self.take()?)),
            Marker::FixStr(len) => return self.take_text(len.into()),
            Marker::Str8 => {
                let len = u8::from_be_bytes(self.take()?);
                return self.take_text(len.into());
            }
            Marker::Str16 => {
                let len = u16::from_be_bytes(self.take()?);
                return self.take_text(len.into());
            }
            Marker::Str32 => {
                let len = u32::from_be_bytes(self.take()?);
                return self.take_text(len);
            }
            Marker::FixArray(count) => return Ok(Begun::Array(count.into())),
            Marker::Array16 => return Ok(Begun::Array(u16::from_be_bytes(self.take()?).into())),
            Marker::Array32 => return Ok(Begun::Array(u32::from_be_bytes(self.take()?))),
            Marker::FixMap(count) => return Ok(Begun::Map(count.into())),
            Marker::Map16 => return Ok(Begun::Map(u16::from_be_bytes(self.take()?).into())),
            Marker::Map32 => return Ok(Begun::Map(u32::from_be_bytes(self.take()?))),
            _ => return self.fail(BAD_FORMAT),
        };
        Ok(Begun::Scalar(value))
    }

    /// Decodes one value. `kept_count` other values are already on the stack.
    fn decode(&mut self, kept_count: usize) -> mlua::Result<Value> {
        loop {
            limits::check(self.lua)?;
            if kept_count + self.open.len() * OPEN_LEN + 2 > STACK_LEN_MAX {
                return self.fail(match self.open.is_empty() {
                    true => {
                        "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)"
                    }
                    false => "stack overflow (in function mp_decode_to_lua_array)",
                });
            }
            let value = match self.begin()? {
                Begun::Scalar(value) => Some(value),
                Begun::Array(left) => {
                    self.open.push(Open::Array { table: self.lua.create_table()?, count: 0, left });
                    self.end()
                }
                Begun::Map(left) => {
                    self.open.push(Open::Map { table: self.lua.create_table()?, key: None, left });
                    self.end()
                }
            };
            let Some(value) = value else { continue };
            if let Some(whole) = self.put(value)? {
                return Ok(whole);
            }
        }
    }

    /// Adds a value to its container. Returns the root value once it is complete.
    fn put(&mut self, mut value: Value) -> mlua::Result<Option<Value>> {
        loop {
            match self.open.last_mut() {
                None => return Ok(Some(value)),
                Some(Open::Array { table, count, left }) => {
                    (*count, *left) = (*count + 1, left.saturating_sub(1));
                    table.raw_set(*count, value)?;
                }
                Some(Open::Map { key: key @ None, .. }) => {
                    *key = Some(value);
                    return Ok(None);
                }
                Some(Open::Map { table, key, left }) => {
                    *left = left.saturating_sub(1);
                    match key.take().unwrap_or(Value::Nil) {
                        Value::Nil => return self.fail("table index is nil"),
                        Value::Number(number) if number.is_nan() => {
                            return self.fail("table index is NaN");
                        }
                        key => table.raw_set(key, value)?,
                    }
                }
            }
            let Some(whole) = self.end() else { return Ok(None) };
            value = whole;
        }
    }

    /// Returns the innermost array or map if it is complete.
    fn end(&mut self) -> Option<Value> {
        let is_whole = |open: &mut Open| {
            matches!(open, Open::Array { left: 0, .. } | Open::Map { left: 0, .. })
        };
        let (Open::Array { table, .. } | Open::Map { table, .. }) = self.open.pop_if(is_whole)?;
        Some(Value::Table(table))
    }
}

/// Decodes up to `limit` values, starting at `offset`. The results begin with the offset of the
/// next value, which is -1 at the end.
fn unpack_some(
    lua: &Lua,
    args: &Arguments<'_>,
    limit: i64,
    offset: i64,
) -> mlua::Result<MultiValue> {
    let text = args.text(1)?;
    let text = &*text.as_bytes();
    let (Ok(begin), Ok(count_max)) = (usize::try_from(offset), usize::try_from(limit)) else {
        let text =
            format!("Invalid request to unpack with offset of {offset} and limit of {limit}.");
        return Err(error_at_caller(lua, &text));
    };
    let Some(rest) = text.get(begin..) else {
        let text = format!("Start offset {offset} greater than input length {}.", text.len());
        return Err(error_at_caller(lua, &text));
    };
    let reads_all = limit == 0 && offset == 0;
    let count_max = if reads_all { usize::MAX } else { count_max };
    let mut decoder = Decoder { lua, rest, open: Vec::new() };
    let mut found = Vec::new();
    limits::making_values(lua, rest.len(), || {
        while !decoder.rest.is_empty() && found.len() < count_max {
            found.push(decoder.decode(found.len())?);
        }
        Ok(())
    })?;
    if !reads_all {
        let is_end = decoder.rest.is_empty();
        let next = text.len() - decoder.rest.len();
        let next = if is_end { -1 } else { i64::try_from(next).unwrap_or(i64::MAX) };
        found.insert(0, Value::Integer(next));
    }
    Ok(MultiValue::from_vec(found))
}

/// Returns the library.
pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let unpack = |lua: &Lua, args| unpack_some(lua, &Arguments::new(lua, args)?, 0, 0);
    let unpack_one = |lua: &Lua, args| {
        let args = Arguments::new(lua, args)?;
        unpack_some(lua, &args, 1, args.integer_or(2, 0)?)
    };
    let unpack_limit = |lua: &Lua, args| {
        let args = Arguments::new(lua, args)?;
        args.number(2)?;
        unpack_some(lua, &args, args.integer_or(2, 0)?, args.integer_or(3, 0)?)
    };
    library.set("pack", lua.create_function(pack)?)?;
    library.set("unpack", lua.create_function(unpack)?)?;
    library.set("unpack_one", lua.create_function(unpack_one)?)?;
    library.set("unpack_limit", lua.create_function(unpack_limit)?)?;
    library.set("_NAME", "cmsgpack")?;
    library.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    Ok(library)
}
