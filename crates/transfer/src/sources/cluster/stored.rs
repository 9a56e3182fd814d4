//! Reads a server's data folder directly, without a running server. Only [`delete_left_overs`]
//! changes the folder.
//!
//! A collection is read by executing on the folder's records the same commands that a server would.
//! So this file knows nothing about pages. The folder's keys are held in memory.
//!
//! Nothing expires here. Keys and fields are returned with their expiry times, even those in the
//! past, because only the clock of a restore's target decides what has expired.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bitcask::{Clock, Config, Lsn, ReadOnlyDisk, SlotId, Store, SyncPolicy};
use cluster::Placements;
use cluster::txn::Name;
use node::copies;
use record_names::FieldExpiry;
use redis::copy_reads::{SlotRecords, execute};
use redis::{CallContext, Request};
use resp::{Reply, read_reply};

use crate::connections::server_info::CEILINGS;
use crate::formats::backup_manifest::label_of;
use crate::keys::entry::End;
use crate::keys::piece::{Piece, shown_key};
use crate::keys::walk::Walk;

/// Returns the store configuration for a folder that no server uses. Its clock is stopped before
/// all expiry times.
pub(crate) fn config() -> Config {
    Config { sync: SyncPolicy::Never, clock: Clock::by_hand(0), ..copies::config() }
}

/// Opens a folder without changing it.
pub fn open(folder: &Path) -> io::Result<Store> {
    let disk = Arc::new(ReadOnlyDisk::open(folder)?);
    let (store, _) = Store::open_on(disk, config()).map_err(io::Error::other)?;
    Ok(store)
}

/// Resolves the pending records and votes of a folder's slot, so that the slot shows the records
/// that a restore should store. If the folder's label (its description file) lists the attempts
/// that were `committed` at a snapshot, the slot shows the records of that snapshot (R154).
pub(super) fn settle(store: &Store, slot: SlotId, committed: Option<&[Name]>) -> io::Result<()> {
    let settled = match committed {
        Some(committed) => copies::settle_at_restore_point(store, slot, committed),
        None => copies::settle(store, slot).map(drop),
    };
    settled.map_err(io::Error::other)
}

/// Returns the transaction attempts that had committed at a folder's snapshot, if the folder
/// belongs to one.
pub(super) fn committed_in(folder: &Path) -> Option<Vec<Name>> {
    label_of(folder)?.committed()
}

/// In a new copy of a folder, deletes the keys whose placement differs from that of their database
/// in `placements` (R106).
pub fn delete_left_overs(folder: &Path, placements: Placements) -> io::Result<()> {
    let (store, _) = Store::open(folder, config()).map_err(io::Error::other)?;
    copies::delete_left_overs(&store, placements)
        .and_then(|()| store.close())
        .map_err(io::Error::other)
}

/// Reads each collection in `folder` whose name satisfies `is_wanted`. Returns a message for each
/// that cannot be read.
pub fn broken_collections(
    folder: &Path,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<String>> {
    let (store, mut broken) = (open(folder)?, Vec::new());
    let committed = committed_in(folder);
    for slot in SlotId::all().filter(|slot| store.has_slot(*slot)) {
        settle(&store, slot, committed.as_deref())?;
        for record in store.records(slot, Lsn::default()).map_err(io::Error::other)? {
            let record = record.map_err(io::Error::other)?;
            let Some(head) = record.value.filter(|value| record_names::is_head(value)) else {
                continue;
            };
            let key = record_names::key_in(&record.key).filter(|_| is_wanted(&record.key));
            let Some((database, key)) = key else { continue };
            if record_names::is_paged_string(&head) {
                broken.extend(paged_string(&store, slot, database, key, &head).err());
                continue;
            }
            let end = record.expires_at_ms.map(End);
            let mut collection = Collection::new(&store, slot, &record.key, &head, end);
            collection.walk.iter_mut().for_each(Walk::include_ranks);
            let failure = std::iter::from_fn(|| collection.next(&store)).find_map(Result::err);
            broken.extend(failure.or_else(|| collection.check_deadlines(&store, key).err()));
        }
    }
    Ok(broken)
}

/// Reads the paged string that has this `head`, or returns why it cannot be read.
pub(crate) fn paged_string(
    store: &Store,
    slot: SlotId,
    database: u8,
    key: &[u8],
    head: &[u8],
) -> Result<Vec<u8>, String> {
    let why = match copies::read_paged_string(store, slot, head) {
        Ok(Some(value)) => return Ok(value),
        Ok(None) => "a page of this key is missing or damaged".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(format!("key {} cannot be read whole: {why}", shown_key(database, key)))
}

/// Returns the latest time at which no part of a collection has expired. The collection is read as
/// of that time. An earlier time would not work, because a stream reports only how long ago its
/// pending entries were delivered.
fn time_before_expiry(head: &[u8], end: Option<End>) -> End {
    let first_field = FieldExpiry::in_head(head).map(|fields| End(fields.first_ms));
    let End(first_ms) = end.into_iter().chain(first_field).fold(End::FAR, End::min);
    End(first_ms.saturating_sub(1))
}

/// A collection that is being read.
pub(crate) struct Collection {
    slot: SlotId,
    /// The context for commands. Its clock is stopped just before the first expiry time of the key
    /// or of a field.
    cx: CallContext,
    /// `None` if the head cannot be read.
    walk: Option<Walk>,
    failure: Option<String>,
    /// Whether the collection is a hash with expiring fields.
    has_deadlines: bool,
}

impl Collection {
    /// Starts reading a key whose `head` is stored in `slot`, in a record that expires at `end`.
    pub(crate) fn new(
        store: &Store,
        slot: SlotId,
        stored_name: &[u8],
        head: &[u8],
        end: Option<End>,
    ) -> Self {
        let (database, key) = record_names::key_in(stored_name).unwrap_or_default();
        let mut cx = CallContext::new(CEILINGS);
        cx.pinned = cx.pinned.matching(stored_name);
        cx.database = database;
        cx.now_ms = time_before_expiry(head, end).0;
        let mut records = SlotRecords::new(store, slot, cx);
        let reply = execute(&mut records, cx, vec![b"TYPE".into(), key.into()]);
        let name = String::from_utf8_lossy(reply.get(1..).unwrap_or_default().trim_ascii());
        // A hash's record may expire with its last field, so take the key's own expiry time from
        // the head in that case.
        let end = records.field_expiry.map_or(end, |expiry| expiry.key_ms.map(End));
        let has_deadlines = records.field_expiry.is_some();
        let mut walk = Walk::new(database, key, &name, end);
        if !has_deadlines {
            walk.iter_mut().for_each(Walk::skip_deadlines);
        }
        let failure = (walk.is_none() && name != "none")
            .then(|| format!("key {} cannot be read: {name}", shown_key(database, key)));
        Self { slot, cx, walk, failure, has_deadlines }
    }

    /// Checks the pages that order a hash's fields by expiry time. Reading the pieces does not
    /// touch those pages.
    fn check_deadlines(&self, store: &Store, key: &[u8]) -> Result<(), String> {
        if !self.has_deadlines {
            return Ok(());
        }
        let mut records = SlotRecords::new(store, self.slot, self.cx);
        let reply = records.run(&Request::check_field_deadlines(key, self.cx));
        let Some(why) = reply.strip_prefix(b"-") else { return Ok(()) };
        let why = String::from_utf8_lossy(why.trim_ascii());
        Err(format!("key {} cannot be read whole: {why}", shown_key(self.cx.database, key)))
    }

    /// Returns the next piece, or why the key cannot be read.
    pub(crate) fn next(&mut self, store: &Store) -> Option<Result<Piece, String>> {
        let Some(walk) = &mut self.walk else { return self.failure.take().map(Err) };
        while let Some(words) = walk.request() {
            let bytes = execute(&mut SlotRecords::new(store, self.slot, self.cx), self.cx, words);
            let reply = read_reply(&bytes).ok().flatten().map_or(Reply::Null, |(reply, _)| reply);
            walk.take(&reply, End(self.cx.now_ms));
        }
        walk.pop()
    }
}
