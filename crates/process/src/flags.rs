//! Reads the values of flags that `ecs` and `kvserver` both have. An error says what was expected.

use std::ffi::OsString;

use log::LevelFilter;

/// Replaces `-ll`, which similar programs accept, with `--log-level`. Parsers of POSIX flags cannot read the short form.
#[must_use]
pub fn long_form(argument: OsString) -> OsString {
    if argument == "-ll" { "--log-level".into() } else { argument }
}

/// Parses a level of the log, also by its name in Java.
pub fn parse_level(text: &str) -> Result<LevelFilter, String> {
    match text.to_ascii_lowercase().as_str() {
        "off" => Ok(LevelFilter::Off),
        "error" | "severe" | "fatal" => Ok(LevelFilter::Error),
        "warn" | "warning" => Ok(LevelFilter::Warn),
        "info" | "config" => Ok(LevelFilter::Info),
        "debug" | "fine" => Ok(LevelFilter::Debug),
        "trace" | "finer" | "finest" | "all" => Ok(LevelFilter::Trace),
        _ => Err("expected off, error, warn, info, debug or trace".into()),
    }
}

/// Parses a size in bytes: a number and optionally a unit.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let digits_len = text.bytes().take_while(u8::is_ascii_digit).count();
    let (digits, unit) = text.split_at(digits_len);
    let shift = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kib" => 10,
        "m" | "mib" => 20,
        "g" | "gib" => 30,
        _ => return Err("expected a number of bytes, or one with KiB, MiB or GiB".into()),
    };
    let number = digits.parse::<u64>().or(Err("expected a number of bytes"))?;
    number.checked_mul(1 << shift).ok_or_else(|| "too many bytes".into())
}

/// Parses a number from 1.
pub fn parse_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ 1..) => Ok(count),
        _ => Err("expected a number from 1".into()),
    }
}
