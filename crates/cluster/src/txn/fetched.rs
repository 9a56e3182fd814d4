//! Runs an update on the keys that an attempt has read.
//!
//! A key that has not been read seems to have no value, and the run goes on. So one run finds most of the
//! keys that are missing. They are read together, and the update runs again.

use std::collections::{BTreeMap, BTreeSet};

use hashring::Ring;
use names::token_of;

use crate::event::Refusal;
use crate::rules::pages::stands_for_itself;
use crate::storage_types::Entry;
use crate::txn::steps::{Edit, Found};
use crate::types::{Bytes, SlotId};
use crate::update::{Compute, Current, NewState, Records};

/// The keys that an attempt has read, with their slots.
pub(super) type Fetched = BTreeMap<Bytes, (SlotId, Found)>;

/// What a run has brought.
#[derive(Debug, Default)]
pub struct Ran {
    pub(super) reply: Vec<u8>,
    pub(super) edits: Vec<(SlotId, Edit)>,
    /// The keys that it has read or written, with their slots.
    pub(super) used: BTreeMap<Bytes, SlotId>,
    /// How many of them are no pages.
    key_count: usize,
    /// Those that it has read, and that were not there. The run then counts for nothing.
    pub(super) missed: BTreeSet<Bytes>,
    /// Whether it has used more keys than it may.
    pub(super) is_over: bool,
    /// Whether it was stopped by the short time limit.
    pub(super) wants_time: bool,
}

struct Run<'a> {
    fetched: &'a Fetched,
    ring: &'a Ring,
    key_count_max: usize,
    is_long: bool,
    ran: Ran,
}

/// Runs an update.
pub(super) fn run(
    compute: &dyn Compute,
    (fetched, ring): (&Fetched, &Ring),
    first: &[u8],
    (key_count_max, is_long): (usize, bool),
) -> Ran {
    let mut run = Run { fetched, ring, key_count_max, is_long, ran: Ran::default() };
    run.ran.reply = compute.run(run.slot_of(first), first, &mut run);
    run.ran
}

impl<'a> Run<'a> {
    /// Notes that a key is used, and returns it as it is shared.
    fn use_key(&mut self, slot: SlotId, key: &[u8]) -> Result<Bytes, Refusal> {
        if let Some((key, _)) = self.ran.used.get_key_value(key) {
            return Ok(key.clone());
        }
        self.ran.key_count += usize::from(stands_for_itself(key));
        if self.ran.key_count > self.key_count_max {
            self.ran.is_over = true;
            return Err(Refusal::TooManyKeys);
        }
        let key = self.fetched.get_key_value(key).map_or_else(|| key.into(), |it| it.0.clone());
        self.ran.used.insert(key.clone(), slot);
        Ok(key)
    }

    fn find(
        &mut self,
        slot: SlotId,
        key: &[u8],
        wants_value: bool,
    ) -> Result<Option<&'a Found>, Refusal> {
        let key = self.use_key(slot, key)?;
        let found = self.fetched.get(&key).map(|(_, found)| found);
        let found = found.filter(|found| !(wants_value && found.is_live && found.value.is_none()));
        self.ran.missed.extend(found.is_none().then_some(key));
        Ok(found)
    }
}

impl Records for Run<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.fetched.get(key).map_or_else(|| self.ring.slot_of(token_of(key)), |it| it.0)
    }

    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        look(self.find(slot, key, true)?.and_then(|found| {
            let Found { version, expires_at_ms, .. } = *found;
            Some(Current { value: found.value.as_deref()?, expires_at_ms, version })
        }));
        Ok(())
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        Ok(self.find(slot, key, false)?.map(|found| Entry {
            lsn: found.version,
            is_live: found.is_live && found.expires_at_ms.is_none_or(|at| at > now_ms),
        }))
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        let (value, expires_at_ms) = state.parts();
        if state != NewState::Same
            && let Ok(key) = self.use_key(slot, key)
        {
            self.ran.edits.push((slot, Edit { key, value: value.map(Bytes::from), expires_at_ms }));
        }
    }

    fn leave(&mut self) -> bool {
        self.ran.wants_time = !self.is_long;
        self.ran.wants_time
    }
}
