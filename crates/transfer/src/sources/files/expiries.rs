//! Parses the column or field `expires_at`. A file may use that name for its own purposes, so the
//! user is told how it was interpreted.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use terminal::lines::LineCount;
use terminal::show;

use crate::formats::reading::Form;
use crate::keys::entry::End;

const IF_OTHER_MEANING: &str = ". If expires_at means something else, add --ignore-expiry";

/// Parses expiry times, and counts the lines that had one.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    all: LineCount,
    without_offset: LineCount,
    /// Whether the user has named the column, so that its meaning is not a guess.
    is_named: bool,
}

impl Expiries {
    pub(crate) fn of(form: &Form) -> Self {
        Self { is_named: form.expires_at.is_some(), ..Self::default() }
    }

    /// Parses the expiry time of `line`: `2026-12-24T18:00:00+01:00`, or in UTC `2026-12-24 18:00`
    /// or `2026-12-24`. An empty text means no expiry.
    pub(crate) fn read(&mut self, line: u64, text: &str) -> Result<Option<End>, String> {
        if text.is_empty() {
            return Ok(None);
        }
        let time = text.parse::<Timestamp>().ok().or_else(|| {
            // Require a `-`, because digits alone could also be a number of seconds.
            let local = text.parse::<DateTime>().ok().filter(|_| text.contains('-'))?;
            self.without_offset.add(line);
            Some(Offset::UTC.to_timestamp(local).unwrap_or(Timestamp::MAX))
        });
        let time = time.ok_or_else(|| {
            let advice = if self.is_named { "" } else { IF_OTHER_MEANING };
            format!(
                "{} is no time; expected one such as 2026-12-24T18:00:00Z{advice}",
                show::value(text.as_bytes())
            )
        })?;
        self.all.add(line);
        Ok(Some(End(u64::try_from(time.as_millisecond()).unwrap_or(0))))
    }

    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let all = self.all.note("a time in expires_at: these entries expire then, or were left out if it is over. With --ignore-expiry they stay");
        let local = self.without_offset.note("a time without an offset, which was read as UTC; a date alone is the beginning of that day");
        let none = "no line has a time in the column or field of --expires-at, so nothing expires";
        let first = match (all, self.is_named) {
            (all, false) => all,
            (None, true) => Some(none.to_owned()),
            (Some(_), true) => None,
        };
        first.into_iter().chain(local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_written_in_utc_and_parsed_with_or_without_an_offset() {
        let read = |text: &str| Expiries::default().read(1, text);
        for (text, ms) in [
            ("1960-01-01T00:00:00Z", 0),
            ("2026-12-24T19:00:00.123+01:00", 1_798_135_200_123),
            ("2026-12-24 18:00", 1_798_135_200_000),
            ("2026-12-24", 1_798_070_400_000),
        ] {
            assert_eq!(read(text), Ok(Some(End(ms))), "{text}");
            assert_eq!(read(&End(ms).to_string()), Ok(Some(End(ms))), "{text}");
        }
        assert_eq!(End(1_798_135_200_123).to_string(), "2026-12-24T18:00:00.123Z");
        assert!(read("9999-12-31").unwrap().unwrap().to_string().starts_with("9999-12-"));
        assert!(End(u64::MAX).to_string().starts_with("9999-12-"));
        for text in ["1798135200", "20261224", "24.12.2026", "3600"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
