//! Times to live as people type them: `--ttl 60`, `--ttl 1.5h`.

use std::time::Duration;

/// The option.
const OPTION: &[u8] = b"--ttl";

/// The longest time to live in seconds, a hundred years. A longer one is a mistake.
const SECONDS_MAX: f64 = 100.0 * 366.0 * 24.0 * 3600.0;

/// Parses a number of seconds, or one with a unit.
pub fn parse(text: &str) -> Result<Duration, String> {
    let units = [("ms", 0.001), ("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86_400.0), ("", 1.0)];
    let seconds = units
        .into_iter()
        .find_map(|(unit, seconds)| Some(text.strip_suffix(unit)?.parse::<f64>().ok()? * seconds));
    let seconds = seconds.filter(|seconds| (0.001..=SECONDS_MAX).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| {
        "expected seconds, or a time such as 500ms, 10m, 2h or 7d; from 1 ms to 100 years"
            .to_owned()
    })
}

/// Splits the option from the beginning of a typed text. Returns its value, and the text behind a space after it.
pub fn split_first(text: &[u8]) -> Option<(&[u8], Option<&[u8]>)> {
    let [b' ' | b'=', rest @ ..] = text.strip_prefix(OPTION)? else { return None };
    let mut parts = rest.splitn(2, |byte| *byte == b' ');
    Some((parts.next()?, parts.next()))
}

/// Splits the option from either end of a typed text. Returns its value, and the other text.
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
        for text in ["", "0", "-1", "0.1ms", "inf", "NaN", "1w", "40000d"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
