//! Adds versions to the entries of an export.
//!
//! Neither a snapshot nor a scan returns versions, so each entry is read again. A version must
//! belong to the exported value. Otherwise a write that is conditional on that version would
//! overwrite a value that nobody has seen. So an entry whose value has changed gets the version
//! [`OUTDATED`].

use std::io;

use client::{Client, Error};
use transfer::connections::server_info::CEILINGS;
use transfer::keys::entry::Entry;

/// A version that no value has, so that a conditional write is refused.
const OUTDATED: u64 = 0;

/// Maximum number of entries, and of bytes, that are read in one batch. At this size round trips
/// hardly matter.
const BATCH_COUNT_MAX: usize = 4096;
const BATCH_LEN_MAX: usize = 4 * 1024 * 1024;

/// A batch of entries whose versions have not been fetched yet.
pub(super) struct Versions {
    client: Client,
    entries: Vec<Entry>,
    /// The total length of the entries' keys and values.
    len: usize,
}

impl Versions {
    /// Returns an empty batch, with a connection of its own to the server of `client`.
    pub(super) fn beside(client: &Client) -> Self {
        let servers = client.server().into_iter().map(str::to_owned).collect();
        let mut client = Client::new(servers, client.config().clone());
        // Use the highest possible limits, because the server's limits may have been lowered since
        // a key was stored.
        client.set_limits(CEILINGS);
        Self { client, entries: Vec::new(), len: 0 }
    }

    pub(super) fn add(&mut self, entry: Entry) {
        self.len += entry.key.len() + entry.value.len();
        self.entries.push(entry);
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= BATCH_COUNT_MAX || self.len >= BATCH_LEN_MAX
    }

    /// Removes all entries, and returns them with their versions.
    pub(super) fn take(&mut self) -> io::Result<Vec<Entry>> {
        let mut entries = std::mem::take(&mut self.entries);
        self.len = 0;
        let keys: Vec<_> = entries.iter().map(|entry| &entry.key).collect();
        let reads = self.client.mread(&keys);
        for (entry, read) in entries.iter_mut().zip(reads) {
            let present = match read {
                Ok(present) => present.filter(|it| it.value == entry.value),
                // The key has become a collection or a document.
                Err(Error::Rejected { reason, .. }) if reason == protocol::COLLECTION_REASON => {
                    None
                }
                Err(error) => return Err(io::Error::other(error)),
            };
            entry.version = Some(present.map_or(OUTDATED, |it| it.version));
        }
        Ok(entries)
    }
}
