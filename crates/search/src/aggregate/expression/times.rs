//! The time functions of expressions. A time is a number of seconds since 1970-01-01, in UTC.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::strtime::{BrokenDownTime, Config, PosixCustom};
use jiff::tz::{Offset, TimeZone};

use super::texts::{new_text, text_at, text_or};
use crate::aggregate::limits::TIME_FORMAT_LEN_MAX;
use crate::aggregate::meter::Meter;
use crate::aggregate::value::Value;
use crate::error::{Error, Result};

/// The default format, ISO 8601.
const DEFAULT_TIME_FORMAT: &str = "%FT%TZ";

fn timestamp(seconds: f64) -> Option<Timestamp> {
    if seconds.is_nan() {
        return None;
    }
    #[expect(clippy::cast_possible_truncation, reason = "Redis drops the fraction too")]
    Timestamp::from_second(seconds as i64).ok()
}

/// Returns the date and the time of day, unless the year has more than four digits.
pub(super) fn civil(seconds: f64) -> Option<DateTime> {
    timestamp(seconds).map(|it| Offset::UTC.to_datetime(it))
}

fn seconds_of(time: DateTime) -> f64 {
    time.duration_since(Offset::UTC.to_datetime(Timestamp::UNIX_EPOCH)).as_secs_f64()
}

pub(super) fn start_of_minute(time: DateTime) -> f64 {
    seconds_of(time.date().at(time.hour(), time.minute(), 0, 0))
}

pub(super) fn start_of_hour(time: DateTime) -> f64 {
    seconds_of(time.date().at(time.hour(), 0, 0, 0))
}

pub(super) fn start_of_day(time: DateTime) -> f64 {
    seconds_of(time.start_of_day())
}

pub(super) fn start_of_month(time: DateTime) -> f64 {
    start_of_day(time.first_of_month())
}

fn format_in(args: &[Value]) -> Result<&[u8]> {
    let format = text_or(args, 1, DEFAULT_TIME_FORMAT)?;
    if format.len() > TIME_FORMAT_LEN_MAX {
        return Err(Error::Argument(format!("a format has at most {TIME_FORMAT_LEN_MAX} bytes")));
    }
    Ok(format)
}

/// `timefmt(seconds, format)`, with the formats of C's `strftime`.
pub(super) fn format(args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
    let format = format_in(args)?;
    let Some(time) = args.first().and_then(Value::to_number).and_then(timestamp) else {
        return Ok(Value::Null);
    };
    let mut text = String::new();
    BrokenDownTime::from(&time.to_zoned_datetime(TimeZone::UTC))
        .format_with_config(&Config::new().custom(PosixCustom::new()), format, &mut text)
        .map_err(|error| Error::Argument(error.to_string()))?;
    new_text(text.as_bytes(), meter)
}

/// `parsetime(text, format)`. A text that does not match the format gives null.
pub(super) fn parse(args: &[Value], _: &mut Meter<'_>) -> Result<Value> {
    let Ok((parsed, _)) = BrokenDownTime::parse_prefix(format_in(args)?, text_at(args, 0)?) else {
        return Ok(Value::Null);
    };
    let seconds = match parsed.to_timestamp() {
        Ok(time) => time.as_second() as f64,
        Err(_) => seconds_of(parsed.to_datetime().map_err(|it| Error::Argument(it.to_string()))?),
    };
    Ok(Value::Number(seconds))
}
