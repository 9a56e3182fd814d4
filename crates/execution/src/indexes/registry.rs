//! The indexes of this server: one for each definition, unless it was freed for memory (R175).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use bitcask::reserved::cleared_database;
use bitcask::{Observer, SLOT_COUNT, SlotId, Store};
use crossbeam_channel::{Receiver, Sender, bounded};
use redis::indexes::{Catalog, Definition, KnownIndexes};
use search::LiveIndex;

/// A freed index is built again by the first search after this time. Each try takes a core for a
/// while, and may end the same way.
const REBUILD_PAUSE: Duration = Duration::from_secs(30);

/// What this server has of an index.
#[derive(Clone, Debug)]
pub(super) enum IndexState {
    Live(Arc<LiveIndex>),
    /// It was freed at this time.
    Freed(Instant),
}

#[derive(Clone, Debug)]
struct Kept {
    definition: Arc<Definition>,
    state: IndexState,
}

/// The indexes of a server.
#[derive(Debug)]
pub struct LocalIndexes {
    /// By the ids of their definitions. A write holds this lock, so no index is dropped under it.
    kept: RwLock<BTreeMap<u64, Kept>>,
    /// The catalog that they follow. Whoever changes `kept` holds this lock.
    followed: Mutex<Arc<Catalog>>,
    wake: Sender<()>,
    pub(super) woken: Receiver<()>,
}

impl Default for LocalIndexes {
    fn default() -> Self {
        let (wake, woken) = bounded(1);
        Self { kept: RwLock::default(), followed: Mutex::default(), wake, woken }
    }
}

fn new_index(definition: &Definition) -> IndexState {
    IndexState::Live(Arc::new(LiveIndex::new(&definition.schema, definition.database, SLOT_COUNT)))
}

impl LocalIndexes {
    /// Makes the thread read the definitions now.
    pub(crate) fn wake(&self) {
        // A full channel wakes it already.
        self.wake.try_send(()).unwrap_or_default();
    }

    fn each_live(&self, mut visit: impl FnMut(&Arc<Definition>, &Arc<LiveIndex>)) {
        for kept in self.kept.read().unwrap_or_else(PoisonError::into_inner).values() {
            if let IndexState::Live(index) = &kept.state {
                visit(&kept.definition, index);
            }
        }
    }

    pub(super) fn live(&self) -> Vec<(Arc<Definition>, Arc<LiveIndex>)> {
        let mut live = Vec::new();
        self.each_live(|definition, index| live.push((Arc::clone(definition), Arc::clone(index))));
        live
    }

    /// Returns about how many bytes of memory all indexes hold.
    #[must_use]
    pub fn memory_len(&self) -> u64 {
        self.live().iter().map(|(_, index)| index.memory_len() as u64).sum()
    }

    /// Returns how many indexes are freed for lack of memory.
    pub(crate) fn freed_count(&self) -> usize {
        let kept = self.kept.read().unwrap_or_else(PoisonError::into_inner);
        kept.values().filter(|kept| matches!(kept.state, IndexState::Freed(_))).count()
    }

    /// Changes a copy of the indexes, and puts it in their place. Those that it lacks are dropped
    /// after the lock, because that takes long.
    fn change(&self, change: impl FnOnce(&mut Arc<Catalog>, &mut BTreeMap<u64, Kept>)) {
        let mut followed = self.followed.lock().unwrap_or_else(PoisonError::into_inner);
        let mut kept = self.kept.read().unwrap_or_else(PoisonError::into_inner).clone();
        change(&mut followed, &mut kept);
        std::mem::swap(&mut kept, &mut self.kept.write().unwrap_or_else(PoisonError::into_inner));
        drop(followed);
    }

    /// Begins an index for each new definition, and drops those whose definitions are gone.
    pub(super) fn follow(self: &Arc<Self>, known: &KnownIndexes, store: &Store) {
        self.change(|followed, kept| {
            // It is taken under the lock, so it is no older than the one that was followed.
            let catalog = known.get();
            if Arc::ptr_eq(followed, &catalog) {
                return;
            }
            let mut old = std::mem::take(kept);
            for definition in &catalog.definitions {
                // Until here a write of this server pays nothing.
                store.observe(Arc::clone(self) as Arc<dyn Observer>);
                let state =
                    old.remove(&definition.id).map_or_else(|| new_index(definition), |it| it.state);
                kept.insert(definition.id, Kept { definition: Arc::clone(definition), state });
            }
            *followed = catalog;
        });
    }

    /// Returns an index with its definition, if this server knows that.
    pub(super) fn get(&self, id: u64) -> Option<(Arc<Definition>, IndexState)> {
        let kept = self.kept.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()?;
        Some((kept.definition, kept.state))
    }

    /// Begins to build an index again, if it was freed long enough ago.
    pub(super) fn revive(&self, id: u64) {
        let is_due = |state: &IndexState| matches!(state, IndexState::Freed(at) if at.elapsed() >= REBUILD_PAUSE);
        if self.get(id).is_some_and(|(_, state)| is_due(&state)) {
            self.change(|_, kept| {
                if let Some(kept) = kept.get_mut(&id).filter(|kept| is_due(&kept.state)) {
                    kept.state = new_index(&kept.definition);
                }
            });
            self.wake();
        }
    }

    /// Frees indexes until the others fit into `len_max` bytes. The owner whose indexes hold the
    /// most loses its largest first, so no application can take another's equal part. `owner_of`
    /// returns the same for all stored databases of one owner.
    pub(super) fn limit(&self, len_max: u64, owner_of: impl Fn(u8) -> Option<u8>) {
        while self.memory_len() > len_max {
            let mut by_owner = BTreeMap::<Option<u8>, Vec<_>>::new();
            for (definition, index) in self.live() {
                let lens = by_owner.entry(owner_of(definition.database)).or_default();
                lens.push((index.memory_len(), definition));
            }
            let sum_of = |lens: &Vec<(usize, _)>| lens.iter().map(|(len, _)| len).sum::<usize>();
            let fullest = by_owner.into_values().max_by_key(sum_of).unwrap_or_default();
            let Some((len, largest)) = fullest.into_iter().max_by_key(|(len, _)| *len) else {
                return;
            };
            log::warn!(
                "freed the index {} of database {}, whose searches get OOM: it took {} MiB, and the keys leave {} MiB to all indexes; raise --max-memory",
                largest.name.escape_ascii(),
                largest.database,
                len >> 20,
                len_max >> 20
            );
            self.change(|_, kept| {
                kept.entry(largest.id)
                    .and_modify(|it| it.state = IndexState::Freed(Instant::now()));
            });
        }
    }
}

impl Observer for LocalIndexes {
    fn published(&self, slot: SlotId, key: &[u8]) {
        let cleared = cleared_database(key);
        self.each_live(|definition, index| match cleared {
            None => index.note(slot.index(), key),
            Some(database) if database == definition.database => index.note_slot(slot.index()),
            Some(_) => {}
        });
    }

    fn dropped(&self, slot: SlotId) {
        self.each_live(|_, index| index.note_slot(slot.index()));
    }
}
