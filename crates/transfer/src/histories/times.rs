//! Parses the times that users give to `restore --at`, and formats times for display.
//!
//! | typed | meaning |
//! |---|---|
//! | `10m`, `1h30m`, `2d ago`, `now` | so long ago |
//! | `14:02`, `14:02:50.5` | today; or yesterday, if today's is still to come and that was within 12 hours |
//! | `2027-01-04 14:02:50`, `yesterday 14:02` | on that day |
//! | any of the last two with `Z`, `UTC`, `+01:00` or `Europe/Berlin` | in that zone, and not in the local one |
//!
//! A day without a time is refused, and so is a time that daylight saving has skipped or repeated.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use process::units::{Bare, parse_duration};

use crate::connections::clock::Clock;

/// A time of day without a date is taken as yesterday's only if that is at most this long ago.
/// Otherwise it is more likely a mistake, or meant in another zone.
const YESTERDAY_AGE_MAX: SignedDuration = SignedDuration::from_hours(12);

const EXPECTED: &str = "is no time; write 14:02, '2027-01-04 14:02:50', 2027-01-04T14:02:50Z, or 10m for ten minutes ago";

/// The current time, and the time zone in which times are parsed and shown.
#[derive(Clone, Debug)]
pub struct Now {
    time: Timestamp,
    /// `None` if `TZ` names an unknown zone.
    zone: Option<TimeZone>,
}

impl Now {
    /// Returns this machine's time and zone. A machine without a zone uses UTC.
    pub fn local() -> Self {
        let is_named = std::env::var_os("TZ").is_some_and(|name| !name.is_empty());
        let zone = TimeZone::try_system().ok().filter(|zone| !zone.is_unknown());
        Self { time: Timestamp::now(), zone: zone.or((!is_named).then_some(TimeZone::UTC)) }
    }

    /// Returns the current time according to another clock, in the same zone.
    #[must_use]
    pub fn by(self, clock: Clock) -> Self {
        let time = self.time.checked_add(SignedDuration::from_millis(clock.ahead_ms));
        Self { time: time.unwrap_or(self.time), ..self }
    }

    /// Returns the current time in Unix milliseconds.
    pub fn ms(&self) -> u64 {
        ms_of(self.time)
    }

    /// Formats the current second in UTC for use in a file name: `20270104T030000Z`.
    pub fn basic_utc(&self) -> String {
        self.time.strftime("%Y%m%dT%H%M%SZ").to_string()
    }

    /// Returns a time as text that [`parse`](Self::parse) reads back exactly.
    pub fn show(&self, time_ms: u64) -> String {
        let time = Timestamp::from_millisecond(time_ms.try_into().unwrap_or(i64::MAX));
        let time = time.unwrap_or(Timestamp::MAX);
        let offset = self.zone.as_ref().map_or(Offset::UTC, |zone| zone.to_offset(time));
        if offset == Offset::UTC {
            return format!("{time:.3}");
        }
        format!("{:.3}", time.display_with_offset(offset))
    }

    /// Parses a time that the user typed into Unix milliseconds.
    ///
    /// # Errors
    /// The text is not a valid time, or is ambiguous.
    pub fn parse(&self, typed: &str) -> Result<u64, String> {
        let text = typed.trim();
        let parsed = if text.contains(':') { self.parse_clock(text) } else { self.parse_age(text) };
        parsed.map(ms_of).map_err(|why| format!("--at '{}' {why}", typed.escape_debug()))
    }

    fn parse_age(&self, text: &str) -> Result<Timestamp, String> {
        if text == "now" {
            return Ok(self.time);
        }
        if text.contains('-') && text.parse::<Date>().is_ok()
            || ["today", "yesterday"].contains(&text)
        {
            return Err(format!(
                "is ambiguous: it is a whole day. Add the time, as in '{text} 14:02'"
            ));
        }
        let age = text.strip_suffix(" ago").or(text.strip_prefix('-')).unwrap_or(text);
        let age = parse_duration(age, Bare::Refused).or(Err(EXPECTED))?;
        self.time.checked_sub(age).or(Err(EXPECTED.to_owned()))
    }

    fn parse_clock(&self, text: &str) -> Result<Timestamp, String> {
        let (day, clock, zone) = split(text).ok_or(EXPECTED)?;
        let zone = match zone {
            "" => self.zone.clone().ok_or("needs a zone, because TZ names an unknown one")?,
            named => parse_zone(named).ok_or_else(|| {
                format!("has an unknown zone; write Z, an offset such as +01:00, or a name such as Europe/Berlin, and not {}", named.escape_debug())
            })?,
        };
        let now = zone.to_datetime(self.time);
        let yesterday = now.date().yesterday().or(Err(EXPECTED))?;
        let date = match day {
            "yesterday" => yesterday,
            "" if clock > now.time() => yesterday,
            "" | "today" => now.date(),
            date => date.parse::<Date>().or(Err(EXPECTED))?,
        };
        let time = self.in_zone(date.to_datetime(clock), &zone)?;
        if day.is_empty() && date == yesterday && self.time.duration_since(time) > YESTERDAY_AGE_MAX
        {
            let now = self.show(self.ms());
            return Err(format!(
                "is ambiguous: today's is still to come, because it is {now}. Add the date, as in '{yesterday} {text}'"
            ));
        }
        Ok(time)
    }

    /// Returns the instant at which the clocks of `zone` show `civil`. Fails unless there is
    /// exactly one.
    fn in_zone(&self, civil: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
        let at = |offset: Offset| offset.to_timestamp(civil).or(Err(EXPECTED));
        match zone.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => Ok(at(offset)?),
            AmbiguousOffset::Gap { .. } => {
                Err("did not exist: the clocks were put forward then".to_owned())
            }
            AmbiguousOffset::Fold { before, after } => Err(format!(
                "is ambiguous: the clocks were put back then. Write {} or {}",
                at(before)?.display_with_offset(before),
                at(after)?.display_with_offset(after)
            )),
        }
    }
}

fn ms_of(time: Timestamp) -> u64 {
    time.as_millisecond().try_into().unwrap_or(0)
}

/// Splits a text into its day, its time of day and its zone. The day and the zone may be empty.
fn split(text: &str) -> Option<(&str, Time, &str)> {
    let (before, _) = text.split_once(':')?;
    let day = before.trim_end_matches(|c: char| c.is_ascii_digit());
    let rest = text.get(day.len()..)?;
    let zone = rest.trim_start_matches(|c: char| c.is_ascii_digit() || ":.,".contains(c));
    let clock = rest.strip_suffix(zone)?;
    let clock = if clock.find(':') == Some(1) { format!("0{clock}") } else { clock.to_owned() };
    Some((day.trim_end_matches(['T', 't', '_', ' ']), clock.parse().ok()?, zone.trim()))
}

/// Parses a time zone. Abbreviations such as CST are refused, because they mean different zones in
/// different places.
fn parse_zone(text: &str) -> Option<TimeZone> {
    if ["z", "utc", "gmt"].contains(&text.to_ascii_lowercase().as_str()) {
        return Some(TimeZone::UTC);
    }
    if text.starts_with(['+', '-']) {
        // Text after an offset is only a label, as in `+0100 CET` and `+01:00[Europe/Berlin]`.
        let (offset, name) = text.split_once([' ', '[']).unwrap_or((text, ""));
        let time: Timestamp = format!("1970-01-01T00:00:00{offset}").parse().ok()?;
        let offset = Offset::from_seconds((-time.as_second()).try_into().ok()?).ok()?;
        return (!name.contains(' ')).then(|| TimeZone::fixed(offset));
    }
    TimeZone::get(text.trim_matches(['[', ']'])).ok().filter(|_| text.contains('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_berlin(time: &str) -> Now {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Now { time: time.parse().unwrap(), zone: Some(zone) }
    }

    #[test]
    fn usual_time_formats_are_parsed_and_a_shown_time_parses_back_r136() {
        let now = in_berlin("2027-01-04T14:10:00+01:00");
        for (typed, meant) in [
            ("14:02", "2027-01-04T14:02:00.000+01:00"),
            (" 9:05:07 ", "2027-01-04T09:05:07.000+01:00"),
            ("13:02Z", "2027-01-04T14:02:00.000+01:00"),
            ("yesterday 15:00", "2027-01-03T15:00:00.000+01:00"),
            ("2027-01-04 14:02:50", "2027-01-04T14:02:50.000+01:00"),
            ("2026-07-01T14:02", "2026-07-01T14:02:00.000+02:00"),
            ("2027-01-04T13:02:50.25Z", "2027-01-04T14:02:50.250+01:00"),
            ("2027-01-04 13:02 UTC", "2027-01-04T14:02:00.000+01:00"),
            ("2027-01-04 08:02:50 -0500 EST", "2027-01-04T14:02:50.000+01:00"),
            ("2026-10-25T02:30+02:00", "2026-10-25T02:30:00.000+02:00"),
            ("10m", "2027-01-04T14:00:00.000+01:00"),
            ("1h30m ago", "2027-01-04T12:40:00.000+01:00"),
            ("2d", "2027-01-02T14:10:00.000+01:00"),
            ("-1.5D", "2027-01-03T02:10:00.000+01:00"),
            ("now", "2027-01-04T14:10:00.000+01:00"),
        ] {
            let time_ms = now.parse(typed).unwrap();
            assert_eq!(
                (now.show(time_ms).as_str(), now.parse(meant)),
                (meant, Ok(time_ms)),
                "{typed}"
            );
        }
        let night = in_berlin("2027-01-04T00:05:00+01:00");
        assert_eq!(night.parse("23:58"), night.parse("7m"));
    }

    #[test]
    fn an_invalid_or_ambiguous_time_is_refused_with_the_reason_r136() {
        let now = in_berlin("2027-01-04T14:10:00+01:00");
        for (typed, reason) in [
            ("2026-10-25 02:30", "Write 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"),
            ("2026-03-29 02:30", "did not exist"),
            ("15:00", "Add the date, as in '2027-01-03 15:00'"),
            ("2027-01-04", "a whole day"),
            ("2:02 pm", "unknown zone"),
            ("14:02 CST", "unknown zone"),
            ("04/01/2027 14:02", "is no time"),
            ("2027-02-30 14:02", "is no time"),
            ("25:00", "is no time"),
            ("1402", "is no time"),
            ("é:", "is no time"),
            ("", "is no time"),
        ] {
            let why = now.parse(typed).unwrap_err();
            assert!(why.contains(reason), "{typed}: {why}");
        }
        let lost = Now { zone: None, ..now };
        assert!(lost.parse("14:02").unwrap_err().contains("TZ") && lost.parse("12:02Z").is_ok());
    }
}
