//! Parses times to live as people type them: `--ttl 60`, `--ttl 1.5h`.

use std::time::Duration;

use process::units::{Bare, DurationError, YEAR, parse_duration_within};

/// The option's name.
const OPTION: &[u8] = b"--ttl";

/// The longest time to live. A longer one is a mistake.
const TTL_MAX: Duration = YEAR.saturating_mul(100);

/// Parses a time to live. A number without a unit means seconds.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, Duration::from_millis(1)..=TTL_MAX)
}

/// Splits `--ttl` off the start of a typed text. Returns the option's value, and the text after the
/// following space, if any.
pub fn split_first(text: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let [b' ' | b'=', rest @ ..] = text.strip_prefix(OPTION)? else { return None };
    let mut parts = rest.splitn(2, |byte| *byte == b' ');
    Some((parts.next()?, parts.next()))
}

/// Splits `--ttl` off either end of a typed text. Returns the option's value, and the remaining
/// text.
pub fn split(text: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    split_first(text).or_else(|| {
        let text = text.trim_ascii_end();
        let spaces = text.iter().enumerate().rev().filter(|(_, byte)| **byte == b' ');
        spaces.take(2).find_map(|(at, _)| {
            let (before, option) = text.split_at(at);
            Some((split_first(option.get(1..)?)?.0, Some(before)))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_a_unit_or_is_seconds() {
        for (text, ms) in
            [("60", 60_000), ("0.5", 500), ("1ms", 1), ("2m", 120_000), ("1.5h", 5_400_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "0", "-1", "0.1ms", "inf", "NaN", "1x", "100y1ms"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
