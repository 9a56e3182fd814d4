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
use std::time::{Duration, Instant};
use std::{io, thread};

use client::Client;

use transfer::connections::redis_connection::{RedisConnection, is_transient};
use transfer::keys::entry::Entry;
use transfer::sinks::entry_writer::Extras;
use transfer::sources::redis_values::{Held, ValueReader};

/// The pause before the ends are asked for again after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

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
            ends = Some(connect(client)?);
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
        let mut keys = keys_of(&entries);
        let mut failing_since = None;
        while let Some(entry) = entries.pop_front() {
            match next_value(ends, &mut keys) {
                Ok(Some((key, Held::Text(value, end)))) => {
                    write(Entry { key, value, end, ..entry })?;
                }
                Ok(_) => {}
                // The scan outlasts a failover, and so must this.
                Err(error) => {
                    let since = *failing_since.get_or_insert_with(Instant::now);
                    if !is_transient(&error) || since.elapsed() > client.config().timeout {
                        return Err(explain(&error));
                    }
                    thread::sleep(RETRY_PAUSE);
                    *ends = connect(client)?;
                    entries.push_front(entry);
                    keys = keys_of(&entries);
                    continue;
                }
            }
            failing_since = None;
        }
        Ok(())
    }
}

fn connect(client: &mut Client) -> io::Result<ValueReader> {
    RedisConnection::beside(client).map(ValueReader::of_own).map_err(|error| explain(&error))
}

fn keys_of(entries: &VecDeque<Entry>) -> VecDeque<Vec<u8>> {
    entries.iter().map(|entry| entry.key.clone()).collect()
}

/// Returns what the next key has. It asks for further `keys` if no reply is waiting.
fn next_value(
    ends: &mut ValueReader,
    keys: &mut VecDeque<Vec<u8>>,
) -> io::Result<Option<(Vec<u8>, Held)>> {
    if let Some(read) = ends.pop() {
        return read.map(Some);
    }
    ends.ask(keys)?;
    ends.pop().transpose()
}

/// Returns an error that cannot be taken for one of the output, such as a closed pipe.
fn explain(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "the expiry times cannot be read: {error}; --without expiry does not ask for them"
    ))
}
