//! Converts replies to Lua values, and back.
//!
//! | reply | Lua |
//! |---|---|
//! | number | number; back, it is cut to an integer |
//! | bulk string | string |
//! | simple string, error | a table with `ok` or `err` |
//! | array | table; back, it ends before the first `nil` |
//! | float, map, set (RESP3) | a table with `double`, `map` or `set` |
//! | no value | `false`, or `nil` after `redis.setresp(3)` |

use mlua::{Either, IntoLua, Lua, LuaString, Table, Value};
use resp::{Protocol, Reply, Writer};

use super::limits;
use crate::base::digits;
use crate::base::memory_limits::{REPLY_LEN_MAX, fits_request};

/// Maximum nesting depth of tables in a reply.
const DEPTH_MAX: usize = 32;

/// For a string of up to this many bytes, a UTF-8 check is faster than creating an `mlua` handle.
const SHORT_TEXT_LEN_MAX: usize = 1024;

/// Maximum number of items of an array that is created in one step. The short strings of such an
/// array are converted without checking the clock.
const SHORT_ARRAY_COUNT_MAX: usize = 128;

/// Returns bytes as a `str`, if they are short and valid UTF-8. That is the only type that `mlua`
/// passes to Lua without a handle.
fn as_short_str(bytes: &[u8]) -> Option<&str> {
    if bytes.len() > SHORT_TEXT_LEN_MAX { None } else { str::from_utf8(bytes).ok() }
}

/// Wraps bytes in the type that is cheapest to convert to a Lua string.
pub(super) fn text(bytes: &[u8]) -> impl IntoLua {
    as_short_str(bytes).map_or_else(|| Either::Right(LuaString::wrap(bytes)), Either::Left)
}

/// An item of an array, which is converted lazily.
struct Item<'r>(&'r Reply<'r>, Protocol);

impl IntoLua for Item<'_> {
    fn into_lua(self, lua: &Lua) -> mlua::Result<Value> {
        to_lua(lua, self.0, self.1)
    }
}

/// Returns the items of an array as a table.
fn array_to_lua(lua: &Lua, items: &[Reply<'_>], protocol: Protocol) -> mlua::Result<Table> {
    let may_have_holes = protocol == Protocol::Resp3;
    if may_have_holes || !(1..=SHORT_ARRAY_COUNT_MAX).contains(&items.len()) {
        let table = lua.create_table()?;
        for (index, item) in items.iter().enumerate() {
            table.raw_set(index + 1, Item(item, protocol))?;
        }
        return Ok(table);
    }
    // Give the table the size to which it would have grown, because `#` depends on that size once a
    // script has made a hole.
    lua.create_sequence_from((0..items.len().next_power_of_two()).map(|index| {
        Some(match items.get(index)? {
            Reply::Bulk(bytes) if let Some(text) = as_short_str(bytes) => Either::Left(text),
            item => Either::Right(Item(item, protocol)),
        })
    }))
}

/// Returns a reply as a Lua value.
pub(super) fn to_lua(lua: &Lua, reply: &Reply<'_>, protocol: Protocol) -> mlua::Result<Value> {
    limits::check(lua)?;
    let tagged = |tag: &str, bytes| lua.create_table_from([(tag, text(bytes))]).map(Value::Table);
    match reply {
        Reply::Simple(text) => tagged("ok", text),
        Reply::Error(text) => tagged("err", text),
        Reply::Integer(number) => Ok(Value::Number(*number as f64)),
        Reply::Bulk(text) => Ok(Value::String(lua.create_string(text)?)),
        Reply::Float(text) => {
            let number = String::from_utf8_lossy(text).parse().unwrap_or(f64::NAN);
            lua.create_table_from([("double", Value::Number(number))]).map(Value::Table)
        }
        Reply::Null if protocol == Protocol::Resp3 => Ok(Value::Nil),
        Reply::Null => Ok(Value::Boolean(false)),
        Reply::Boolean(is_true) => Ok(Value::Boolean(*is_true)),
        Reply::Array(items) => array_to_lua(lua, items, protocol).map(Value::Table),
        Reply::Map(pairs) => {
            let (outer, table) = (lua.create_table()?, lua.create_table()?);
            for (key, value) in pairs {
                table.raw_set(to_lua(lua, key, protocol)?, to_lua(lua, value, protocol)?)?;
            }
            outer.raw_set("map", table)?;
            Ok(Value::Table(outer))
        }
    }
}

/// Returns the items of a set as a Lua value. [`Reply`] represents a set as an array.
pub(super) fn set_to_lua(lua: &Lua, items: &[Reply<'_>]) -> mlua::Result<Value> {
    let table = lua.create_table()?;
    items.iter().try_for_each(|item| table.raw_set(to_lua(lua, item, Protocol::Resp3)?, true))?;
    lua.create_table_from([("set", table)]).map(Value::Table)
}

/// Fails if a reply, together with the earlier replies in its transaction, would be too long, or
/// would need more memory than a request may use.
pub(super) fn check_reply_len(len: usize) -> mlua::Result<()> {
    if len > REPLY_LEN_MAX {
        return Err(mlua::Error::runtime(format!("a reply has at most {REPLY_LEN_MAX} bytes")));
    }
    if !fits_request(len) {
        return Err(mlua::Error::MemoryError(String::new()));
    }
    Ok(())
}

/// Appends a script's result as a reply.
pub(super) fn write_reply(
    lua: &Lua,
    value: &Value,
    script_protocol: Protocol,
    writer: &mut Writer<'_>,
) -> mlua::Result<()> {
    let mut write_all = || write(lua, value, script_protocol, writer, 0);
    // The length is 0 because the only new Lua values are the names of the tags that a table may
    // have.
    if value.is_table() { limits::making_values(lua, 0, write_all) } else { write_all() }
}

fn write(
    lua: &Lua,
    value: &Value,
    script_protocol: Protocol,
    writer: &mut Writer<'_>,
    depth: usize,
) -> mlua::Result<()> {
    // Check the limits for each value: a small table that contains itself, or contains one string
    // many times, makes a huge reply.
    limits::check(lua)?;
    let bytes = value.as_string().map(LuaString::as_bytes);
    let bytes = bytes.as_deref().unwrap_or_default();
    check_reply_len(writer.written_len() + bytes.len())?;
    match value {
        Value::String(_) => writer.bulk(bytes),
        Value::Integer(number) => writer.integer(*number),
        #[allow(clippy::cast_possible_truncation, reason = "numbers are cut to integers")]
        Value::Number(number) => writer.integer(*number as i64),
        Value::Boolean(is_true) if script_protocol == Protocol::Resp3 => writer.boolean(*is_true),
        Value::Boolean(true) => writer.integer(1),
        Value::Table(_) if depth > DEPTH_MAX => writer.error("ERR reached lua stack limit"),
        Value::Table(table) => return write_table(lua, table, script_protocol, writer, depth),
        _ => writer.null(),
    }
    Ok(())
}

fn write_table(
    lua: &Lua,
    table: &Table,
    script_protocol: Protocol,
    writer: &mut Writer<'_>,
    depth: usize,
) -> mlua::Result<()> {
    if let Value::String(text) = table.raw_get("err")? {
        check_reply_len(writer.written_len() + text.as_bytes().len())?;
        writer.error(&*text.as_bytes());
        return Ok(());
    }
    if let Value::String(text) = table.raw_get("ok")? {
        // A byte that is not valid UTF-8 becomes three bytes.
        limits::check_len(lua, 3 * text.as_bytes().len())?;
        let text = text.to_string_lossy();
        check_reply_len(writer.written_len() + text.len())?;
        writer.simple(&text);
        return Ok(());
    }
    let double: Value = table.raw_get("double")?;
    if let Some(number) = double.as_number().or(double.as_integer().map(|number| number as f64)) {
        writer.double(&if number.is_finite() {
            digits::shortest(number)
        } else {
            number.to_string().to_lowercase()
        });
        return Ok(());
    }
    if let Value::String(digits) = table.raw_get("big_number")? {
        check_reply_len(writer.written_len() + digits.as_bytes().len())?;
        writer.big_number(&digits.as_bytes());
        return Ok(());
    }
    if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
        && let (Value::String(format), Value::String(text)) =
            (verbatim.raw_get("format")?, verbatim.raw_get("string")?)
    {
        check_reply_len(writer.written_len() + text.as_bytes().len())?;
        writer.verbatim_as(&format.as_bytes(), &text.as_bytes());
        return Ok(());
    }
    for (tag, is_map) in [("map", true), ("set", false)] {
        let Value::Table(items) = table.raw_get(tag)? else { continue };
        // Count the items without collecting them: Lua can hold only a few thousand values outside
        // of tables at a time.
        let mut pairs = items.pairs::<Value, Value>();
        let count = pairs.try_fold(0, |count, _| limits::check(lua).map(|()| count + 1))?;
        if is_map {
            writer.map(count)
        } else {
            writer.set(count)
        }
        return items.pairs().try_for_each(|pair| {
            let (key, value): (Value, Value) = pair?;
            let mut both = [key].into_iter().chain(is_map.then_some(value));
            both.try_for_each(|item| write(lua, &item, script_protocol, writer, depth + 1))
        });
    }
    // Read the items as booleans to count them, which needs no handles.
    let mut item_count = 0;
    table.for_each_value(|_: bool| {
        item_count += 1;
        limits::check(lua)
    })?;
    writer.array(item_count);
    table.for_each_value(|item| write(lua, &item, script_protocol, writer, depth + 1))
}
