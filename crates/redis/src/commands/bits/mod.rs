//! Commands for the bits of a string. Bit 0 is the most significant bit of the first byte.
//!
//! `fields` implements the commands that read and write bit fields.
//!
//! **Owns** no state.
//!
//! **May call** the helpers of `commands/`.

mod fields;

use std::borrow::Cow;
use std::ops::Range;

use collections::Keys as _;
use collections::string::{Parts, Patch};
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Edits, Fast, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::{Keys, One};
use crate::command::{Command, command};
use crate::run_state::keyspace::Keyspace;
use crate::run_state::strings::on_record;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("bitcount", -2, &[ReadOnly], (1, 1, 1), One(on_record), Group::Bitmap.since("2.6.0"), "Counts the bits that are set").on_parts(bitcount),
    command("bitfield", -2, &[Write, DenyOom], (1, 1, 1), One(on_record), Group::Bitmap.since("3.2.0"), "Reads and changes numbers within a value").on_parts(fields::bitfield).grows_to(fields::bitfield_len).events(|it| it.replaced("setbit")).with(Edits),
    command("bitfield_ro", -2, &[ReadOnly, Fast], (1, 1, 1), One(on_record), Group::Bitmap.since("6.0.0"), "Reads numbers within a value").on_parts(fields::bitfield),
    command("bitop", -4, &[Write, DenyOom], (2, -1, 1), Keys(bitop), Group::Bitmap.since("2.6.0"), "Combines values bit by bit, and stores the result").key_use(super::members::algebra::store_use).events(|it| it.replaced("set")),
    command("bitpos", -3, &[ReadOnly], (1, 1, 1), One(on_record), Group::Bitmap.since("2.8.7"), "Finds the first bit that is set or clear").on_parts(bitpos),
    command("getbit", 3, &[ReadOnly, Fast], (1, 1, 1), One(on_record), Group::Bitmap.since("2.2.0"), "Returns a bit").on_parts(fields::getbit),
    command("setbit", 4, &[Write, DenyOom], (1, 1, 1), One(on_record), Group::Bitmap.since("2.2.0"), "Sets or clears a bit").on_parts(fields::setbit).grows_to(fields::setbit_len).with(Edits),
];

/// Returns the number of bits in the unit that argument `index` names. The default unit is a byte.
fn unit(call: &Call<'_>, index: usize) -> Outcome<usize> {
    match call.args.get(index) {
        Some(_) if call.is(index, "bit") => Ok(1),
        Some(_) if !call.is(index, "byte") => Err(Failure::SYNTAX),
        _ => Ok(8),
    }
}

/// Returns the range of bits from unit `start` to unit `end`. Negative indexes count from the
/// value's end.
fn bits_in(len: usize, (start, end): (i64, i64), unit: usize) -> Range<usize> {
    let unit_count = len * 8 / unit;
    let index = |at: i64| usize::try_from(if at < 0 { at + count(unit_count) } else { at });
    let [start, end] = [start, end].map(|at| index(at).unwrap_or(0));
    start.min(unit_count) * unit..(end + 1).min(unit_count) * unit
}

/// Returns the bytes that contain `bits`, and the positions of the bits within those bytes.
fn read_bits<'s>(string: &'s dyn Parts, bits: &Range<usize>) -> (Cow<'s, [u8]>, Range<usize>) {
    let start = bits.start % 8;
    (string.read(bits.start / 8..bits.end.div_ceil(8)), start..start + bits.len())
}

/// Splits bits into those before the first whole byte, the whole bytes, and the bits after them.
fn split(value: &[u8], bits: Range<usize>) -> (Range<usize>, &[u8], Range<usize>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let end = (bits.end / 8 * 8).max(start);
    (bits.start..start, value.get(start / 8..end / 8).unwrap_or_default(), end..bits.end)
}

/// Returns whether a bit is set. Bits past the value's end count as clear.
fn is_set(value: &[u8], bit: usize) -> bool {
    value.get(bit / 8).is_some_and(|byte| byte & 0x80 >> (bit % 8) != 0)
}

/// Counts the bits that are set, a word at a time.
fn count_ones(bytes: &[u8]) -> i64 {
    let (words, rest) = bytes.as_chunks();
    let in_words = words.iter().map(|word| i64::from(u64::from_ne_bytes(*word).count_ones()));
    in_words.sum::<i64>() + rest.iter().map(|byte| i64::from(byte.count_ones())).sum::<i64>()
}

fn bitcount<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let bits = match call.args.len() {
        _ if !string.exists() => 0..0,
        2 => 0..string.len() * 8,
        4 | 5 => match (call.integer(2)?, call.integer(3)?) {
            (start @ ..0, end) if start > end => 0..0,
            ends => bits_in(string.len(), ends, unit(call, 4)?),
        },
        _ => return Err(Failure::SYNTAX),
    };
    let (part, bits) = read_bits(string, &bits);
    let (before, bytes, after) = split(&part, bits);
    out.integer(
        count_ones(bytes) + count(before.chain(after).filter(|bit| is_set(&part, *bit)).count()),
    );
    Ok(Vec::new())
}

fn bitpos<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let wanted = match call.integer(2)? {
        bit @ (0 | 1) => bit == 1,
        _ => return Err("ERR The bit argument must be 1 or 0.".into()),
    };
    if !string.exists() {
        out.integer(-i64::from(wanted));
        return Ok(Vec::new());
    }
    if call.args.len() > 6 {
        return Err(Failure::SYNTAX);
    }
    let given = |index| call.args.get(index).map(|_| call.integer(index)).transpose();
    let (start, unit, end) = (given(3)?, unit(call, 5)?, given(4)?);
    let bits = bits_in(string.len(), (start.unwrap_or(0), end.unwrap_or(-1)), unit);
    let (part, own_bits) = read_bits(string, &bits);
    let found = find_bit(&part, own_bits, wanted).map(|bit| bits.start / 8 * 8 + bit);
    // If the call gives no end, the value is treated as padded with zeros.
    let beyond = (!wanted && end.is_none() && !bits.is_empty()).then_some(bits.end);
    out.integer(found.or(beyond).map_or(-1, count));
    Ok(Vec::new())
}

/// Returns the position of the first bit in `bits` that equals `wanted`.
fn find_bit(value: &[u8], bits: Range<usize>, wanted: bool) -> Option<usize> {
    // Clamp the range to `value`, which is empty if the string could not be read.
    let bits = bits.start..bits.end.min(value.len() * 8);
    let (before, bytes, _) = split(value, bits.clone());
    let unwanted = [if wanted { 0 } else { u8::MAX }; size_of::<u64>()];
    let skipped = bytes.as_chunks().0.iter().take_while(|word| **word == unwanted);
    let rest = before.end + skipped.count() * u64::BITS as usize..bits.end;
    before.chain(rest).find(|bit| is_set(value, *bit) == wanted)
}

fn bitop(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (and, or, xor) = (call.is(1, "and"), call.is(1, "or"), call.is(1, "xor"));
    let not = call.is(1, "not");
    if !(and || or || xor || not) {
        return Err(Failure::SYNTAX);
    }
    if not && call.args.len() > 4 {
        return Err("ERR BITOP NOT must be called with a single source key.".into());
    }
    let mut result = Vec::new();
    for (index, key) in call.args_from(3).iter().enumerate() {
        super::strings::look_at_string(call, keyspace, key, |value| {
            if index == 0 && !not {
                return result.extend_from_slice(value);
            }
            result.resize(result.len().max(value.len()), 0);
            let (common, rest) = result.split_at_mut(value.len());
            let pairs = common.iter_mut().zip(value);
            match () {
                () if not => pairs.for_each(|(to, from)| *to = !from),
                () if xor => pairs.for_each(|(to, from)| *to ^= from),
                () if or => pairs.for_each(|(to, from)| *to |= from),
                () => {
                    pairs.for_each(|(to, from)| *to &= from);
                    rest.fill(0);
                }
            }
        })?;
    }
    if record_names::is_head(&result) {
        return Err(Failure::RESERVED_VALUE);
    }
    out.integer(count(result.len()));
    let target = call.cx.name(call.arg(2));
    match result.is_empty() {
        false => keyspace.put(&target, Some((result, None))),
        true if keyspace.has_value(&target, call.cx.now_ms)? => keyspace.put(&target, None),
        true => Ok(()),
    }
}
