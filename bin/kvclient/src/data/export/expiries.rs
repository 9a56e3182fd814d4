//! Reads strings together with their expiry times, which a scan of the line protocol does not return.
//!
//! Each string is read in a transaction over Redis's protocol, so that its value and its expiry
//! time are consistent.

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use std::{io, thread};

use client::Client;

use transfer::connections::redis_connection::{RedisConnection, is_transient};
use transfer::keys::entry::Entry;
use transfer::sources::redis_values::{Held, ValueReader};

/// The pause before a failed read of expiry times is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A second connection to the client's server.
pub(super) struct Expiries(ValueReader);

impl Expiries {
    pub(super) fn open(client: &mut Client) -> io::Result<Self> {
        connect(client).map(Self)
    }

    /// Returns the entries of those `keys` that still hold strings.
    pub(super) fn read(
        &mut self,
        client: &mut Client,
        mut keys: VecDeque<Vec<u8>>,
    ) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        let mut unasked = keys.clone();
        let mut failing_since = None;
        while !keys.is_empty() {
            match next_value(&mut self.0, &mut unasked) {
                Ok(Some((key, Held::Text(value, end)))) => {
                    entries.push(Entry { key, value, end, version: None });
                }
                Ok(_) => {}
                // The scan survives a failover, so this read must too: reconnect, and retry until
                // the timeout.
                Err(error) => {
                    let since = *failing_since.get_or_insert_with(Instant::now);
                    if !is_transient(&error) || since.elapsed() > client.config().timeout {
                        return Err(explain(&error));
                    }
                    thread::sleep(RETRY_PAUSE);
                    self.0 = connect(client)?;
                    unasked.clone_from(&keys);
                    continue;
                }
            }
            keys.pop_front();
            failing_since = None;
        }
        Ok(entries)
    }
}

fn connect(client: &mut Client) -> io::Result<ValueReader> {
    RedisConnection::beside(client).map(ValueReader::of_own).map_err(|error| explain(&error))
}

/// Returns the next key with its value. If no reply is buffered, first requests the values of more
/// `keys`.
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

/// Wraps a read error, so that it is not mistaken for an output error, such as a closed pipe.
fn explain(error: &io::Error) -> io::Error {
    io::Error::other(format!(
        "the expiry times cannot be read: {error}; --without expiry does not ask for them"
    ))
}
