//! Formats numbers as Redis does: counts, scores, and the floats that scripts pass to commands.

/// The largest whole number that is written without an exponent.
const WHOLE_MAX: f64 = (1_u64 << 62) as f64;

/// The number of digits in `WHOLE_MAX`.
const WHOLE_DIGIT_COUNT: usize = 19;

/// Formats a float with the fewest digits that identify it uniquely. Uses an exponent where Redis
/// 7.4 does.
pub(crate) fn shortest(number: f64) -> String {
    if !number.is_finite() || number.fract() == 0.0 && number.abs() <= WHOLE_MAX {
        return format_digits(number, WHOLE_DIGIT_COUNT);
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: isize = exponent.parse().unwrap_or_default();
    let digit_count = digits.bytes().filter(u8::is_ascii_digit).count().cast_signed();
    let zero_count = exponent + 1 - digit_count;
    // Use plain notation if it needs few zeros. A negative `zero_count` counts decimal places.
    let is_plain = (-6..=7).contains(&zero_count) || zero_count < 0 && exponent.abs() < 4;
    if is_plain { number.to_string() } else { format!("{digits}e{exponent:+}") }
}

/// Formats a number with at most `digit_count` digits, as C does with `%.14g`.
pub(crate) fn format_digits(number: f64, digit_count: usize) -> String {
    let digit_count = i32::try_from(digit_count).unwrap_or(i32::MAX);
    #[allow(clippy::cast_possible_truncation, reason = "it is checked")]
    let whole = number as i64;
    if whole as f64 == number && number.abs() < 10_f64.powi(digit_count) {
        return if whole == 0 && number.is_sign_negative() {
            "-0".into()
        } else {
            whole.to_string()
        };
    }
    let place_count = usize::try_from(digit_count - 1).unwrap_or_default();
    let scientific = format!("{number:.place_count$e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let trimmed = |text: &str| match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    };
    if !(-4..digit_count).contains(&exponent) {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", trimmed(digits), exponent.abs());
    }
    let places = usize::try_from(digit_count - 1 - exponent).unwrap_or_default();
    trimmed(&format!("{number:.places$}"))
}

/// Converts a length or a count to the integer type of a reply.
pub(crate) fn count(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
