//! Reads a server's folder without a server, and without changing it.
//!
//! A collection is read by the commands that a server would run, on the folder's records. So this file
//! knows nothing of pages. The folder's keys are in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bitcask::{Config, Lsn, Op, ReadOnlyDisk, SlotId, Store, Write};
use cluster::txn::{Edit, committed_edits};
use redis::{
    CallContext, Current, Failure, FieldExpiry, Outcome, Records, Request, Version, Written,
};
use resp::{Reply, read_reply};

use crate::data::entry::End;
use crate::data::piece::{Piece, shown_key};
use crate::data::walk::Walk;
use crate::server_info::CEILINGS;

/// Opens a folder without changing it.
pub(crate) fn open(folder: &Path) -> io::Result<Store> {
    let disk = Arc::new(ReadOnlyDisk::open(folder)?);
    let config = Config {
        key_len_max: Config::KEY_LEN_CEILING,
        value_len_max: Config::VALUE_LEN_CEILING,
        cache_len: 0,
        reserve_len: 0,
        has_background: false,
        ..Config::default()
    };
    let (store, _) = Store::open_on(disk, config).map_err(io::Error::other)?;
    Ok(store)
}

/// Publishes a slot's pending records. They may have been acknowledged: a server learns that a little
/// later. A copy has all of an atomic batch or nothing (R25), so this splits none.
pub(crate) fn publish_pending(store: &Store, slot: SlotId) {
    for pending in store.pending(slot) {
        store.publish_pending(slot, pending.lsn, &pending.key);
    }
}

/// Gives a slot the state that a server would serve: with its pending records, and with the changes
/// of open votes that are committed (R69). These stay in memory.
pub(crate) fn settle(store: &Store, slot: SlotId) -> io::Result<()> {
    publish_pending(store, slot);
    let read = |slot: cluster::SlotId, key: &[u8]| {
        let Some(slot) = SlotId::new(slot.index()).filter(|slot| store.has_slot(*slot)) else {
            return Ok(None);
        };
        publish_pending(store, slot);
        store.record(slot, key).map(|record| record?.value)
    };
    let Some(id) = cluster::SlotId::new(slot.index()) else { return Ok(()) };
    let edits = committed_edits(id, read).map_err(io::Error::other)?;
    if edits.is_empty() {
        return Ok(());
    }
    let lsn = Lsn(store.highest_lsn().0.saturating_add(1));
    let mut writes = Vec::with_capacity(edits.len());
    for Edit { key, value, expires_at_ms } in &edits {
        let op = value.as_deref().map_or(Op::Delete, Op::Put);
        writes.push(Write { slot, lsn, key, op, expires_at_ms: *expires_at_ms, request: None });
    }
    store.publish(store.append(&writes).map_err(io::Error::other)?);
    Ok(())
}

/// Reads each collection in `folder` whose name `is_wanted`. Returns why some cannot be read.
pub(crate) fn broken_collections(
    folder: &Path,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<String>> {
    let (store, mut broken) = (open(folder)?, Vec::new());
    for slot in SlotId::all().filter(|slot| store.has_slot(*slot)) {
        settle(&store, slot)?;
        for record in store.records(slot, Lsn::default()).map_err(io::Error::other)? {
            let record = record.map_err(io::Error::other)?;
            let is_head = record.value.is_some_and(|value| names::is_head(&value));
            let key = names::key_in(&record.key).filter(|_| is_head && is_wanted(&record.key));
            let Some((database, key)) = key else { continue };
            let mut collection = Collection::new(&store, slot, database, key, None);
            collection.walk.iter_mut().for_each(Walk::include_ranks);
            let failure = std::iter::from_fn(|| collection.next(&store)).find_map(Result::err);
            broken.extend(failure.or_else(|| collection.check_deadlines(&store, key).err()));
        }
    }
    Ok(broken)
}

/// A collection that is being read.
pub(crate) struct Collection {
    slot: SlotId,
    /// Its time stands still, so that the key does not expire half way.
    cx: CallContext,
    /// `None` if the key has expired, or its head cannot be read.
    walk: Option<Walk>,
    failure: Option<String>,
    /// Whether it is a hash with expiring fields.
    has_deadlines: bool,
}

impl Collection {
    /// Begins with a key whose head is in `slot`, in a record that expires at `end`.
    pub(crate) fn new(
        store: &Store,
        slot: SlotId,
        database: u8,
        key: &[u8],
        end: Option<End>,
    ) -> Self {
        let mut cx = CallContext::new(CEILINGS);
        (cx.database, cx.now_ms) = (database, End::after(Duration::ZERO).0);
        let mut records = SlotRecords::new(store, slot, cx);
        let reply = execute(&mut records, cx, vec![b"TYPE".into(), key.into()]);
        let name = String::from_utf8_lossy(reply.get(1..).unwrap_or_default().trim_ascii());
        // The record of a hash may expire with its last field, which is not the key's own expiry.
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

    /// Reads the pages that order a hash's fields by deadline, which its pieces do not need.
    fn check_deadlines(&self, store: &Store, key: &[u8]) -> Result<(), String> {
        if !self.has_deadlines {
            return Ok(());
        }
        let mut reply = Vec::new();
        let mut records = SlotRecords::new(store, self.slot, self.cx);
        _ = Request::check_field_deadlines(key, self.cx).run(&mut records, &mut reply);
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

/// Executes a command that reads, and returns its reply.
fn execute(records: &mut SlotRecords<'_>, cx: CallContext, words: Vec<Vec<u8>>) -> Vec<u8> {
    let mut reply = Vec::new();
    match Request::parse(words.into_iter().map(Into::into).collect(), cx) {
        Ok(request) => _ = request.run(records, &mut reply),
        Err(Failure(why)) => reply = format!("-{why}\r\n").into_bytes(),
    }
    reply
}

/// The records of one slot. A collection's pages are in that of its head.
struct SlotRecords<'s> {
    store: &'s Store,
    slot: SlotId,
    now_ms: u64,
    /// What the last record that was read says about expiring fields.
    field_expiry: Option<FieldExpiry>,
}

impl<'s> SlotRecords<'s> {
    fn new(store: &'s Store, slot: SlotId, cx: CallContext) -> Self {
        Self { store, slot, now_ms: cx.now_ms, field_expiry: None }
    }
}

impl Records for SlotRecords<'_> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        let record = self.store.record(self.slot, key).map_err(|error| format!("ERR {error}"))?;
        let live = record.filter(|it| it.expires_at_ms.is_none_or(|ms| ms > self.now_ms));
        self.field_expiry = live.as_ref().and_then(|it| FieldExpiry::in_head(it.value.as_ref()?));
        look(live.as_ref().and_then(|record| {
            Some(Current { value: record.value.as_ref()?, expires_at_ms: record.expires_at_ms })
        }));
        Ok(())
    }

    fn version(&mut self, key: &[u8], _: u64) -> Outcome<Version> {
        let number = self.store.entry(self.slot, key).map_or(0, |entry| entry.lsn.0);
        let mut is_live = false;
        self.read(key, &mut |current| is_live = current.is_some())?;
        Ok(Version { number, is_live })
    }

    fn write(&mut self, _: &[u8], _: Written) {
        unreachable!("a walk only reads");
    }
}
