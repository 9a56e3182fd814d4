//! An in-memory store of records, on which this crate's unit tests run requests.

use std::collections::BTreeMap;

use bitcask::Lsn;
use collections::{PresentValue, Written};
use hashring::SlotId;
use record_names::{Deadlines, FieldExpiry};
use records::budget::Exit;
use records::{Current, Entry, Look, NewState, Records, Refusal};

use super::keyspace::Keyspace;
use super::read_cache::ReadCache;
use super::request::Request;
use super::run_records::{RunNotes, RunRecords, RunSettings};
use crate::call::CallContext;

/// The records of one slot, with a clock that the test sets.
pub(crate) struct Store {
    /// The newest record of each key, and its lsn.
    pub(crate) records: BTreeMap<Vec<u8>, (u64, Written)>,
    pub(crate) lsn: u64,
    pub(crate) now_ms: u64,
    /// The longest value that a command may store.
    pub(crate) value_len_max: usize,
    /// Whether a request that asks to leave its execution path may do so.
    pub(crate) may_leave: bool,
    pub(crate) costs: Costs,
}

/// What the last request has read and written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Costs {
    pub(crate) read_count: usize,
    /// The bytes of the values that were read.
    pub(crate) read_len: usize,
    pub(crate) write_count: usize,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            records: BTreeMap::new(),
            lsn: 0,
            now_ms: 0,
            value_len_max: 1 << 20,
            may_leave: false,
            costs: Costs::default(),
        }
    }
}

impl Store {
    /// Returns a store in which only the key `k` has a value.
    pub(crate) fn with_value(value: &[u8]) -> Self {
        let records = [(b"k".to_vec(), (1, Some((value.to_vec(), None))))].into();
        Self { records, lsn: 1, ..Self::default() }
    }

    /// Returns a key's value, even if it has expired.
    pub(crate) fn stored(&self, key: &[u8]) -> Option<PresentValue<'_>> {
        let (value, expires_at_ms) = self.records.get(key)?.1.as_ref()?;
        Some(PresentValue { value, expires_at_ms: *expires_at_ms })
    }

    fn live(&self, key: &[u8]) -> Option<PresentValue<'_>> {
        self.stored(key).filter(|it| it.is_live_at(self.now_ms))
    }

    /// Returns the context of a command that arrives now.
    pub(crate) fn cx(&self) -> CallContext {
        let limits = protocol::Limits { key_len_max: 99, value_len_max: self.value_len_max };
        CallContext { now_ms: self.now_ms, ..CallContext::new(limits) }
    }

    /// Runs a request, and returns its reply.
    pub(crate) fn run(&mut self, request: &Request<'_>) -> Vec<u8> {
        let settings = RunSettings::at_ms(self.now_ms);
        let mut reply = Vec::new();
        self.costs = Costs::default();
        request.run_on(self, &settings, &mut reply);
        reply
    }

    /// Runs a command, and returns its reply with spaces for line ends.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        let args = line.split(' ').map(|word| word.as_bytes().into()).collect();
        let reply = self.run(&Request::parse(args, self.cx()).unwrap());
        String::from_utf8(reply).unwrap().trim_end().replace("\r\n", " ")
    }

    /// Passes `work` a keyspace that collects up to `len_max` bytes of changes. The changes are not
    /// written.
    pub(crate) fn on_keyspace<T>(
        &mut self,
        len_max: usize,
        work: impl FnOnce(&mut Keyspace<'_>) -> T,
    ) -> T {
        let settings = &RunSettings::at_ms(self.now_ms);
        let notes = &mut RunNotes::new(settings);
        let records = RunRecords { stored: self, settings, notes };
        work(&mut Keyspace::new(ReadCache::new(records), len_max))
    }
}

impl Records for Store {
    fn slot_of(&self, _: &[u8]) -> SlotId {
        SlotId::FIRST
    }

    fn read(&mut self, _: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.costs.read_count += 1;
        self.costs.read_len += self.live(key).map_or(0, |it| it.value.len());
        look(self.live(key).map(|PresentValue { value, expires_at_ms }| Current {
            value,
            expires_at_ms,
            version: Lsn(0),
        }));
        Ok(())
    }

    fn newest(&mut self, _: SlotId, key: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        let is_live = self.live(key).is_some();
        Ok(self.records.get(key).map(|(lsn, _)| Entry { lsn: Lsn(*lsn), is_live }))
    }

    fn write(&mut self, _: SlotId, key: &[u8], state: NewState) {
        self.costs.write_count += 1;
        self.lsn += 1;
        self.records.insert(key.to_vec(), (self.lsn, state.into_value()));
    }

    fn deadlines(&mut self, _: SlotId, key: &[u8]) -> Result<Deadlines, Refusal> {
        let of =
            |it: PresentValue<'_>| Deadlines::new(it.expires_at_ms, FieldExpiry::in_head(it.value));
        Ok(self.stored(key).map(of).unwrap_or_default())
    }

    fn exit(&mut self, _: Exit) -> bool {
        self.may_leave
    }
}
