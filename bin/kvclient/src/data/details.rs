//! Adds ends and versions to the entries of a page, for `export`.
//!
//! | wanted | asked | belong together |
//! |---|---|---|
//! | versions | `read` | value and version |
//! | ends | a transaction over Redis's protocol, which the same port speaks | value and end |
//! | both | first `read`, then the transaction | value and end. The version may be that of an older value |
//!
//! A version that is too old does no harm: a write that is conditional on it is refused.

use std::collections::VecDeque;
use std::io;

use client::Client;

use transfer::connections::redis_connection::RedisConnection;
use transfer::keys::entry::Entry;
use transfer::sinks::entry_writer::Extras;
use transfer::sources::redis_values::{Held, ValueReader};

/// Asks for what a scan does not return.
pub(crate) struct Details {
    has_versions: bool,
    ends: Option<ValueReader>,
}

impl Details {
    /// Connects to the client's server a second time, if ends are wanted.
    pub(crate) fn open(client: &mut Client, extras: Extras) -> io::Result<Self> {
        let mut ends = None;
        if extras.has_ends {
            let connection = RedisConnection::beside(client)?;
            ends = Some(ValueReader::of_own(connection));
        }
        Ok(Self { has_versions: extras.has_versions, ends })
    }

    /// Calls `write` for each of `entries` that still exists.
    pub(crate) fn add(
        &mut self,
        client: &mut Client,
        entries: Vec<(Vec<u8>, Vec<u8>)>,
        write: &mut dyn FnMut(Entry) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut entries: VecDeque<Entry> = entries
            .into_iter()
            .map(|(key, value)| Entry { key, value, ..Entry::default() })
            .collect();
        if self.has_versions {
            let keys: Vec<_> = entries.iter().map(|entry| entry.key.clone()).collect();
            let mut found = VecDeque::new();
            for (entry, read) in entries.into_iter().zip(client.mread(&keys)) {
                if let Some(read) = read.map_err(io::Error::other)? {
                    found.push_back(Entry {
                        value: read.value,
                        version: Some(read.version),
                        ..entry
                    });
                }
            }
            entries = found;
        }
        let Some(ends) = &mut self.ends else {
            return entries.into_iter().try_for_each(write);
        };
        let mut keys = entries.iter().map(|entry| entry.key.clone()).collect();
        for entry in entries {
            let held = match ends.pop() {
                Some(held) => Some(held),
                None => {
                    ends.ask(&mut keys)?;
                    ends.pop()
                }
            };
            if let Some((key, Held::Text(value, end))) = held.transpose()? {
                write(Entry { key, value, end, ..entry })?;
            }
        }
        Ok(())
    }
}
