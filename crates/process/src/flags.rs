//! Parses the values of flags that `ecs` and `kvserver` both have. An error says what was expected.

use std::ffi::OsString;

use log::LevelFilter;

/// Replaces `-ll`, which similar programs accept, with `--log-level`. Parsers of POSIX flags cannot read the short form.
#[must_use]
pub fn long_form(argument: OsString) -> OsString {
    if argument == "-ll" { "--log-level".into() } else { argument }
}

/// Parses a log level. Also accepts the level names of Java.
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

/// Parses a number of at least 1.
pub fn parse_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count @ 1..) => Ok(count),
        _ => Err("expected a number from 1".into()),
    }
}
