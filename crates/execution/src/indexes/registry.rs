//! This server's indexes: one for each definition, unless the index was unloaded for lack of memory
//! (R175).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use bitcask::reserved::cleared_database;
use bitcask::{Observer, SLOT_COUNT, SlotId, Store};
use crossbeam_channel::{Receiver, Sender, bounded};
use eviction::{Holdings, Report, Rules};
use record_names::PagesId;
use redis::indexes::{Catalog, Definition, KnownIndexes};
use search::schema::KeyType;
use search::{LiveIndex, Progress, Summary, View};

use super::memory::{IndexMemory, IndexSize};
use super::pages::ChangedPages;

/// The first search after this delay rebuilds an unloaded index. Each rebuild occupies a core for a
/// while, and may run out of memory again.
const REBUILD_PAUSE: Duration = Duration::from_secs(30);

/// The state of an index on this server.
#[derive(Clone, Debug)]
pub(super) enum IndexState {
    Live(Arc<LiveIndex>),
    /// The index was unloaded at this time.
    Unloaded(Instant),
    /// The index's definition cannot be parsed.
    Invalid,
}

#[derive(Clone, Debug)]
struct Kept {
    definition: Arc<Definition>,
    state: IndexState,
}

/// The owner of a database's indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    /// Whether the owner is a sibling: a closed copy of an application, which serves no clients
    /// (R159).
    pub(super) is_sibling: bool,
    /// The first stored database of the owning application. `None` for the shared databases.
    pub(super) home: Option<u8>,
}

/// A snapshot of the indexes.
#[derive(Debug, Default)]
struct Table {
    /// All indexes, by the ids of their definitions.
    by_id: BTreeMap<u64, Kept>,
    /// The live indexes by database, so that a write pays only for its own database's indexes.
    by_database: BTreeMap<u8, Vec<Arc<LiveIndex>>>,
    /// The live indexes of hashes.
    of_hashes: Vec<Arc<LiveIndex>>,
}

impl Table {
    fn new(by_id: BTreeMap<u64, Kept>) -> Self {
        let mut table = Self::default();
        for Kept { definition, state } in by_id.values() {
            let IndexState::Live(index) = state else { continue };
            table.by_database.entry(definition.database).or_default().push(Arc::clone(index));
            if definition.schema.key_type == KeyType::Hash {
                table.of_hashes.push(Arc::clone(index));
            }
        }
        Self { by_id, ..table }
    }

    fn of_database(&self, database: u8) -> impl Iterator<Item = &Arc<LiveIndex>> {
        self.by_database.get(&database).into_iter().flatten()
    }

    fn note_key(&self, slot: SlotId, name: &[u8]) {
        if let Some((database, _)) = record_names::key_in(name) {
            self.of_database(database).for_each(|index| index.note(slot.index(), name));
        }
    }
}

/// The indexes of a server.
#[derive(Debug)]
pub struct LocalIndexes {
    /// The current indexes. Every write takes this lock, so no index may be dropped while the lock
    /// is held.
    table: RwLock<Table>,
    pages: ChangedPages,
    pub(super) memory: IndexMemory,
    /// The catalog that `table` reflects. Hold this lock to change `table`.
    followed: Mutex<Arc<Catalog>>,
    wake: Sender<()>,
    pub(super) woken: Receiver<()>,
}

impl Default for LocalIndexes {
    fn default() -> Self {
        let (wake, woken) = bounded(1);
        Self {
            table: RwLock::default(),
            pages: ChangedPages::default(),
            memory: IndexMemory::default(),
            followed: Mutex::default(),
            wake,
            woken,
        }
    }
}

fn new_index(definition: &Definition) -> IndexState {
    if let Err(failure) = definition.check() {
        log::error!("in database {}: {}", definition.database, failure.0);
        return IndexState::Invalid;
    }
    IndexState::Live(Arc::new(LiveIndex::new(&definition.schema, definition.database, SLOT_COUNT)))
}

impl Kept {
    /// Returns the index's state under `definition`, the current definition with the same id.
    fn into_state(self, definition: &Definition) -> IndexState {
        if definition.args == self.definition.args {
            return self.state;
        }
        let is_extended = definition.args.starts_with(&self.definition.args);
        match self.state {
            IndexState::Live(index) if is_extended && definition.flaw.is_none() => {
                index.extend(&definition.schema);
                IndexState::Live(index)
            }
            _ => new_index(definition),
        }
    }
}

impl LocalIndexes {
    /// Makes the thread read the definitions now.
    pub(crate) fn wake(&self) {
        // A full channel means that a wake-up is already pending.
        self.wake.try_send(()).unwrap_or_default();
    }

    fn table(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn live(&self) -> Vec<(Arc<Definition>, Arc<LiveIndex>)> {
        let live_in = |kept: &Kept| match &kept.state {
            IndexState::Live(index) => Some((Arc::clone(&kept.definition), Arc::clone(index))),
            _ => None,
        };
        self.table().by_id.values().filter_map(live_in).collect()
    }

    /// Returns the approximate memory use of all indexes, in bytes.
    #[must_use]
    pub fn memory_len(&self) -> u64 {
        self.table().by_database.values().flatten().map(|index| index.memory_len() as u64).sum()
    }

    /// Summarizes each index of a stored database for operators, restricted to `view`.
    pub(crate) fn summaries(
        &self,
        database: u8,
        view: &View<'_>,
    ) -> Vec<(Arc<Definition>, Summary)> {
        let is_wanted = |kept: &&Kept| kept.definition.database == database;
        let wanted: Vec<_> = self.table().by_id.values().filter(is_wanted).cloned().collect();
        let describe = |Kept { definition, state }| match state {
            IndexState::Live(index) => (definition, index.glance(view)),
            _ => (definition, Summary { is_unloaded: true, ..Summary::default() }),
        };
        wanted.into_iter().map(describe).collect()
    }

    /// Returns the number of indexes that are unloaded for lack of memory.
    pub(crate) fn unloaded_count(&self) -> usize {
        self.table().by_id.values().filter(|it| matches!(it.state, IndexState::Unloaded(_))).count()
    }

    /// Returns this server's eviction report, with the indexes counted as data.
    pub(crate) fn report(&self, server: u128, rules: &Rules, holdings: Holdings) -> Report {
        let sizes = self.live().into_iter().map(|(definition, index)| IndexSize {
            database: definition.database,
            memory_len: index.memory_len() as u64,
            used_len: index.used_len() as u64,
        });
        self.memory.report(server, rules, holdings, sizes)
    }

    /// Records that no policy evicts, and so no more reports will follow.
    pub(crate) fn forget_caches(&self) {
        self.memory.forget_caches();
    }

    /// Notifies the indexes of the keys whose pages were published, until `is_late` returns `true`.
    pub(super) fn note_pages(&self, store: &Store, is_late: &dyn Fn() -> bool) -> Progress {
        let buf = &mut Vec::new();
        self.note_owners(is_late, |slot, anchor| {
            Some(store.get(slot, anchor, buf).ok()??.value.to_vec())
        })
    }

    /// Notifies the indexes of the keys that own changed pages. `read` returns an anchor's value,
    /// which is the name of its key.
    fn note_owners(
        &self,
        is_late: &dyn Fn() -> bool,
        mut read: impl FnMut(SlotId, &[u8]) -> Option<Vec<u8>>,
    ) -> Progress {
        self.pages.take(is_late, |slot, id| {
            // Skip an anchor that is still missing. When it arrives, it is recorded like a page.
            if let Some(name) = read(slot, &id.anchor()) {
                self.table().note_key(slot, &name);
            }
        })
    }

    /// Applies `change` to a copy of the table, and swaps the copy in. Removed indexes are dropped
    /// after the locks are released, because dropping is slow.
    fn change(&self, change: impl FnOnce(&mut Arc<Catalog>, &mut BTreeMap<u64, Kept>)) {
        let mut followed = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        let mut kept = self.table().by_id.clone();
        change(&mut followed, &mut kept);
        let mut table = Table::new(kept);
        std::mem::swap(&mut table, &mut self.table.write().unwrap_or_else(PoisonError::into_inner));
        drop(followed);
    }

    /// Creates an index for each new definition, extends existing indexes by their added fields,
    /// and drops the indexes whose definitions are gone.
    pub(super) fn follow(self: &Arc<Self>, known: &KnownIndexes, store: &Store) {
        self.change(|followed, kept| {
            // Get the catalog under the lock, so that it is no older than `followed`.
            let catalog = known.get();
            if Arc::ptr_eq(followed, &catalog) {
                return;
            }
            let mut old = std::mem::take(kept);
            for definition in &catalog.definitions {
                // Observe the store only once an index exists, so that writes pay nothing before
                // that.
                store.observe(Arc::clone(self) as Arc<dyn Observer>);
                let state = match old.remove(&definition.id) {
                    Some(known) => known.into_state(definition),
                    None => new_index(definition),
                };
                kept.insert(definition.id, Kept { definition: Arc::clone(definition), state });
            }
            *followed = catalog;
        });
    }

    /// Returns an index's definition and state; `None` if this server does not know the definition.
    pub(super) fn get(&self, id: u64) -> Option<(Arc<Definition>, IndexState)> {
        let kept = self.table().by_id.get(&id).cloned()?;
        Some((kept.definition, kept.state))
    }

    /// Starts to rebuild an index, if it was unloaded long enough ago.
    pub(super) fn revive(&self, id: u64) {
        let is_due = |state: &IndexState| matches!(state, IndexState::Unloaded(at) if at.elapsed() >= REBUILD_PAUSE);
        if self.get(id).is_some_and(|(_, state)| is_due(&state)) {
            self.change(|_, kept| {
                if let Some(kept) = kept.get_mut(&id).filter(|kept| is_due(&kept.state)) {
                    kept.state = new_index(&kept.definition);
                }
            });
            self.wake();
        }
    }

    /// Unloads indexes until the rest fit into `len_max` bytes. Siblings lose their indexes first.
    /// Then the owner whose indexes use the most memory loses its largest, so that no application
    /// can take another's fair share.
    pub(super) fn limit(&self, len_max: u64, owner_of: impl Fn(u8) -> Owner) {
        while self.memory_len() > len_max {
            let mut by_owner = BTreeMap::<Owner, Vec<_>>::new();
            for (definition, index) in self.live() {
                let lens = by_owner.entry(owner_of(definition.database)).or_default();
                lens.push((index.memory_len(), definition));
            }
            let sum_of = |lens: &Vec<(usize, _)>| lens.iter().map(|(len, _)| len).sum::<usize>();
            let owners = by_owner.into_iter();
            let fullest = owners.max_by_key(|(owner, lens)| (owner.is_sibling, sum_of(lens)));
            let fullest = fullest.map_or_default(|(_, lens)| lens);
            let Some((len, largest)) = fullest.into_iter().max_by_key(|(len, _)| *len) else {
                return;
            };
            log::warn!(
                "unloaded the index {} of database {}, whose searches get OOM: it took {} MiB, and the keys leave {} MiB to all indexes; raise --max-memory",
                largest.name.escape_ascii(),
                largest.database,
                len >> 20,
                len_max >> 20
            );
            self.change(|_, kept| {
                kept.entry(largest.id)
                    .and_modify(|it| it.state = IndexState::Unloaded(Instant::now()));
            });
        }
    }
}

impl Observer for LocalIndexes {
    fn published(&self, slot: SlotId, key: &[u8]) {
        let table = self.table();
        if let Some(database) = cleared_database(key) {
            table.of_database(database).for_each(|index| index.note_slot(slot.index()));
        } else if let Some(id) = PagesId::in_name(key) {
            if !table.of_hashes.is_empty() && !self.pages.try_note(slot, id) {
                table.of_hashes.iter().for_each(|index| index.note_slot(slot.index()));
            }
        } else {
            table.note_key(slot, key);
        }
    }

    fn dropped(&self, slot: SlotId) {
        self.table().by_database.values().flatten().for_each(|index| index.note_slot(slot.index()));
    }
}

#[cfg(test)]
mod tests {
    use redis::indexes::Aliases;
    use search::Schema;

    use super::*;

    /// Returns empty indexes of hashes in these databases. Their ids count from 0.
    fn indexes_in(databases: &[u8]) -> LocalIndexes {
        let schema = Arc::new(Schema::parse(&[b"SCHEMA", b"a", b"TAG"]).unwrap());
        let indexes = LocalIndexes::default();
        indexes.change(|_, kept| {
            for (id, database) in (0..).zip(databases.iter().copied()) {
                let schema = Arc::clone(&schema);
                let definition = Definition {
                    id,
                    database,
                    name: Vec::new(),
                    aliases: Aliases::new(),
                    args: Vec::new(),
                    schema,
                    flaw: None,
                };
                let state = new_index(&definition);
                kept.insert(id, Kept { definition: Arc::new(definition), state });
            }
        });
        indexes
    }

    fn publish(indexes: &LocalIndexes, name: &[u8]) {
        indexes.published(SlotId::new(0).unwrap(), name);
    }

    #[test]
    fn a_write_to_another_database_is_not_recorded_by_any_index_r175() {
        let indexes = indexes_in(&[1; 256]);
        publish(&indexes, &record_names::of_key(2, b"sorted"));
        publish(&indexes, &PagesId(1).page(7));
        assert_eq!(indexes.memory_len(), 0);
        publish(&indexes, &record_names::of_key(1, b"hash"));
        assert!(indexes.live().iter().all(|(_, index)| index.memory_len() > 0));
    }

    #[test]
    fn pages_that_arrive_without_their_head_mark_their_key_with_one_anchor_read_r175() {
        let indexes = indexes_in(&[1, 1, 2]);
        (0..100).for_each(|number| publish(&indexes, &PagesId(1).page(number)));
        let mut anchors = Vec::new();
        let progress = indexes.note_owners(&|| false, |_, anchor| {
            anchors.push(anchor.to_vec());
            Some(record_names::of_key(1, b"hash").into())
        });
        assert_eq!((progress, anchors), (Progress::Done, vec![PagesId(1).anchor()]));
        let have_notes = indexes.live().into_iter().map(|(_, index)| index.memory_len() > 0);
        assert_eq!(Vec::from_iter(have_notes), [true, true, false]);
    }

    #[test]
    fn a_siblings_index_is_unloaded_before_a_larger_index_that_serves_clients_r175() {
        let indexes = indexes_in(&[1, 2]);
        publish(&indexes, &record_names::of_key(1, &[b'k'; 9000]));
        publish(&indexes, &record_names::of_key(2, &[b'k'; 1000]));
        let owner_of = |database| Owner { is_sibling: database == 2, home: Some(database) };
        indexes.limit(indexes.memory_len() - 1, owner_of);
        assert_eq!(Vec::from_iter(indexes.live().iter().map(|(it, _)| it.database)), [1]);
    }
}
