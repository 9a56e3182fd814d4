//! Parses and formats numbers for command lines and tables.

use std::ops::RangeInclusive;
use std::time::Duration;

use indicatif::HumanCount;
use process::units::{Bare, DurationError, parse_duration, parse_size};

/// Parses a count: digits, optional `_` between them, and optionally `k`, `m`, `g` (thousands) or `ki`, `mi`, `gi` (1,024s).
///
/// # Errors
/// Says what is wrong with `text`.
pub(crate) fn count(text: &str) -> Result<u64, String> {
    let lower = text.to_ascii_lowercase().replace('_', "");
    let digits = lower.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor: u64 = match lower.get(digits.len()..) {
        Some("") => 1,
        Some("k") => 1_000,
        Some("m") => 1_000_000,
        Some("g") => 1_000_000_000,
        Some("ki" | "kib") => 1 << 10,
        Some("mi" | "mib") => 1 << 20,
        Some("gi" | "gib") => 1 << 30,
        _ => {
            return Err("expected a number, optionally followed by k, m, g, ki, mi or gi".into());
        }
    };
    let number: u64 = digits.parse().map_err(|error| format!("{error}"))?;
    number.checked_mul(factor).ok_or_else(|| "number too large".into())
}

/// Parses one size, or two with `-` between them.
///
/// # Errors
/// Says what is wrong with `text`.
pub(crate) fn range(text: &str) -> Result<RangeInclusive<usize>, String> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let size = |text| {
        let size = parse_size(text).map_err(|error| error.to_string())?;
        usize::try_from(size).map_err(|error| error.to_string())
    };
    let (from, to) = (size(from)?, size(to)?);
    if from > to {
        return Err(format!("the first of {from}-{to} is the larger"));
    }
    Ok(from..=to)
}

/// Parses a duration. A number without a unit means seconds.
///
/// # Errors
/// Says what is wrong with `text`.
pub(crate) fn duration(text: &str) -> Result<Duration, DurationError> {
    parse_duration(text, Bare::Seconds)
}

/// Returns `n` with commas between thousands.
pub(crate) fn grouped(n: u64) -> String {
    HumanCount(n).to_string()
}

/// Returns a rate as a whole number with commas.
pub(crate) fn rate(per_second: f64) -> String {
    grouped(format!("{per_second:.0}").parse().unwrap_or(0))
}

/// Formats a length with a unit: `100 B`, `100 KiB`, `1.5 MiB`.
pub(crate) fn size(len: usize) -> String {
    let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    match units.into_iter().find(|&(unit, _)| len >= unit) {
        Some((unit, name)) if len.is_multiple_of(unit) => format!("{} {name}", len / unit),
        Some((unit, name)) => format!("{:.1} {name}", len as f64 / unit as f64),
        None => format!("{len} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_take_units_and_underscores() {
        for (text, expected) in [
            ("0", 0),
            ("17", 17),
            ("1_000", 1000),
            ("3k", 3000),
            ("2M", 2_000_000),
            ("100ki", 102_400),
        ] {
            assert_eq!(count(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn an_invalid_count_is_refused() {
        for text in ["", "k", "-1", "1.5", "3x", "99999999999999999999", "99999999999g", "1 000"] {
            assert!(count(text).is_err(), "{text}");
        }
    }

    #[test]
    fn ranges_are_one_size_or_two_in_order() {
        assert_eq!(range("100"), Ok(100..=100));
        assert_eq!(range("64-1ki"), Ok(64..=1024));
        assert_eq!(range("1k-2KB"), Ok(1024..=2048));
        for text in ["", "-", "5-", "-5", "9-8", "1-2-3"] {
            assert!(range(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_duration_without_a_unit_is_in_seconds() {
        for (text, millis) in
            [("5", 5000), ("0.5", 500), ("500ms", 500), ("2s", 2000), ("2m", 120_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "s", "-1", "5x", "nan", "1e30"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_are_shown_with_commas_and_units() {
        assert_eq!([0, 999, 1000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(rate(136_123.7), "136,124");
        assert_eq!([100, 1024, 102_400, 1536].map(size), ["100 B", "1 KiB", "100 KiB", "1.5 KiB"]);
    }
}
