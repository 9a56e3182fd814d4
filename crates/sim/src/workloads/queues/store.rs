//! A model of the store: the records of all servers, in one map.

use std::collections::BTreeMap;

use cluster::Lsn;
use cluster::execution_paths::{Exit, KnownWaits};
use cluster::{Bytes, SlotId};
use records::{Current, Entry, Look, NewState, Records, Refusal};
use redis::Request;
use redis::run::RunSettings;

pub const LISTS: [&str; 2] = ["high", "low"];
pub const STREAM: &str = "events";
pub const GROUPS: [&str; 2] = ["mail", "audit"];

#[derive(Clone, Debug, Default)]
pub struct Store {
    pub records: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Whether database 0 is pinned.
    pub pinned: record_names::Pinned,
    /// How many pages the last request has read.
    pub page_count: usize,
    /// The cached length of the stream, or `None` if a write may have changed it.
    entry_count: Option<usize>,
    /// How many entries each consumer group was given. Consumers take one at a time.
    pub given_counts: BTreeMap<Vec<u8>, usize>,
    /// The waits that blocked clients have reported. All keys count as one slot.
    pub waits: KnownWaits,
    /// Whether the last request was held back so that blocked clients can go first.
    pub is_held: bool,
    /// Whether the next request has been held back long enough, and ignores the blocked clients.
    pub ignores_waits: bool,
}

impl Store {
    /// Executes a request, and returns its reply, wrapped together with the request's notices.
    pub fn execute(&mut self, request: &Request<'_>) -> Vec<u8> {
        let mut reply = Vec::new();
        self.page_count = 0;
        self.is_held = false;
        self.entry_count.take_if(|_| {
            request.is_write() && record_names::key_of(request.key()) == STREAM.as_bytes()
        });
        let notices = request.run_on(self, &RunSettings::at_ms(request.now_ms()), &mut reply);
        if *request.call().args[0] == *b"XREADGROUP" && reply.starts_with(b"*1") {
            *self.given_counts.entry(request.call().args[2].to_vec()).or_default() += 1;
        }
        notices.around(reply)
    }

    pub fn entry_count(&mut self) -> usize {
        let count = self.entry_count.unwrap_or_else(|| {
            String::from_utf8_lossy(&self.ask(&["XLEN", STREAM])[1..]).trim().parse().unwrap()
        });
        *self.entry_count.insert(count)
    }

    /// Returns the reply to a command that only reads.
    pub fn ask(&mut self, words: &[&str]) -> Vec<u8> {
        let args = words.iter().map(|word| word.as_bytes().into()).collect();
        let mut cx = crate::workloads::transactions::context();
        cx.pinned = self.pinned;
        self.execute(&Request::parse(args, cx).unwrap())
    }

    /// Returns whether a key of database 0 has a value.
    pub fn has(&self, key: &str) -> bool {
        self.records.contains_key(&*self.pinned.name(0, key.as_bytes()))
    }
}

impl Records for Store {
    fn slot_of(&self, _: &[u8]) -> SlotId {
        SlotId::FIRST
    }

    fn read(&mut self, _: SlotId, name: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.page_count += usize::from(record_names::is_page(name));
        look(self.records.get(name).map(|value| Current {
            value,
            expires_at_ms: None,
            version: Lsn(1),
        }));
        Ok(())
    }

    fn newest(&mut self, _: SlotId, name: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        Ok(Some(Entry { lsn: Lsn(1), is_live: self.records.contains_key(name) }))
    }

    fn awaited(&self, name: &[u8]) -> Vec<Bytes> {
        if self.ignores_waits { Vec::new() } else { self.waits.conditions(SlotId::FIRST, name) }
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.is_held = why == Exit::Held;
        self.is_held
    }

    fn write(&mut self, _: SlotId, name: &[u8], state: NewState) {
        match state.into_value() {
            Some((value, _)) => self.records.insert(name.to_vec(), value),
            None => self.records.remove(name),
        };
    }

    /// The model has no other servers to wait for.
    fn ask_servers(&mut self, _: Exit, _: &mut dyn FnMut()) -> Result<(), Refusal> {
        Ok(())
    }
}
