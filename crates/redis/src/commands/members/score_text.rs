//! Parses the scores in arguments, and formats the scores in replies.

use core::fmt::NumBuffer;

use resp::{Writer, parse_integer};

use crate::base::digits;
use crate::base::failure::Outcome;
use crate::commands::numbers::{NOT_A_FLOAT, parse_float};

/// Whole numbers below this are exact as floats, and are written with all their digits.
const EXACT_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// Parses a score. Rejects a number that overflows or underflows a float.
pub(crate) fn parse(text: &[u8]) -> Outcome<f64> {
    // Fast path for integers, since most scores are ids or times. The cast rounds as the float
    // parser does.
    if let Some(whole) = parse_integer(text) {
        return Ok(whole as f64);
    }
    let score = parse_float(text)?;
    let mut digits = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    let is_too_small = score == 0.0 && digits.any(|digit| (b'1'..=b'9').contains(digit));
    if is_too_small { Err(NOT_A_FLOAT.into()) } else { Ok(score) }
}

/// Writes a score.
pub(crate) fn write(score: f64, out: &mut Writer<'_>) {
    #[allow(clippy::cast_possible_truncation, reason = "it is checked")]
    let whole = score as i64;
    if whole as f64 == score && (1..EXACT_MAX).contains(&whole.unsigned_abs()) {
        return out.double(whole.format_into(&mut NumBuffer::new()));
    }
    out.double(&digits::shortest(score));
}
