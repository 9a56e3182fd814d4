//! Reads the keys of a backup that a client pulls. The keys come only from the files that were
//! sealed for the backup (the *cut*) and are held open, so the backup contains no later write
//! (R75).
//!
//! The server's keydir has changed since the cut, so the copy needs its own keydir. To save memory,
//! that keydir is built for a subset of the keys at a time: each *pass* reads the hint files again.
//!
//! A slot that is too large for one pass is divided into *shares*, by the hashes of its keys. A
//! page's name does not show which key owns it; only the key's head does. So a pass over a share
//! loads no pages, and postpones the keys that have pages. A second pass then loads these keys with
//! their pages.

use std::collections::{BTreeSet, HashSet};

use bitcask::{Clock, Config, Record, Result, ScanHash, SlotId, Snapshot, Store};
use cluster::Placements;
use cluster::txn::Name;
use record_names::{DATABASE_COUNT, PagesId};

use super::backups::Turn;
use super::copies;
use super::pass_plan::{PassMemory, Planned, Share, plan};

/// The approximate maximum number of names that a pass lists at once.
const NAME_COUNT_MAX: usize = 1 << 14;

/// The databases that are read if the client chooses none: the shared databases.
const SHARED_DATABASES: u64 = (1 << DATABASE_COUNT) - 1;

/// A server's data at the time of a cut. No other cut can begin while this copy exists.
#[derive(Debug)]
pub struct HeldCopy {
    snapshot: Snapshot,
    /// The transaction attempts that had committed, if the copy is opened at the commit points that
    /// all slots had at one instant (R128).
    pub(super) committed: Option<Vec<Name>>,
    /// The time of the cut. Keys that expire later are in the copy.
    pub cut_at_ms: u64,
    /// The placement of each database at the cut.
    pub placements: Placements,
    /// A bit for each database whose keys the passes return.
    pub databases: u64,
    /// The chosen slots and the memory for them, until their passes are planned.
    unplanned: Option<(BTreeSet<SlotId>, PassMemory)>,
    /// The passes that have not begun.
    passes: std::vec::IntoIter<Planned>,
    _turn: Turn,
}

/// One pass over a held copy, which loads a subset of its keys.
#[derive(Debug)]
pub struct Pass {
    /// A store that contains the keys of this pass.
    pub store: Store,
    selection: Selection,
    /// A bit for each database whose keys the pass returns.
    databases: u64,
    /// The keys of a share that are postponed until their pages are loaded.
    postponed: PagedKeys,
    unread_slots: BTreeSet<SlotId>,
    /// The next page of names in the slot that is being read.
    next_page: Option<NamePage>,
    /// The names of the last page that have not been read yet.
    unread_names: Vec<(SlotId, Vec<u8>)>,
}

/// Which keys of its slots a pass returns.
#[derive(Debug)]
enum Selection {
    All,
    /// No keys of clients. Only the servers' own records are read.
    Internal,
    /// The keys without pages in one share of this slot.
    Unpaged(SlotId, Share),
    /// The keys that an `Unpaged` pass has postponed.
    Paged(PagedKeys),
}

/// Keys that have pages.
#[derive(Debug, Default)]
struct PagedKeys {
    /// The hashes of the keys' names, which take less memory than the names. Names with the same
    /// hash are in the same share.
    hashes: HashSet<u32>,
    ids: HashSet<PagesId>,
}

/// The position at which a page of names begins.
#[derive(Clone, Copy, Debug)]
struct NamePage {
    slot: SlotId,
    database: u8,
    from: ScanHash,
}

impl HeldCopy {
    pub(super) fn new(
        snapshot: Snapshot,
        cut_at_ms: u64,
        placements: Placements,
        turn: Turn,
    ) -> Self {
        Self {
            snapshot,
            committed: None,
            cut_at_ms,
            placements,
            databases: SHARED_DATABASES,
            unplanned: None,
            passes: Vec::new().into_iter(),
            _turn: turn,
        }
    }

    /// Chooses the slots to read. The server's keys take `keys_len` bytes, and its process may grow
    /// by `headroom_len` before clients notice.
    pub fn choose(&mut self, slots: BTreeSet<SlotId>, keys_len: u64, headroom_len: u64) {
        self.unplanned = Some((slots, PassMemory { keys_len, headroom_len }));
    }

    /// Begins the next pass, if there is one. The memory of the `finished` pass is freed first.
    ///
    /// # Errors
    /// The files are damaged or cannot be read.
    pub fn next_pass(&mut self, finished: Option<Pass>) -> Result<Option<Pass>> {
        if let Some((slots, memory)) = self.unplanned.take() {
            let slot_lens = self.snapshot.keys_lens(&slots, copies::config())?;
            self.passes = plan(&slot_lens, memory).into_iter();
        }
        let (slots, selection) = match finished.and_then(Pass::into_postponed) {
            Some((slot, keys)) => ([slot].into(), Selection::Paged(keys)),
            None => match self.passes.next() {
                Some(Planned::Slots(slots)) => (slots, Selection::All),
                Some(Planned::Share(slot, share)) => {
                    ([slot].into(), Selection::Unpaged(slot, share))
                }
                None => return Ok(None),
            },
        };
        let pass = self.open(slots, selection)?;
        Ok(Some(Pass { databases: self.databases, ..pass }))
    }

    /// Opens a store with the system keys of these slots, and with no key of a client.
    ///
    /// # Errors
    /// The files are damaged or cannot be read.
    pub fn open_system_keys(&self, slots: BTreeSet<SlotId>) -> Result<Store> {
        Ok(self.open(slots, Selection::Internal)?.store)
    }

    fn open(&self, slots: BTreeSet<SlotId>, selection: Selection) -> Result<Pass> {
        let committed = self.committed.as_deref();
        Pass::open_selected(&self.snapshot, committed, slots, selection, self.cut_at_ms)
    }
}

impl Selection {
    /// Returns whether the pass needs the records of this name.
    fn needs(&self, name: &[u8]) -> bool {
        if matches!(self, Self::All) || is_internal(name) {
            return true;
        }
        match (self, PagesId::in_name(name)) {
            (Self::Unpaged(_, share), None) => share.has(name),
            (Self::Paged(keys), None) => keys.hashes.contains(&ScanHash::of(name).0),
            (Self::Paged(keys), Some(id)) => keys.ids.contains(&id),
            _ => false,
        }
    }
}

/// Returns whether a name belongs to an internal record, which may affect any key. Examples are a
/// vote, and a *clearing*, which deletes a database's keys in a slot.
fn is_internal(name: &[u8]) -> bool {
    record_names::users_key_in(name).is_none() && !record_names::is_page(name)
}

impl Pass {
    /// Opens these slots of a snapshot, with the keys that are live at `now_ms`.
    ///
    /// # Errors
    /// The files are damaged or cannot be read.
    pub fn open(snapshot: &Snapshot, slots: BTreeSet<SlotId>, now_ms: u64) -> Result<Self> {
        Self::open_selected(snapshot, None, slots, Selection::All, now_ms)
    }

    fn open_selected(
        snapshot: &Snapshot,
        committed: Option<&[Name]>,
        slots: BTreeSet<SlotId>,
        selection: Selection,
        now_ms: u64,
    ) -> Result<Self> {
        let is_read: Vec<bool> = SlotId::all().map(|slot| slots.contains(&slot)).collect();
        let is_needed = |slot: SlotId, name: &[u8]| match is_read.get(usize::from(slot.index())) {
            Some(true) => selection.needs(name),
            _ => is_internal(name),
        };
        // Open the slots and settle their votes. Start again if a vote's outcome is in a slot that
        // is not open.
        let mut opened = slots.clone();
        loop {
            let config = Config { clock: Clock::by_hand(now_ms), ..copies::config() };
            let store = snapshot.open_filtered(&opened, config, &is_needed)?;
            let opened_count = opened.len();
            // A standalone server's cut may have open votes, whose outcome is in another slot (R69).
            for slot in &slots {
                match committed {
                    Some(committed) => copies::settle_at_restore_point(&store, *slot, committed)?,
                    None => opened.extend(copies::settle(&store, *slot)?),
                }
            }
            if opened.len() == opened_count {
                return Ok(Self {
                    store,
                    selection,
                    databases: u64::MAX,
                    postponed: PagedKeys::default(),
                    unread_slots: slots,
                    next_page: None,
                    unread_names: Vec::new(),
                });
            }
        }
    }

    /// Returns the record of the next key, with its slot: a string, or the head of a collection.
    ///
    /// # Errors
    /// The record is damaged or cannot be read.
    pub fn next_key(&mut self) -> Result<Option<(SlotId, Record)>> {
        while let Some((slot, record)) = self.next_record()? {
            match (&self.selection, record.value.as_deref().and_then(PagesId::in_head)) {
                (Selection::Unpaged(..), Some(id)) => {
                    self.postponed.hashes.insert(ScanHash::of(&record.key).0);
                    self.postponed.ids.insert(id);
                }
                // This key merely has the same hash as a postponed key. The previous pass has
                // already returned it.
                (Selection::Paged(_), None) => {}
                _ => return Ok(Some((slot, record))),
            }
        }
        Ok(None)
    }

    /// Returns the record of the next key that the pass has loaded.
    fn next_record(&mut self) -> Result<Option<(SlotId, Record)>> {
        loop {
            while let Some((slot, name)) = self.unread_names.pop() {
                // If the read fails, put the name back, so that the caller can retry after a
                // repair.
                let read = self.store.record(slot, &name);
                if let Some(record) = read.inspect_err(|_| self.unread_names.push((slot, name)))? {
                    return Ok(Some((slot, record)));
                }
            }
            let databases = self.databases;
            let first_from = |slot, least| {
                let database = record_names::databases_in(databases).find(|it| *it >= least)?;
                Some(NamePage { slot, database, from: ScanHash::FIRST })
            };
            let page = self.next_page.take();
            let page = page.or_else(|| first_from(self.unread_slots.pop_first()?, 0));
            let Some(NamePage { slot, database, from }) = page else { return Ok(None) };
            let (mut names, next) = self.store.keys_from(database, slot, from, NAME_COUNT_MAX);
            // Drop the names that belong to other passes, which a settled vote may have added.
            names.retain(|name| self.selection.needs(name));
            self.unread_names = names.into_iter().map(|name| (slot, name)).collect();
            self.next_page = match next {
                Some(from) => Some(NamePage { slot, database, from }),
                None => first_from(slot, database + 1),
            };
        }
    }

    /// Ends the pass. Returns the keys that it has postponed with their slot, if there are any.
    fn into_postponed(self) -> Option<(SlotId, PagedKeys)> {
        match self.selection {
            Selection::Unpaged(slot, _) if !self.postponed.ids.is_empty() => {
                Some((slot, self.postponed))
            }
            _ => None,
        }
    }
}
