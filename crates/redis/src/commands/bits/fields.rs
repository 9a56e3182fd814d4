//! Commands that read and write *fields*: numbers of 1 to 64 bits, anywhere in a value.

use std::collections::BTreeMap;
use std::ops::Range;

use collections::string::{Parts, Patch};
use resp::{Writer, parse_integer};

use super::is_set;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::commands::strings::check_new_len;

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";
const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

/// The position and signedness of a field.
struct Field {
    bits: Range<usize>,
    is_signed: bool,
}

/// How to handle a number that does not fit into its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Get,
    Set(i64),
    Add(i64),
}

type Step = (Field, Operation, Overflow);

/// Parses an offset in units of `unit` bits. Redis allows at most 2^32 bits.
fn parse_offset(text: &[u8], unit: usize) -> Outcome<usize> {
    let offset = parse_integer(text).and_then(|it| usize::try_from(it).ok()?.checked_mul(unit));
    offset.filter(|offset| u32::try_from(*offset).is_ok()).ok_or(BAD_OFFSET.into())
}

impl Field {
    fn parse(kind: &[u8], offset: &[u8]) -> Outcome<Self> {
        let (letter, digits) = kind.split_first().ok_or(Failure::from(BAD_TYPE))?;
        let width = match (letter, parse_integer(digits).and_then(|it| it.try_into().ok())) {
            (b'i', Some(width @ 1..=64)) | (b'u', Some(width @ 1..=63)) => width,
            _ => return Err(BAD_TYPE.into()),
        };
        let start = match offset {
            [b'#', index @ ..] => parse_offset(index, width)?,
            _ => parse_offset(offset, 1)?,
        };
        Ok(Self { bits: start..start + width, is_signed: *letter == b'i' })
    }

    /// Returns the positions of the bytes that the field touches.
    fn bytes(&self) -> Range<usize> {
        self.bits.start / 8..self.bits.end.div_ceil(8)
    }

    /// Returns the positions of the field's bits, relative to its first byte.
    fn own_bits(&self) -> Range<usize> {
        let start = self.bits.start % 8;
        start..start + self.bits.len()
    }

    /// Returns the value that the field stores for `number`; `None` if it overflows under
    /// `Overflow::Fail`.
    fn fit(&self, number: i128, overflow: Overflow) -> Option<i128> {
        let count = 1 << self.bits.len();
        let min = if self.is_signed { -count / 2 } else { 0 };
        match overflow {
            Overflow::Wrap => Some((number - min).rem_euclid(count) + min),
            Overflow::Saturate => Some(number.clamp(min, min + count - 1)),
            Overflow::Fail => (min..min + count).contains(&number).then_some(number),
        }
    }
}

/// A string with an overlay of the bytes written so far.
struct Draft<'s> {
    string: &'s dyn Parts,
    written: BTreeMap<usize, u8>,
}

impl<'s> Draft<'s> {
    /// Returns the draft of a string that grows to `len_min` bytes if it is shorter.
    fn new(call: &Call<'_>, string: &'s dyn Parts, len_min: usize) -> Outcome<Self> {
        check_len(call, len_min)?;
        let mut written = BTreeMap::new();
        if len_min > string.len() {
            written.insert(len_min - 1, 0);
        }
        Ok(Self { string, written })
    }

    /// Returns the bytes that a field touches.
    fn bytes_of(&self, field: &Field) -> Vec<u8> {
        let stored = self.string.read(field.bytes());
        let byte = |(index, offset)| *self.written.get(&offset).or(stored.get(index)).unwrap_or(&0);
        field.bytes().enumerate().map(byte).collect()
    }

    fn get(&self, field: &Field) -> i128 {
        let bytes = self.bytes_of(field);
        let number =
            field.own_bits().fold(0, |number, bit| number << 1 | i128::from(is_set(&bytes, bit)));
        field.fit(number, Overflow::Wrap).unwrap_or(number)
    }

    fn set(&mut self, field: &Field, number: i128) {
        let mut bytes = self.bytes_of(field);
        for (shift, bit) in field.own_bits().rev().enumerate() {
            if let Some(byte) = bytes.get_mut(bit / 8) {
                let mask = 0x80 >> (bit % 8);
                *byte = if number >> shift & 1 == 1 { *byte | mask } else { *byte & !mask };
            }
        }
        self.written.extend(field.bytes().zip(bytes));
    }

    /// Returns the runs of written bytes that differ from the string's.
    fn into_patches(self) -> Vec<Patch<'static>> {
        let mut patches: Vec<Patch<'_>> = Vec::new();
        for (offset, byte) in self.written {
            match patches.last_mut() {
                Some(last) if last.end() == offset => last.bytes.to_mut().push(byte),
                _ => patches.push(Patch { offset, bytes: vec![byte].into() }),
            }
        }
        patches.retain(|patch| self.string.read(patch.offset..patch.end()) != patch.bytes);
        patches
    }
}

fn check_len(call: &Call<'_>, len: usize) -> Outcome<()> {
    check_new_len(call, len)
}

pub(super) fn getbit<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let bit = parse_offset(call.arg(2), 1)?;
    out.integer(is_set(&string.read(bit / 8..bit / 8 + 1), bit % 8).into());
    Ok(Vec::new())
}

pub(super) fn setbit<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let bit = parse_offset(call.arg(2), 1)?;
    if !matches!(call.arg(3), b"0" | b"1") {
        return Err("ERR bit is not an integer or out of range".into());
    }
    let offset = bit / 8;
    check_len(call, offset + 1)?;
    let stored = string.read(offset..offset + 1).first().copied();
    let old = stored.unwrap_or(0);
    let mask = 0x80 >> (bit % 8);
    let new = if call.is(3, "1") { old | mask } else { old & !mask };
    out.integer((old & mask != 0).into());
    if stored == Some(new) {
        return Ok(Vec::new());
    }
    Ok(vec![Patch { offset, bytes: vec![new].into() }])
}

pub(super) fn setbit_len(call: &Call<'_>) -> usize {
    parse_offset(call.arg(2), 1).unwrap_or(0) / 8
}

fn parse_steps(call: &Call<'_>) -> Outcome<Vec<Step>> {
    let (mut steps, mut overflow, mut index) = (Vec::new(), Overflow::Wrap, 2);
    while index < call.args.len() {
        let is = |word, count| call.is(index, word) && index + count < call.args.len();
        let field = || Field::parse(call.arg(index + 1), call.arg(index + 2));
        index += if is("get", 2) {
            steps.push((field()?, Operation::Get, overflow));
            3
        } else if is("set", 3) || is("incrby", 3) {
            let operation = if is("set", 3) { Operation::Set } else { Operation::Add };
            steps.push((field()?, operation(call.integer(index + 3)?), overflow));
            4
        } else if is("overflow", 1) {
            let all =
                [("wrap", Overflow::Wrap), ("sat", Overflow::Saturate), ("fail", Overflow::Fail)];
            let found = all.into_iter().find(|(name, _)| call.is(index + 1, name));
            overflow = found.ok_or(Failure::from("ERR Invalid OVERFLOW type specified"))?.1;
            2
        } else {
            return Err(Failure::SYNTAX);
        };
    }
    Ok(steps)
}

/// Returns the positions of the bytes from the first to the last that may change.
fn written(steps: &[Step]) -> Range<usize> {
    let all = steps.iter().filter(|step| step.1 != Operation::Get).map(|step| step.0.bytes());
    all.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or(0..0)
}

pub(super) fn bitfield_len(call: &Call<'_>) -> usize {
    parse_steps(call).map_or(0, |steps| written(&steps).end)
}

pub(super) fn bitfield<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let steps = parse_steps(call)?;
    if call.command.is(Flag::ReadOnly) && !written(&steps).is_empty() {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    let mut draft = Draft::new(call, string, written(&steps).end)?;
    out.array(steps.len());
    for (field, operation, overflow) in steps {
        let old = draft.get(&field);
        let mut store = |number| field.fit(number, overflow).inspect(|new| draft.set(&field, *new));
        let reply = match operation {
            Operation::Get => Some(old),
            Operation::Set(number) if field.is_signed => store(number.into()).and(Some(old)),
            Operation::Set(number) => store(number.cast_unsigned().into()).and(Some(old)),
            Operation::Add(number) => store(old + i128::from(number)),
        };
        match reply.and_then(|number| number.try_into().ok()) {
            Some(number) => out.integer(number),
            None => out.null(),
        }
    }
    Ok(draft.into_patches())
}
