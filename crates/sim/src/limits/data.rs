//! The data of the eviction simulation: it runs Redis's commands on a real engine, and
//! independently recounts the live bytes.
//!
//! All copies are equal, so one store stands for them. The recount does not use the engine's own
//! counts. It reads each changed key in full, and adds up the records that this read needs.

use std::collections::{BTreeMap, BTreeSet};

use bitcask::{Config, Lsn, SimWorld, Store, Write};
use cluster::SlotId;
use eviction::Candidate;
use record_names::{PagesId, is_page, token_of};
use records::{Current, Entry, Look, NewState, Records, Refusal};
use redis::Request;
use redis::run::RunSettings;

use crate::workloads::transactions::context;

pub const SLOT_COUNT: u16 = 16;

/// An expiry long after the end of any run, even by the engine's clock.
pub const FAR_FUTURE_MS: u64 = 4_102_444_800_000;

/// The maximum length of a leaf. It is small, so that a collection of a few kilobytes has dozens of
/// leaves.
const LEAF_LEN_MAX: usize = 256;

/// A record that has a value.
struct Stored {
    value: Vec<u8>,
    expires_at_ms: Option<u64>,
    record_len: u64,
}

/// The records that a key needs, and their bytes.
struct Live {
    names: BTreeSet<Vec<u8>>,
    len: u64,
}

pub struct Data {
    pub store: Store,
    records: BTreeMap<Vec<u8>, Stored>,
    live: BTreeMap<Vec<u8>, Live>,
    /// The true bytes of all keys and their pages.
    pub live_len: u64,
    /// The true bytes of each slot's keys and their pages.
    pub live_lens: [u64; SLOT_COUNT as usize],
    /// The bytes of all values that were ever written.
    pub written_len: u64,
    last_lsn: u64,
    /// The records that the current request has read, and the keys that it has written.
    read_names: BTreeSet<Vec<u8>>,
    written_keys: Vec<Vec<u8>>,
}

pub fn slot_of(name: &[u8]) -> u16 {
    (token_of(name).0 >> (u128::BITS - SLOT_COUNT.ilog2())) as u16
}

pub fn engine_slot(slot: u16) -> bitcask::SlotId {
    bitcask::SlotId::new(slot).unwrap()
}

impl Data {
    pub fn new(seed: u64) -> Self {
        let config = Config { has_background: false, reserve_len: 0, ..Config::default() };
        let (store, _) =
            Store::open_on(std::sync::Arc::new(SimWorld::new(seed).folder("/store")), config)
                .unwrap();
        store.create_slots(&(0..SLOT_COUNT).map(engine_slot).collect::<Vec<_>>()).unwrap();
        Self {
            store,
            records: BTreeMap::new(),
            live: BTreeMap::new(),
            live_len: 0,
            live_lens: Default::default(),
            written_len: 0,
            last_lsn: 0,
            read_names: BTreeSet::new(),
            written_keys: Vec::new(),
        }
    }

    fn run(&mut self, words: &[&[u8]]) -> Vec<u8> {
        let mut cx = context();
        cx.leaf_len_max = LEAF_LEN_MAX;
        cx.cut_count_min = 2;
        let request =
            Request::parse(words.iter().map(|word| (*word).into()).collect(), cx).unwrap();
        let mut reply = Vec::new();
        self.read_names.clear();
        request.run_on(self, &RunSettings::at_ms(request.now_ms()), &mut reply);
        reply
    }

    /// Executes a command. Errors are ignored, because a failed command changes nothing.
    pub fn execute(&mut self, line: &str) {
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        self.run(&words);
        // Always recount the command's key, because a command may change a page without writing the
        // key's head record.
        self.written_keys.push(words[1].to_vec());
        self.recount();
    }

    fn recount(&mut self) {
        for key in std::mem::take(&mut self.written_keys).into_iter().collect::<BTreeSet<_>>() {
            let slot = usize::from(slot_of(&key));
            self.live_lens[slot] -= self.live.remove(&key).map_or(0, |old| old.len);
            let Some(stored) = self.records.get(&key) else { continue };
            let mut names = BTreeSet::from([key.clone()]);
            if let Some(id) = PagesId::in_head(&stored.value) {
                self.run(&[b"DUMP", &key]);
                names.append(&mut self.read_names);
                names.insert(id.anchor());
            }
            let len =
                names.iter().filter_map(|it| self.records.get(it)).map(|it| it.record_len).sum();
            self.live_lens[slot] += len;
            self.live.insert(key, Live { names, len });
        }
        self.live_len = self.live_lens.iter().sum();
    }

    /// Deletes the pages and anchors that no key needs.
    pub fn sweep(&mut self) {
        let needed: BTreeSet<_> = self.live.values().flat_map(|live| &live.names).collect();
        let dead: Vec<_> = self.records.keys().filter(|it| !needed.contains(it)).cloned().collect();
        for name in dead {
            self.write(SlotId::FIRST, &name, NewState::Absent);
        }
    }

    /// Deletes a victim, unless it has changed since it was sampled. If it was deleted, returns
    /// whether it had a time to live.
    pub fn evict(&mut self, victim: &Candidate) -> Option<bool> {
        let key = &victim.key.key[..];
        self.store.entry(engine_slot(victim.slot), key).filter(|it| it.lsn == victim.key.lsn)?;
        let has_expiry = self.records.get(key)?.expires_at_ms.is_some();
        self.write(SlotId::FIRST, key, NewState::Absent);
        self.recount();
        Some(has_expiry)
    }
}

impl Records for Data {
    fn slot_of(&self, name: &[u8]) -> SlotId {
        SlotId::new(slot_of(name)).unwrap()
    }

    fn read(&mut self, _: SlotId, name: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_names.insert(name.to_vec());
        look(self.records.get(name).map(|stored| Current {
            value: &stored.value,
            expires_at_ms: stored.expires_at_ms,
            version: Lsn(1),
        }));
        Ok(())
    }

    fn newest(&mut self, _: SlotId, name: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        Ok(Some(Entry { lsn: Lsn(1), is_live: self.records.contains_key(name) }))
    }

    fn write(&mut self, _: SlotId, name: &[u8], state: NewState) {
        self.last_lsn += 1;
        let slot = engine_slot(slot_of(name));
        let lsn = Lsn(self.last_lsn);
        let new = state.into_value();
        let write = match &new {
            Some((value, end)) => {
                Write { expires_at_ms: *end, ..Write::put(slot, lsn, name, value) }
            }
            None => Write::delete(slot, lsn, name),
        };
        self.store.publish(self.store.append(&[write]).unwrap());
        self.records.remove(name);
        if let Some((value, expires_at_ms)) = new {
            let record_len = self.store.entry(slot, name).unwrap().record_len.into();
            self.written_len += record_len;
            self.records.insert(name.to_vec(), Stored { value, expires_at_ms, record_len });
        }
        if !is_page(name) && record_names::users_key_in(name).is_some() {
            self.written_keys.push(name.to_vec());
        }
    }
}
