//! Writes JSON values as Redis's types.

use json::{Cost, Meter, Number, Value};
use resp::{Protocol, Writer};

use crate::base::digits;
use crate::base::failure::Outcome;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::run_state::keyspace::too_long;

/// The protocol's approximate overhead per item, in bytes.
const ITEM_LEN: usize = 16;

pub(super) fn check_reply_len(out: &Writer<'_>) -> Outcome<()> {
    if out.written_len() > REPLY_LEN_MAX { Err(too_long()) } else { Ok(()) }
}

/// Meters an item of `len` bytes before it is written, because a path can select one value many
/// times.
fn count_item(len: usize, meter: &mut dyn Meter, out: &Writer<'_>) -> Outcome<()> {
    check_reply_len(out)?;
    Ok(meter.spend(Cost::allocation(ITEM_LEN + len))?)
}

pub(super) fn write_bytes(text: &[u8], meter: &mut dyn Meter, out: &mut Writer<'_>) -> Outcome<()> {
    count_item(text.len(), meter, out)?;
    out.bulk(text);
    Ok(())
}

/// Writes a number as an integer if possible, and otherwise as a double. In RESP2 a double is its
/// JSON text.
pub(super) fn write_number(number: &Number, out: &mut Writer<'_>) {
    match (number.as_i64(), number.as_f64()) {
        (Some(integer), _) => out.integer(integer),
        (None, Some(double)) if number.is_f64() && out.protocol() == Protocol::Resp3 => {
            out.double(&digits::shortest(double));
        }
        _ => out.double(&number.to_string()),
    }
}

/// Writes a value as `JSON.RESP` does: an array or an object is a list that begins with its bracket.
pub(super) fn write_value(
    value: &Value<'_>,
    meter: &mut dyn Meter,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    count_item(0, meter, out)?;
    match value {
        Value::Null => out.null(),
        Value::Bool(is_true) => out.simple(if *is_true { "true" } else { "false" }),
        Value::Number(number) => write_number(number, out),
        Value::String(text) => write_bytes(text.as_bytes(), meter, out)?,
        Value::Array(elements) => {
            out.array(1 + elements.len());
            out.simple("[");
            for element in elements {
                write_value(element, meter, out)?;
            }
        }
        Value::Object(members) => {
            out.array(1 + 2 * members.len());
            out.simple("{");
            for (name, value) in members.iter() {
                write_bytes(name.as_bytes(), meter, out)?;
                write_value(value, meter, out)?;
            }
        }
        Value::Unparsed(_) => unreachable!("the command parses its matches whole"),
    }
    Ok(())
}
