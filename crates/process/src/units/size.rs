//! Sizes in bytes. `k`, `kb` and `KiB` are all 1,024, as for Docker's `--memory`.

use std::ops::RangeInclusive;

/// Why a text is not a size for its flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SizeError {
    /// The text is empty, negative, not a number, or has an unknown unit.
    #[error("expected a whole number of bytes, or a size such as 64KiB, 16MiB or 1.5GiB")]
    Malformed,
    /// The size is below this minimum.
    #[error("expected at least {0} bytes")]
    TooSmall(u64),
    /// The size is above this maximum.
    #[error("expected at most {0} bytes")]
    TooLarge(u64),
}

/// Parses a size, and returns its bytes.
///
/// # Errors
/// The text is not a valid size, or the size needs more than 64 bits.
pub fn parse_size(text: &str) -> Result<u64, SizeError> {
    parse_size_within(text, 0..=u64::MAX)
}

/// Parses a size that must lie in `range`.
///
/// # Errors
/// The text is not a valid size, or the size is outside the range.
pub fn parse_size_within(text: &str, range: RangeInclusive<u64>) -> Result<u64, SizeError> {
    // Refuse a fraction of a byte, because it means that the unit was forgotten. Rounded to 0, it
    // would turn a limit off.
    if text.trim_end_matches(['b', 'B', ' ']).parse::<f64>().is_ok_and(|bytes| bytes.fract() > 0.0)
    {
        return Err(SizeError::Malformed);
    }
    match parse_size::Config::new().with_binary().parse_size(text) {
        Ok(size) if size < *range.start() => Err(SizeError::TooSmall(*range.start())),
        Ok(size) if size <= *range.end() => Ok(size),
        Ok(_) | Err(parse_size::Error::PosOverflow) => Err(SizeError::TooLarge(*range.end())),
        Err(_) => Err(SizeError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_unit_is_a_power_of_1024() {
        for (texts, size) in [
            (&["0", "0k"][..], 0),
            (&["4096", "4096b", "4096B", "4_096", "4k", "4KB", "4ki", "4KiB"], 4096),
            (&["16m", "16M", "16mb", "16Mi", "16MiB", "16 MiB"], 16 << 20),
            (&["2g", "2G", "2gb", "2GB", "2Gi", "2GiB", "2gib"], 2 << 30),
            (&["1.5g", "1536MiB"], 3 << 29),
            (&["1t", "1TB", "1TiB"], 1 << 40),
            (&["18446744073709551615"], u64::MAX),
        ] {
            texts.iter().for_each(|text| assert_eq!(parse_size(text), Ok(size), "{text}"));
        }
    }

    #[test]
    fn an_invalid_size_is_refused_with_the_reason() {
        let malformed = [
            "", " ", "k", "GiB", "lots", "-1", "-1g", "NaN", "inf", "0.4", "1.5b", "3x", "2gg",
            "1,000", "1g2m", "2ä",
        ];
        for text in malformed {
            assert_eq!(parse_size(text), Err(SizeError::Malformed), "{text}");
        }
        for text in ["18446744073709551616", "99999999999g", "16777216TiB"] {
            assert_eq!(parse_size(text), Err(SizeError::TooLarge(u64::MAX)), "{text}");
        }
    }

    #[test]
    fn a_range_includes_both_ends() {
        for (text, expected) in [
            ("1023", Err(SizeError::TooSmall(1024))),
            ("1k", Ok(1024)),
            ("2k", Ok(2048)),
            ("2049", Err(SizeError::TooLarge(2048))),
        ] {
            assert_eq!(parse_size_within(text, 1024..=2048), expected, "{text}");
        }
    }
}
