//! The `struct` library for scripts: packs numbers and strings into bytes, according to a format
//! such as `>I2 s`.
//!
//! ```text
//! b B h H i I l L T   whole number of 1, 2, 4, 8 and 8 bytes; i and I take another length: i3
//! f d                 float of 4 and 8 bytes
//! c5 c0 s             text of 5 bytes, of the length read before, and up to a zero byte
//! x  !8               a zero byte; numbers begin at multiples of their length, up to 8
//! < >                 the lowest byte comes first, or the highest one
//! ```

use mlua::{Lua, MultiValue, Table, Value};

use super::arguments::Arguments;
use super::errors::error_at_caller;
use super::limits;
use super::msgpack::STACK_LEN_MAX;

/// Maximum length of an integer in bytes.
const WHOLE_LEN_MAX: usize = 32;

/// The alignment that `!` without a number selects.
const ALIGNMENT: usize = 8;

/// 2^64.
const BEYOND_U64: f64 = 18_446_744_073_709_551_616.0;

/// A part of a format.
struct Part {
    option: u8,
    len: usize,
    /// The number of zero bytes before the part.
    padding_len: usize,
}

/// A parser for a format.
struct Format<'a, 'l> {
    args: &'a Arguments<'l>,
    lua: &'l Lua,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a, 'l> Format<'a, 'l> {
    fn new(lua: &'l Lua, args: &'a Arguments<'l>, text: &'a [u8]) -> Self {
        // As in C, the format ends at a zero byte.
        let rest = memchr::memchr(0, text).map_or(text, |len| text.split_at(len).0);
        Self { args, lua, rest, is_big_endian: false, alignment: 1 }
    }

    fn take_number(&mut self, default: usize) -> mlua::Result<usize> {
        let mut number = None;
        while let [digit @ b'0'..=b'9', rest @ ..] = self.rest {
            let next = number.unwrap_or(0) * 10 + usize::from(digit - b'0');
            if i32::try_from(next).is_err() {
                return Err(error_at_caller(self.lua, "integral size overflow"));
            }
            (number, self.rest) = (Some(next), rest);
        }
        Ok(number.unwrap_or(default))
    }

    /// Returns the next part that stands for data. The part begins at `position`, plus its padding.
    fn next(&mut self, position: usize) -> mlua::Result<Option<Part>> {
        while let Some((option, rest)) = self.rest.split_first() {
            limits::check(self.lua)?;
            self.rest = rest;
            let option = *option;
            let len = match option {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b's' => 0,
                b'c' => self.take_number(1)?,
                b'i' | b'I' => match self.take_number(4)? {
                    len if len > WHOLE_LEN_MAX => {
                        let text =
                            format!("integral size {len} is larger than limit of {WHOLE_LEN_MAX}");
                        return Err(error_at_caller(self.lua, &text));
                    }
                    len => len,
                },
                _ => {
                    self.control(option)?;
                    continue;
                }
            };
            let step = len.min(self.alignment);
            let padding_len = match option {
                b'c' => 0,
                _ if len == 0 => 0,
                _ => step.wrapping_sub(position & step.wrapping_sub(1)) & step.wrapping_sub(1),
            };
            return Ok(Some(Part { option, len, padding_len }));
        }
        Ok(None)
    }

    fn control(&mut self, option: u8) -> mlua::Result<()> {
        match option {
            b' ' => {}
            b'<' => self.is_big_endian = false,
            b'>' => self.is_big_endian = true,
            b'!' => {
                self.alignment = self.take_number(ALIGNMENT)?;
                if !self.alignment.is_power_of_two() {
                    let text = format!("alignment {} is not a power of 2", self.alignment);
                    return Err(error_at_caller(self.lua, &text));
                }
            }
            _ => {
                let option = char::from(option).escape_default();
                return Err(self.args.error(1, &format!("invalid format option '{option}'")));
            }
        }
        Ok(())
    }

    /// Converts bytes between little-endian order and the format's byte order, in either direction.
    fn ordered<const LEN: usize>(&self, mut bytes: [u8; LEN]) -> [u8; LEN] {
        if self.is_big_endian {
            bytes.reverse();
        }
        bytes
    }
}

/// Converts a number to an integer. A number out of range converts as it does in C on common
/// processors.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "that is its purpose")]
fn whole(number: f64) -> u64 {
    match number {
        ..0.0 => (number as i64).cast_unsigned(),
        0.0..BEYOND_U64 => number as u64,
        BEYOND_U64.. => 0,
        _ => 1 << 63,
    }
}

fn pack(lua: &Lua, args: MultiValue) -> mlua::Result<mlua::LuaString> {
    let args = Arguments::new(lua, args)?;
    let text = args.text(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(lua, &args, &text);
    let (mut out, mut index) = (Vec::new(), 1);
    while let Some(Part { option, len, padding_len }) = format.next(out.len())? {
        out.resize(out.len() + padding_len, 0);
        index += usize::from(option != b'x');
        match option {
            b'x' => out.push(0),
            #[allow(clippy::cast_possible_truncation, reason = "that is its purpose")]
            b'f' => out.extend(format.ordered((args.number(index)? as f32).to_le_bytes())),
            b'd' => out.extend(format.ordered(args.number(index)?.to_le_bytes())),
            b'c' | b's' => {
                let text = args.text(index)?;
                let text = &*text.as_bytes();
                let len = if len == 0 { text.len() } else { len };
                let Some(text) = text.get(..len) else {
                    return Err(args.error(index + 1, "string too short"));
                };
                limits::check_len(lua, out.len() + len)?;
                out.extend_from_slice(text);
                if option == b's' {
                    out.push(0);
                }
            }
            _ => {
                let mut bytes = [0; WHOLE_LEN_MAX];
                let lowest = whole(args.number(index)?).to_le_bytes();
                bytes.iter_mut().zip(lowest).for_each(|(byte, lowest)| *byte = lowest);
                let begin = out.len();
                out.extend(bytes.iter().take(len));
                if let (true, Some(written)) = (format.is_big_endian, out.get_mut(begin..)) {
                    written.reverse();
                }
            }
        }
    }
    lua.create_string(out)
}

#[allow(clippy::cast_precision_loss, reason = "Lua's numbers are floats")]
fn read_whole(bytes: &[u8], is_big_endian: bool, is_signed: bool) -> f64 {
    let add = |all: u64, byte: &u8| all << 8 | u64::from(*byte);
    let number = match is_big_endian {
        true => bytes.iter().fold(0, add),
        false => bytes.iter().rev().fold(0, add),
    };
    let unused = 64_usize.saturating_sub(bytes.len() * 8);
    match is_signed && !bytes.is_empty() {
        true => {
            (number << unused).cast_signed().wrapping_shr(u32::try_from(unused).unwrap_or(0)) as f64
        }
        false => number as f64,
    }
}

fn unpack(lua: &Lua, args: MultiValue) -> mlua::Result<MultiValue> {
    let args = Arguments::new(lua, args)?;
    let text = args.text(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(lua, &args, &text);
    let data = args.text(2)?;
    let data = &*data.as_bytes();
    let begin = args.integer_or(3, 1)?;
    if begin == 0 {
        return Err(args.error(3, "offset must be 1 or greater"));
    }
    let too_short = || args.error(2, "data string too short");
    let mut offset = usize::try_from(begin - 1).ok().ok_or_else(too_short)?;
    let mut found = Vec::new();
    while let Some(Part { option, mut len, padding_len }) = format.next(offset)? {
        offset += padding_len;
        let rest = data.get(offset..).ok_or_else(too_short)?;
        let mut bytes = rest.get(..len).ok_or_else(too_short)?;
        if found.len() + 2 > STACK_LEN_MAX {
            return Err(error_at_caller(lua, "stack overflow (too many results)"));
        }
        match option {
            b'x' => {}
            b'f' => {
                let bytes = bytes.try_into().ok().ok_or_else(too_short)?;
                found.push(Value::Number(f32::from_le_bytes(format.ordered(bytes)).into()));
            }
            b'd' => {
                let bytes = bytes.try_into().ok().ok_or_else(too_short)?;
                found.push(Value::Number(f64::from_le_bytes(format.ordered(bytes))));
            }
            b'c' => {
                if len == 0 {
                    let before = found.pop().map(|value| lua.coerce_number(value)).transpose()?;
                    let Some(before) = before.flatten() else {
                        return Err(error_at_caller(lua, "format 'c0' needs a previous size"));
                    };
                    len = usize::try_from(whole(before)).unwrap_or(usize::MAX);
                    bytes = rest.get(..len).ok_or_else(too_short)?;
                }
                found.push(Value::String(lua.create_string(bytes)?));
            }
            b's' => {
                let Some(end) = memchr::memchr(0, rest) else {
                    return Err(error_at_caller(lua, "unfinished string in data"));
                };
                len = end + 1;
                found.push(Value::String(lua.create_string(rest.get(..end).unwrap_or_default())?));
            }
            _ => {
                let is_signed = option.is_ascii_lowercase();
                let number = read_whole(bytes, format.is_big_endian, is_signed);
                found.push(Value::Number(number));
            }
        }
        offset += len;
    }
    found.push(Value::Integer(i64::try_from(offset + 1).unwrap_or(i64::MAX)));
    Ok(MultiValue::from_vec(found))
}

fn size(lua: &Lua, args: MultiValue) -> mlua::Result<usize> {
    let args = Arguments::new(lua, args)?;
    let text = args.text(1)?;
    let text = text.as_bytes();
    let mut format = Format::new(lua, &args, &text);
    let mut position = 0;
    while let Some(Part { option, len, padding_len }) = format.next(position)? {
        match (option, len) {
            (b's', _) => return Err(args.error(1, "option 's' has no fixed size")),
            (b'c', 0) => return Err(args.error(1, "option 'c0' has no fixed size")),
            _ => position += padding_len + len,
        }
    }
    Ok(position)
}

/// Returns the library.
pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.set("pack", lua.create_function(pack)?)?;
    library.set("unpack", lua.create_function(unpack)?)?;
    library.set("size", lua.create_function(size)?)?;
    Ok(library)
}
