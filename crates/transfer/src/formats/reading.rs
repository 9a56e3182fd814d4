//! The options that control how a source is read.

use std::collections::BTreeSet;
use std::time::Duration;

use client::Interrupt;
use encoding_rs::Encoding;
use protocol::Limits;

use super::format::Format;
use super::header::EXPIRES_AT;
use crate::connections::clock::Clock;
use crate::connections::redis_address::RedisOptions;

/// The options of `import` about the format of a file.
#[derive(Clone, Debug, clap::Args)]
pub struct Form {
    /// The format [default: by the file's content and name]. Any may be compressed with gzip.
    #[arg(long, value_enum)]
    pub format: Option<Format>,
    /// The encoding, if it is neither UTF-8 nor UTF-16, such as windows-1252.
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub(crate) encoding: Option<&'static Encoding>,
    /// The column or field with the keys, by its name or the column's number from 1.
    #[arg(long, value_name = "NAME", default_value = "key")]
    pub key: String,
    /// The column or field with the values.
    #[arg(long, value_name = "NAME", default_value = "value")]
    pub value: String,
    /// The table has no header: keys are in column 1 and values in column 2, unless other numbers are given.
    #[arg(long)]
    pub(crate) no_header: bool,
    /// Quotation marks in the table are text, and hold no cell together.
    #[arg(long)]
    pub(crate) no_quotes: bool,
    /// The character between the table's cells, or `tab` [default: found by itself].
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    pub(crate) delimiter: Option<u8>,
    /// The column or field with the time at which a value expires [default: expires_at, unless --key or --value names another column].
    #[arg(long, value_name = "NAME", conflicts_with = "ignore_expiry")]
    pub(crate) expires_at: Option<String>,
    /// Do not take the column or field expires_at for the time at which a value expires.
    #[arg(long)]
    ignore_expiry: bool,
    /// Store a value in JSON as a string of database 0, whatever the fields type, database and db say.
    #[arg(long)]
    pub(crate) as_strings: bool,
}

impl Form {
    /// Returns the name of the column or field with expiry times, if they are read. A file with
    /// custom names for key and value is not an export, so its `expires_at` may mean anything.
    pub(crate) fn expiry_name(&self) -> Option<&str> {
        let is_usual = self.has_usual_names() && !self.ignore_expiry;
        self.expires_at.as_deref().or(is_usual.then_some(EXPIRES_AT))
    }

    fn has_usual_names(&self) -> bool {
        self.key.eq_ignore_ascii_case("key") && self.value.eq_ignore_ascii_case("value")
    }

    /// Returns a note if one of the `unused` columns or fields seems to hold expiry times.
    pub(crate) fn note_of_unread_expiry(&self, unused: &BTreeSet<String>) -> Option<String> {
        let name = unused.iter().find(|name| name.eq_ignore_ascii_case(EXPIRES_AT))?;
        (self.expiry_name().is_none() && !self.ignore_expiry).then(|| {
            format!("no value expires; if {name} says when they should, add --expires-at {name}")
        })
    }

    /// Returns the indexes of the columns with keys and values, if they are given by number.
    pub(crate) fn numbered_columns(&self) -> Option<(usize, usize)> {
        let index = |name: &str, default: &str, usual: usize| match name.parse::<usize>() {
            Ok(number) => number.checked_sub(1),
            Err(_) => (self.no_header && name == default).then_some(usual),
        };
        index(&self.key, "key", 0).zip(index(&self.value, "value", 1))
    }
}

/// All settings that the readers of sources need.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The options for a source that is a file.
    pub form: Form,
    /// The options for a source that is a Redis.
    pub redis: RedisOptions,
    /// The number of the first line to import.
    pub from_line: u64,
    /// The timeout for each reply of a Redis.
    pub timeout: Duration,
    /// The maximum lengths of keys and values.
    pub limits: Limits,
    /// The target's clock, to which the expiry times of a running Redis are converted.
    pub clock: Clock,
    /// Cancels a wait for input.
    pub interrupt: Interrupt,
}

fn parse_encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    let found = Encoding::for_label(name.as_bytes());
    found.ok_or("unknown; examples are windows-1252, iso-8859-15, macintosh, shift_jis")
}

fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | br"\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character that is no quotation mark, or `tab`"),
    }
}
