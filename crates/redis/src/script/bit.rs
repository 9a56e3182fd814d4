//! The `bit` library for scripts: operations on the lowest 32 bits of numbers.

use mlua::{Lua, MultiValue, Table, Value};

use super::arguments::Arguments;

/// 2^52 + 2^51. Adding it to a number moves the integer's lowest 32 bits into the lowest bits of
/// the float's representation.
const TO_LOWEST_BITS: f64 = 6_755_399_441_055_744.0;

/// An operation on all arguments.
type Fold = fn(u32, u32) -> u32;

const FOLDS: [(&str, Fold); 3] =
    [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];

/// An operation on one argument.
type Single = fn(u32) -> u32;

const SINGLE: [(&str, Single); 3] =
    [("tobit", |bits| bits), ("bnot", |bits| !bits), ("bswap", u32::swap_bytes)];

/// Operations that shift or rotate by the second argument, of which only the lowest five bits
/// count.
const SHIFTS: [(&str, Fold); 5] = [
    ("lshift", u32::wrapping_shl),
    ("rshift", u32::wrapping_shr),
    ("arshift", |bits, count| signed(bits).wrapping_shr(count).cast_unsigned()),
    ("rol", u32::rotate_left),
    ("ror", u32::rotate_right),
];

const fn signed(bits: u32) -> i32 {
    bits.cast_signed()
}

/// Returns the library.
pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    for (name, operation) in SINGLE {
        let function = move |lua: &Lua, args: MultiValue| {
            Ok(signed(operation(bits(&Arguments::new(lua, args)?, 1)?)))
        };
        library.set(name, lua.create_function(function)?)?;
    }
    for (name, operation) in FOLDS {
        let function = move |lua: &Lua, args: MultiValue| {
            let args = Arguments::new(lua, args)?;
            let first = bits(&args, 1)?;
            let all = (2..=args.count()).try_fold(first, |all, index| {
                mlua::Result::Ok(operation(all, bits(&args, index)?))
            });
            all.map(signed)
        };
        library.set(name, lua.create_function(function)?)?;
    }
    for (name, operation) in SHIFTS {
        let function = move |lua: &Lua, args: MultiValue| {
            let args = Arguments::new(lua, args)?;
            Ok(signed(operation(bits(&args, 1)?, bits(&args, 2)?)))
        };
        library.set(name, lua.create_function(function)?)?;
    }
    library.set("tohex", lua.create_function(to_hex)?)?;
    Ok(library)
}

#[allow(clippy::cast_possible_truncation, reason = "only the lowest bits count")]
fn bits(args: &Arguments<'_>, index: usize) -> mlua::Result<u32> {
    args.number(index).map(|number| (number + TO_LOWEST_BITS).to_bits() as u32)
}

/// Returns the last hexadecimal digits of a number. The second argument is the number of digits; if
/// it is negative, the letters are uppercase.
fn to_hex(lua: &Lua, args: MultiValue) -> mlua::Result<Value> {
    let args = Arguments::new(lua, args)?;
    let number = bits(&args, 1)?;
    let count = args.get(2).map_or(Ok(8), |_| bits(&args, 2).map(signed))?;
    let digits = if count < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    let skipped = 8_u32.saturating_sub(count.unsigned_abs());
    let shown = digits.get(usize::try_from(skipped).unwrap_or_default()..);
    lua.create_string(shown.unwrap_or_default()).map(Value::String)
}
