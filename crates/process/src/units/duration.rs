//! Parses durations: a bare number, or numbers with units as `humantime` reads them.

use std::ops::RangeInclusive;
use std::time::Duration;

use humantime::format_duration;

/// The unit `y`: 365.25 days.
pub const YEAR: Duration = Duration::from_secs(31_557_600);

/// The longest duration of any flag. Its nanoseconds fit in 64 bits, and adding it overflows no
/// clock.
const DURATION_MAX: Duration = YEAR.saturating_mul(500);

/// The longest text with units that is accepted. The limit avoids a panic: `humantime` panics at a
/// sum of exactly 2⁶⁴ seconds, and such a sum needs a longer text.
const TEXT_LEN_MAX: usize = 24;

/// What a number without a unit means to a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bare {
    /// Milliseconds. The time must be a whole number of them, because peers compare it in that unit.
    Milliseconds,
    /// Seconds, which may have a fraction.
    Seconds,
    /// A bare number is refused: the flag needs a unit.
    Refused,
}

/// Why a text is not a time for its flag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The text is empty, negative, not a number, or has an unknown unit.
    #[error("expected {}, such as 500ms, 30s, 10m, 2h or 7d", match .0 {
        Bare::Milliseconds => "whole milliseconds, or a time with its unit",
        Bare::Seconds => "seconds, or a time with its unit",
        Bare::Refused => "a time with its unit",
    })]
    Malformed(Bare),
    /// The text has the unit `M`, which is a month to systemd and a minute to others.
    #[error("M could mean minutes or months; write m for minutes, or d for days")]
    Ambiguous,
    /// The time is longer than any flag takes, or too precise.
    #[error("the time is too long, or has too many digits")]
    Overflow,
    /// The time is outside the flag's range, which is given here.
    #[error("expected a time from {} to {}", format_duration(*.0.start()), format_duration(*.0.end()))]
    Outside(RangeInclusive<Duration>),
}

/// Parses a time of up to 500 years.
///
/// # Errors
/// The text is not a valid time, or the time is too long.
pub fn parse_duration(text: &str, bare: Bare) -> Result<Duration, DurationError> {
    let malformed = DurationError::Malformed(bare);
    let duration = match (text.parse::<f64>(), bare) {
        (Err(_), _) => parse_with_units(text, bare)?,
        (Ok(_), Bare::Refused) => return Err(malformed),
        (Ok(number), _) if !number.is_finite() || number < 0.0 => return Err(malformed),
        (Ok(number), Bare::Seconds) => from_seconds(number)?,
        (Ok(number), Bare::Milliseconds) => from_seconds(number)? / 1000,
    };
    if duration > DURATION_MAX {
        return Err(DurationError::Overflow);
    }
    if bare == Bare::Milliseconds && !duration.subsec_nanos().is_multiple_of(1_000_000) {
        return Err(malformed);
    }
    Ok(duration)
}

/// Parses a time that must lie in `range`.
///
/// # Errors
/// The text is not a valid time, or the time is outside the range.
pub fn parse_duration_within(
    text: &str,
    bare: Bare,
    range: RangeInclusive<Duration>,
) -> Result<Duration, DurationError> {
    let duration = parse_duration(text, bare)?;
    if range.contains(&duration) { Ok(duration) } else { Err(DurationError::Outside(range)) }
}

fn from_seconds(seconds: f64) -> Result<Duration, DurationError> {
    Duration::try_from_secs_f64(seconds).or(Err(DurationError::Overflow))
}

fn parse_with_units(text: &str, bare: Bare) -> Result<Duration, DurationError> {
    // Refuse `M`. If it were read as minutes, `--keep 6M` would delete the history of a user who
    // means months.
    if text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M") {
        return Err(DurationError::Ambiguous);
    }
    if text.len() > TEXT_LEN_MAX {
        return Err(DurationError::Overflow);
    }
    humantime::parse_duration(&text.to_ascii_lowercase()).map_err(|error| match error {
        humantime::DurationError::NumberOverflow => DurationError::Overflow,
        _ => DurationError::Malformed(bare),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Bare; 3] = [Bare::Milliseconds, Bare::Seconds, Bare::Refused];

    #[test]
    fn a_time_with_a_unit_means_the_same_to_every_flag() {
        for (texts, ms) in [
            (&["0s", "0ms"][..], 0),
            (&["500ms", "500MS", "0.5s"], 500),
            (&["2m", "2min", "2MIN", "120s", "120S", "2 minutes"], 120_000),
            (&["1.5h", "1.5H", "1h30m", "1h 30m", "90m"], 5_400_000),
            (&["1.5d", "1d12h", "12h1d"], 129_600_000),
            (&["7d", "7D", "1w", "00000000000000000000007d"], 604_800_000),
            (&["500y"], 500 * 31_557_600_000),
        ] {
            for (text, bare) in texts.iter().flat_map(|text| ALL.map(|bare| (text, bare))) {
                assert_eq!(parse_duration(text, bare), Ok(Duration::from_millis(ms)), "{text}");
            }
        }
    }

    #[test]
    fn a_bare_number_has_the_unit_of_its_flag() {
        for (text, bare, ms) in [
            ("0", Bare::Seconds, Some(0)),
            ("60", Bare::Seconds, Some(60_000)),
            ("0.3", Bare::Seconds, Some(300)),
            ("0.6000000000000001", Bare::Seconds, Some(600)),
            ("849", Bare::Milliseconds, Some(849)),
            ("604800001", Bare::Milliseconds, Some(604_800_001)),
            ("1.5", Bare::Milliseconds, None),
            ("1.5ms", Bare::Milliseconds, None),
            ("7", Bare::Refused, None),
            ("0", Bare::Refused, None),
        ] {
            let expected = ms.map(Duration::from_millis).ok_or(DurationError::Malformed(bare));
            assert_eq!(parse_duration(text, bare), expected, "{text}");
        }
    }

    #[test]
    fn an_invalid_time_is_refused_with_the_reason() {
        let malformed = [
            "", " ", "s", "soon", "-1", "-1s", "NaN", "NaNs", "inf", "5x", "1h30", "1,000ms", "2ä",
        ];
        let overflowing = [
            "1e30",
            "99999999999",
            "500y1ms",
            "99999999999999999999d",
            "000000000000000000000007d",
            "18446744073709551615s1000ms",
        ];
        for (texts, error) in [
            (&malformed[..], DurationError::Malformed(Bare::Seconds)),
            (&overflowing, DurationError::Overflow),
            (&["6M", "1M2d", "1H30M"], DurationError::Ambiguous),
        ] {
            for text in texts {
                assert_eq!(parse_duration(text, Bare::Seconds), Err(error.clone()), "{text}");
            }
        }
    }

    #[test]
    fn a_range_includes_both_ends_and_its_error_names_them() {
        let range = Duration::from_secs(1)..=Duration::from_secs(600);
        let parse = |text| parse_duration_within(text, Bare::Seconds, range.clone());
        assert!(parse("1").is_ok() && parse("10m").is_ok());
        for text in ["999ms", "600.001"] {
            assert_eq!(parse(text).unwrap_err().to_string(), "expected a time from 1s to 10m");
        }
    }
}
