//! Scores in arguments and replies.

use resp::Writer;

use crate::base::digits;
use crate::base::failure::Outcome;
use crate::commands::numbers::{NOT_A_FLOAT, parse_float};

/// Parses a score. A number that is too large or too small for a float is none.
pub(crate) fn parse(text: &[u8]) -> Outcome<f64> {
    let score = parse_float(text)?;
    let mut digits = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    let is_too_small = score == 0.0 && digits.any(|digit| (b'1'..=b'9').contains(digit));
    if is_too_small { Err(NOT_A_FLOAT.into()) } else { Ok(score) }
}

/// Writes a score.
pub(crate) fn write(score: f64, out: &mut Writer<'_>) {
    out.double(&digits::shortest(score));
}
