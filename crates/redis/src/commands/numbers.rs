//! Commands for counters.

use collections::PresentValue;
use resp::{Writer, parse_integer, push_decimal};

use super::strings::parts;
use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Fast, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::One;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("decr", 2, &[Write, DenyOom, Fast], (1, 1, 1), One(decr), Group::String.since("1.0.0"), "Subtracts 1 from a number").events(|it| it.replaced("incrby")),
    command("decrby", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(decrby), Group::String.since("1.0.0"), "Subtracts from a number").events(|it| it.replaced("incrby")),
    command("incr", 2, &[Write, DenyOom, Fast], (1, 1, 1), One(incr), Group::String.since("1.0.0"), "Adds 1 to a number").events(|it| it.replaced("incrby")),
    command("incrby", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(incrby), Group::String.since("1.0.0"), "Adds to a number"),
    command("incrbyfloat", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(incrbyfloat), Group::String.since("2.6.0"), "Adds to a decimal number"),
];

pub(super) const NOT_A_FLOAT: &str = "ERR value is not a valid float";

/// Maximum length of a 64-bit integer in decimal, including its sign.
const DIGIT_COUNT_MAX: usize = 20;

/// Maximum length of a float's text, as in Redis. A longer value is refused without being parsed.
const FLOAT_LEN_MAX: usize = 5 * 1024 - 1;

/// The number of decimal places in a sum of floats.
const PLACE_COUNT: u32 = 17;

/// The number 1 in fixed-point form with [`PLACE_COUNT`] decimal places.
const ONE: i128 = 10_i128.pow(PLACE_COUNT);

fn incr(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    add(current, 1, out)
}

fn decr(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    add(current, -1, out)
}

fn incrby(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    add(current, call.integer(2)?, out)
}

fn decrby(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let amount = call.integer(2)?.checked_neg();
    add(current, amount.ok_or(Failure::from("ERR decrement would overflow"))?, out)
}

fn add(current: Option<PresentValue<'_>>, amount: i64, out: &mut Writer<'_>) -> Outcome<Change> {
    let old = current.map_or(Some(0), |current| parse_integer(current.value));
    let sum = add_integers(old.ok_or(Failure::NOT_AN_INTEGER)?, amount)?;
    out.integer(sum);
    let (_, expires_at_ms) = parts(current);
    Ok(Change::Value { value: decimal(sum), expires_at_ms })
}

pub(super) fn add_integers(left: i64, right: i64) -> Outcome<i64> {
    left.checked_add(right).ok_or("ERR increment or decrement would overflow".into())
}

fn decimal(number: i64) -> Vec<u8> {
    let mut text = Vec::with_capacity(DIGIT_COUNT_MAX);
    if number < 0 {
        text.push(b'-');
    }
    push_decimal(&mut text, number.unsigned_abs());
    text
}

fn incrbyfloat(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let (old, expires_at_ms) = parts(current);
    let old = if current.is_some() { old } else { b"0" };
    let text = add_floats(old, call.arg(2))?;
    out.bulk(&text);
    Ok(Change::Value { value: text.into_bytes(), expires_at_ms })
}

/// Adds two decimal numbers. Redis uses 80-bit floats, which show the sum of 0.1 and 0.2 as 0.3.
/// 64-bit floats do not, so numbers of ordinary size are added in fixed point.
pub(super) fn add_floats(left: &[u8], right: &[u8]) -> Outcome<String> {
    let (left_float, right_float) = (parse_float(left)?, parse_float(right)?);
    let exact = parse_decimal(left).zip(parse_decimal(right));
    if let Some(sum) = exact.and_then(|(left, right)| left.checked_add(right)) {
        let sign = if sum < 0 { "-" } else { "" };
        let (whole, part) =
            (sum.unsigned_abs() / ONE.unsigned_abs(), sum.unsigned_abs() % ONE.unsigned_abs());
        return Ok(shortened(format!("{sign}{whole}.{part:017}")));
    }
    let sum = left_float + right_float;
    match sum.is_finite() {
        true => Ok(shortened(format!("{sum:.17}"))),
        false => Err("ERR increment would produce NaN or Infinity".into()),
    }
}

fn shortened(text: String) -> String {
    let text = text.trim_end_matches('0').trim_end_matches('.');
    if text == "-0" { "0".into() } else { text.to_owned() }
}

/// Parses a float as C's `strtold` does, but rejects surrounding spaces and `nan`.
pub(super) fn parse_float(text: &[u8]) -> Outcome<f64> {
    if text.len() > FLOAT_LEN_MAX {
        return Err(NOT_A_FLOAT.into());
    }
    let text = std::str::from_utf8(text).or(Err(NOT_A_FLOAT))?;
    let unsigned = text.trim_start_matches(['+', '-']);
    let value = match unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        Some(digits) if text.len() <= unsigned.len() + 1 => {
            let value = u64::from_str_radix(digits, 16).or(Err(NOT_A_FLOAT))? as f64;
            if text.starts_with('-') { -value } else { value }
        }
        _ => text.parse().or(Err(NOT_A_FLOAT))?,
    };
    // Reject digits that overflow a float. Only a spelled-out infinity is valid.
    let is_out_of_range = value.is_infinite() && text.bytes().any(|byte| byte.is_ascii_digit());
    if value.is_nan() || is_out_of_range { Err(NOT_A_FLOAT.into()) } else { Ok(value) }
}

/// Parses a decimal number, rounded to [`PLACE_COUNT`] places; `None` if it has too many digits, or an exponent.
fn parse_decimal(text: &[u8]) -> Option<i128> {
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (whole, part) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let is_digits = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
    if whole.len() + part.len() == 0 || !is_digits(whole) || !is_digits(part) {
        return None;
    }
    let (kept, cut) = part.split_at_checked(PLACE_COUNT as usize).unwrap_or((part, ""));
    let number: i128 = format!("{whole}{kept:0<17}").parse().ok()?;
    let number = number + i128::from(cut.as_bytes().first().is_some_and(|digit| *digit >= b'5'));
    Some(if text.starts_with('-') { -number } else { number })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_are_added_without_binary_rounding_errors() {
        for (left, right, sum) in [
            ("0.1", "0.2", "0.3"),
            ("10.50", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("3", "-5", "-2"),
            ("1.5", "-1.5", "0"),
            ("-0.1", "0", "-0.1"),
            ("1e300", "0", &format!("{:.0}", 1e300)),
            ("0x10", "1", "17"),
        ] {
            assert_eq!(add_floats(left.as_bytes(), right.as_bytes()), Ok(sum.to_owned()));
        }
        for text in ["", " 1", "1 ", "nan", "abc", "1.2.3", "--1"] {
            assert_eq!(add_floats(text.as_bytes(), b"1"), Err(NOT_A_FLOAT.into()), "{text:?}");
        }
        assert!(add_floats(b"inf", b"1").is_err());
        assert_eq!(add_floats(&[b'0'; FLOAT_LEN_MAX], b"1"), Ok("1".to_owned()));
        assert_eq!(add_floats(&[b'0'; FLOAT_LEN_MAX + 1], b"1"), Err(NOT_A_FLOAT.into()));
    }
}
