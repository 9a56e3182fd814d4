//! Replies as Lua values, and back.
//!
//! | reply | Lua |
//! |---|---|
//! | number | number; back, it is cut to an integer |
//! | bulk string | string |
//! | simple string, error | a table with `ok` or `err` |
//! | array | table; back, it ends before the first `nil` |
//! | float, map, set (RESP3) | a table with `double`, `map` or `set` |
//! | no value | `false`, or `nil` after `redis.setresp(3)` |

use mlua::{Lua, Table, Value};
use resp::{Protocol, Reply, Writer};

use super::limits;
use crate::base::digits;
use crate::base::memory_limits::{REPLY_LEN_MAX, fits_request};

/// How deeply tables may contain each other in a reply.
const DEPTH_MAX: usize = 32;

/// Returns a reply as a Lua value.
pub(super) fn to_lua(lua: &Lua, reply: &Reply<'_>, protocol: Protocol) -> mlua::Result<Value> {
    limits::check(lua)?;
    let tagged = |tag: &str, text: &[u8]| {
        let table = lua.create_table()?;
        table.raw_set(tag, lua.create_string(text)?)?;
        Ok(Value::Table(table))
    };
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
        Reply::Array(items) => {
            let table = lua.create_table()?;
            for (index, item) in items.iter().enumerate() {
                table.raw_set(index + 1, to_lua(lua, item, protocol)?)?;
            }
            Ok(Value::Table(table))
        }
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

/// Returns the items of a set as a Lua value. [`Reply`] has them as an array.
pub(super) fn set_to_lua(lua: &Lua, items: &[Reply<'_>]) -> mlua::Result<Value> {
    let table = lua.create_table()?;
    items.iter().try_for_each(|item| table.raw_set(to_lua(lua, item, Protocol::Resp3)?, true))?;
    lua.create_table_from([("set", table)]).map(Value::Table)
}

/// Fails if a reply, with those before it in its transaction, would be too long, or would need more
/// memory than a request may have.
pub(super) fn check_reply_len(len: usize) -> mlua::Result<()> {
    if len > REPLY_LEN_MAX {
        return Err(mlua::Error::runtime(format!("a reply has at most {REPLY_LEN_MAX} bytes")));
    }
    if !fits_request(len) {
        return Err(mlua::Error::MemoryError(String::new()));
    }
    Ok(())
}

/// Appends a Lua value as a reply.
pub(super) fn write(
    lua: &Lua,
    value: &Value,
    script_protocol: Protocol,
    writer: &mut Writer<'_>,
    depth: usize,
) -> mlua::Result<()> {
    // A small table that contains itself, or one text many times, is a huge reply.
    limits::check(lua)?;
    let len = value.as_string().map_or(0, |text| text.as_bytes().len());
    check_reply_len(writer.written_len() + len)?;
    match value {
        Value::String(text) => writer.bulk(&*text.as_bytes()),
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
        // A byte that is no UTF-8 becomes three.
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
        // They stay in the table: Lua has room for a few thousand at a time outside of it.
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
    let mut item_count = 0;
    while !table.raw_get::<Value>(item_count + 1)?.is_nil() {
        limits::check(lua)?;
        item_count += 1;
    }
    writer.array(item_count);
    (1..=item_count).try_for_each(|index| {
        write(lua, &table.raw_get(index)?, script_protocol, writer, depth + 1)
    })
}
