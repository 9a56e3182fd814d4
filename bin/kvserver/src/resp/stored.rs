//! The state machine's records, as the commands of one run see them: all expire by its time (R40).

use std::time::{Duration, Instant};

use cluster::execution::{Allowance, Exit};
use cluster::feed::{Announcer, Classes, Event};
use cluster::{Bytes, Entry, Extent, NewState, Records, Refusal, SlotId};
use eviction::Databases;
use node::wall_clock;
use redis::{Current, Failure, KeyEvent, Version, Written};

use super::connection::Reach;
use super::replies::refusal_text;
use super::server::ServerFor;

/// The records of one run.
pub(super) struct Stored<'a> {
    pub(super) records: &'a mut dyn Records,
    /// The time of the run.
    pub(super) now_ms: u64,
    /// Whether it may take long, and no vote will check for values that have expired meanwhile.
    pub(super) must_check_expiry: bool,
    /// Whether it has seen a value that may expire. A run that has seen none depends on none.
    pub(super) may_have_deadline: bool,
    pub(super) announcer: Announcer,
    /// The databases that take no more data (R93).
    pub(super) refused: Databases,
    /// The number of the client as text, if its cache needs to hear nothing of this run (R95).
    pub(super) noloop_client: &'a [u8],
    /// The way to the other servers, if the request's client is at this one.
    pub(super) reach: Option<&'a Reach>,
    /// When its batch got the locks.
    pub(super) locked_at: Option<Instant>,
}

fn failure(refusal: Refusal) -> Failure {
    refusal_text(refusal).into()
}

impl Stored<'_> {
    #[inline]
    fn read_to(
        &mut self,
        extent: Extent,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> redis::Outcome<()> {
        let mut convert = |current: Option<cluster::Current<'_>>| {
            self.may_have_deadline |= current.is_some_and(|it| it.expires_at_ms.is_some());
            look(current.map(|it| Current { value: it.value, expires_at_ms: it.expires_at_ms }));
        };
        let slot = self.records.slot_of(key);
        let read = || extent.read(self.records, slot, key, &mut convert);
        wall_clock::as_of(self.now_ms, read).map_err(failure)
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], at_ms: u64) -> Result<Option<Entry>, Refusal> {
        wall_clock::as_of(at_ms, || self.records.newest(slot, key, at_ms))
    }

    /// Returns whether a write gives a live value to a key that has expired during the run.
    fn revives(&mut self, slot: SlotId, key: &[u8], written: &Written) -> bool {
        let Some((_, expires_at_ms)) = written else { return false };
        let begun_ms = self.now_ms;
        let ended_ms = wall_clock::now_ms();
        if ended_ms <= begun_ms || expires_at_ms.is_some_and(|at_ms| at_ms <= ended_ms) {
            return false;
        }
        let mut is_live_at =
            |at_ms| matches!(self.newest(slot, key, at_ms), Ok(Some(entry)) if entry.is_live);
        !is_live_at(ended_ms) && is_live_at(begun_ms)
    }
}

impl redis::Records for Stored<'_> {
    fn read(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> redis::Outcome<()> {
        self.read_to(Extent::Whole, key, look)
    }

    fn read_outline(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> redis::Outcome<()> {
        self.read_to(Extent::Outline, key, look)
    }

    fn version(&mut self, key: &[u8], now_ms: u64) -> redis::Outcome<Version> {
        let newest = self.newest(self.records.slot_of(key), key, now_ms).map_err(failure)?;
        let Some(entry) = newest else { return Ok(Version::default()) };
        self.may_have_deadline |= entry.is_live;
        Ok(Version { number: entry.lsn.0, is_live: entry.is_live })
    }

    fn write(&mut self, key: &[u8], written: Written) {
        let slot = self.records.slot_of(key);
        let must_check = self.must_check_expiry && self.may_have_deadline && !names::is_page(key);
        if must_check && self.revives(slot, key, &written) {
            // Readers may have seen the value go, so the request runs again at a later time.
            self.records.exit(Exit::Expiry);
        }
        let state = match written {
            Some((value, expires_at_ms)) => NewState::Value { value, expires_at_ms },
            None => NewState::Absent,
        };
        self.records.write(slot, key, state);
        self.announcer.note_change(slot);
        if self.wants_class(Classes::CHANGED) && names::key_in(key).is_some() {
            self.announcer.push(slot, Event::changed(key, self.noloop_client));
        }
    }

    fn is_over_limit(&self, database: u8) -> bool {
        self.refused.has(database)
    }

    fn wants_events(&self) -> bool {
        !self.announcer.classes().with(Classes::CHANGED, false).is_empty()
    }

    fn wants_class(&self, class: u8) -> bool {
        self.announcer.classes().has(class)
    }

    fn announce(&mut self, KeyEvent { class, what, name }: KeyEvent<'_>) {
        if self.wants_class(class) {
            self.announcer.push(self.records.slot_of(name), Event { class, what, name });
        }
    }

    fn lose_events(&mut self) {
        self.announcer.give_up();
    }

    fn mark_as_drain(&mut self) {
        self.records.mark_as_drain();
    }

    fn mark(&self, key: &[u8]) -> u64 {
        self.records.commit_point(self.records.slot_of(key)).0
    }

    fn deadlines(&mut self, key: &[u8]) -> redis::Outcome<names::Deadlines> {
        self.records.deadlines(self.records.slot_of(key), key).map_err(failure)
    }

    /// A tombstone is final, so a clock that has jumped forward must not decide (R29).
    fn may_delete_expired(&self, expires_at_ms: u64) -> bool {
        expires_at_ms <= self.now_ms.min(wall_clock::merge_ms())
    }

    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.records.slot_of(key)
    }

    fn read_ahead(&mut self, id: names::PagesId, numbers: &[u64]) {
        self.records.read_ahead(id, numbers);
    }

    fn reserve(&mut self, len: usize) -> redis::Outcome<()> {
        self.records.reserve(len).map_err(failure)
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.records.exit(why)
    }

    fn allowance(&self) -> &Allowance {
        self.records.allowance()
    }

    fn note_script_time(&mut self, time: Duration) {
        self.records.note_script_time(time);
    }

    fn ask_servers(
        &mut self,
        why: Exit,
        ask: &mut dyn FnMut(&mut dyn redis::Server),
    ) -> redis::Outcome<()> {
        // A forwarded request is never a batch, so it leaves before it would need a server.
        let mut ask = || {
            if let Some(reach) = self.reach {
                ask(&mut ServerFor::Run(reach));
            }
        };
        if why == Exit::Subscribers && self.reach.is_some_and(|it| it.node.cluster().is_none()) {
            // A standalone server counts them without waiting.
            ask();
            return Ok(());
        }
        self.records.ask_servers(why, &mut ask).map_err(failure)
    }

    fn locked_at(&self) -> Option<Instant> {
        self.locked_at
    }

    fn awaited(&self, key: &[u8]) -> Vec<Bytes> {
        self.records.awaited(key)
    }
}
