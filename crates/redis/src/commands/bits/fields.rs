//! Commands that read and write *fields*: numbers of 1 to 64 bits, anywhere in a value.

use std::ops::Range;

use resp::{Writer, parse_integer};

use super::is_set;
use crate::call::{Call, Failure, Outcome};
use crate::commands::strings::{TOO_LONG, parts};
use crate::execution::change::{Change, Current};
use crate::flag::Flag;

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";
const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";

/// A field.
struct Field {
    bits: Range<usize>,
    is_signed: bool,
}

/// What becomes of a number that does not fit into its field.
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

/// Reads an offset, which counts units of so many bits. Redis has 2^32 bits at most.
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

    /// Returns the positions of the bytes that it touches.
    fn bytes(&self) -> Range<usize> {
        self.bits.start / 8..self.bits.end.div_ceil(8)
    }

    /// Returns what it holds if it is given a number.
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

/// A value, and a copy of those of its bytes that may change.
struct Draft<'v> {
    current: Option<Current<'v>>,
    offset: usize,
    bytes: Vec<u8>,
}

impl<'v> Draft<'v> {
    fn new(call: &Call<'_>, current: Option<Current<'v>>, range: Range<usize>) -> Outcome<Self> {
        if range.end > call.cx.value_len_max {
            return Err(TOO_LONG.into());
        }
        let old = parts(current).0.get(range.start..).unwrap_or_default();
        let mut bytes = old.get(..range.len()).unwrap_or(old).to_vec();
        bytes.resize(range.len(), 0);
        Ok(Self { current, offset: range.start, bytes })
    }

    fn get(&self, field: &Field) -> i128 {
        let is_set = |bit: usize| match bit.checked_sub(self.offset * 8) {
            Some(own) if own / 8 < self.bytes.len() => is_set(&self.bytes, own),
            _ => is_set(parts(self.current).0, bit),
        };
        let number =
            field.bits.clone().fold(0, |number, bit| number << 1 | i128::from(is_set(bit)));
        field.fit(number, Overflow::Wrap).unwrap_or(number)
    }

    fn set(&mut self, field: &Field, number: i128) {
        for (shift, bit) in field.bits.clone().rev().enumerate() {
            if let Some(byte) = self.bytes.get_mut(bit / 8 - self.offset) {
                let mask = 0x80 >> (bit % 8);
                *byte = if number >> shift & 1 == 1 { *byte | mask } else { *byte & !mask };
            }
        }
    }

    fn into_change(self) -> Change {
        let Self { current, offset, bytes } = self;
        let is_same = parts(current).0.get(offset..).is_some_and(|old| old.starts_with(&bytes));
        if is_same { Change::Same } else { Change::patch(current, offset, &bytes) }
    }
}

pub(super) fn getbit(
    call: &Call<'_>,
    current: Option<Current<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    out.integer(is_set(parts(current).0, parse_offset(call.arg(2), 1)?).into());
    Ok(Change::Same)
}

pub(super) fn setbit(
    call: &Call<'_>,
    current: Option<Current<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let bit = parse_offset(call.arg(2), 1)?;
    if !matches!(call.arg(3), b"0" | b"1") {
        return Err("ERR bit is not an integer or out of range".into());
    }
    let field = Field { bits: bit..bit + 1, is_signed: false };
    let mut draft = Draft::new(call, current, field.bytes())?;
    draft.set(&field, call.is(3, "1").into());
    getbit(call, current, out).map(|_| draft.into_change())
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

pub(super) fn bitfield(
    call: &Call<'_>,
    current: Option<Current<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let steps = parse_steps(call)?;
    if call.command.is(Flag::ReadOnly) && !written(&steps).is_empty() {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    let mut draft = Draft::new(call, current, written(&steps))?;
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
    Ok(draft.into_change())
}
