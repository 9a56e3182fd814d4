//! The records as a member of a group sees them: the stored records, overlaid with the changes of
//! the earlier members.
//!
//! A member's own changes are added to the overlay only when the member has ended within its
//! limits. So a member that leaves can be undone without affecting the others (R67). A request that
//! is alone in its batch has no such limits, and its changes go straight to the transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use record_names::{PagesId, is_page};
use records::budget::{Allowance, Budget, Exit, Spent};

use super::member::{BatchMember, MemberRun, MemberState};
use crate::event::Refusal;
use crate::feed::Announcement;
use crate::rules::pages::stands_for_itself;
use crate::server::UNCOMMITTED;
use crate::storage_types::Entry;
use crate::types::{Bytes, SlotId};
use crate::update::{Current, Extent, Look, NewState, Records};

#[derive(Debug)]
struct MemberChange {
    slot: SlotId,
    state: NewState,
}

/// How the run of a member has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Stays,
    Leaves(Exit),
    /// A stored record could not be read, so the group's whole run is discarded.
    RunFailed,
}

/// The changes of a group's run so far.
pub(super) struct GroupOverlay<'a> {
    stored: &'a mut dyn Records,
    budget: &'a Budget,
    changes: BTreeMap<Vec<u8>, MemberChange>,
    announcements: BTreeMap<SlotId, Announcement>,
    /// Whether a member has changed keys without announcing their events, because it ran with an
    /// older notification setting.
    has_unannounced: bool,
    /// Bytes of the changes and the replies.
    len: usize,
}

/// The run of one member.
struct MemberRecords<'o, 'a> {
    overlay: &'o mut GroupOverlay<'a>,
    /// The keys that the request names, if it shares its batch.
    declared: Option<&'o [Bytes]>,
    run: MemberRun,
    changes: Vec<(Vec<u8>, MemberChange)>,
    announcements: Vec<(SlotId, Announcement)>,
    spent: Spent,
    verdict: Verdict,
}

impl MemberChange {
    fn value_len(&self) -> usize {
        self.state.parts().0.map_or(0, <[u8]>::len)
    }
}

impl<'a> GroupOverlay<'a> {
    pub(super) fn new(stored: &'a mut dyn Records, budget: &'a Budget) -> Self {
        Self {
            stored,
            budget,
            changes: BTreeMap::new(),
            announcements: BTreeMap::new(),
            has_unannounced: false,
            len: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.len > self.budget.batch_len
    }

    fn records_for<'o>(&'o mut self, declared: Option<&'o [Bytes]>) -> MemberRecords<'o, 'a> {
        MemberRecords {
            overlay: self,
            declared,
            run: MemberRun::default(),
            changes: Vec::new(),
            announcements: Vec::new(),
            spent: Spent::default(),
            verdict: Verdict::Stays,
        }
    }

    /// Runs a request that is alone in its batch.
    pub(super) fn run_only(mut self, member: &dyn BatchMember) -> MemberRun {
        let mut records = self.records_for(None);
        let reply = member.run(&mut records);
        MemberRun { reply, ..records.run }
    }

    /// Runs a member of a group, and keeps its changes if it stays in the group. The member leaves
    /// if its reply alone exceeds its connection's quota.
    pub(super) fn run(&mut self, state: &mut MemberState, quota_len: usize) -> Verdict {
        let mut records = self.records_for(Some(&state.footprint.declared));
        let reply = state.member.run(&mut records);
        if reply.len() > records.overlay.budget.shared_reply_len.min(quota_len) {
            records.exit(Exit::Size);
        }
        records.note_undeclared_slots();
        let MemberRecords { run, changes, announcements, verdict, .. } = records;
        state.last_run = MemberRun { reply, has_written: !changes.is_empty(), ..run };
        if verdict == Verdict::Stays || mutant!("a member that leaves is not undone") {
            self.len += state.last_run.reply.len();
            self.has_unannounced |= announcements.is_empty() && !changes.is_empty();
            self.keep(changes);
            for (slot, later) in announcements {
                self.announcements
                    .entry(slot)
                    .and_modify(|all| all.append(&later))
                    .or_insert(later);
            }
        } else if mutant!("a member that leaves undoes the others") {
            self.changes.clear();
        }
        verdict
    }

    fn keep(&mut self, changes: Vec<(Vec<u8>, MemberChange)>) {
        for (key, change) in changes {
            let key_len = key.len();
            self.len += key_len + change.value_len();
            if let Some(replaced) = self.changes.insert(key, change) {
                self.len -= key_len + replaced.value_len();
            }
        }
    }

    /// Gives the last change of each key and page to the transaction.
    pub(super) fn write(self) {
        for (key, MemberChange { slot, state }) in self.changes {
            self.stored.write(slot, &key, state);
        }
        if !self.has_unannounced {
            for (slot, announcement) in self.announcements {
                self.stored.announce(slot, announcement);
            }
        }
    }
}

impl MemberRecords<'_, '_> {
    /// Fails if the member's run will be discarded. No client ever sees this refusal.
    fn check(&self) -> Result<(), Refusal> {
        if self.verdict == Verdict::Stays { Ok(()) } else { Err(Refusal::NeedsLocks) }
    }

    fn is_shared(&self) -> bool {
        self.declared.is_some()
    }

    /// Notes why the request would not fit into a short write.
    fn note_exit(&mut self, why: Exit) {
        self.run.exit = self.run.exit.max(Some(why));
    }

    fn note_undeclared_slots(&mut self) {
        let Some([first, ..]) = self.declared else { return };
        if self.run.undeclared_slots.is_empty() {
            return;
        }
        let own = self.slot_of(first);
        let has_other = self.run.undeclared_slots.iter().any(|slot| *slot != own);
        self.note_exit(if has_other { Exit::OtherSlot } else { Exit::UndeclaredKey });
    }

    /// Compares what the request has spent with its allowance.
    fn check_spent(&mut self) -> Result<(), Refusal> {
        if self.spent.exceeds(&self.overlay.budget.short_write) {
            self.note_exit(Exit::Size);
        }
        if self.spent.exceeds(self.allowance()) {
            self.exit(Exit::Size);
        }
        self.check()
    }

    /// Counts a write, or the read of a key.
    fn count(&mut self, len: usize) -> Result<(), Refusal> {
        self.spent.add_record(len);
        self.check_spent()
    }

    /// If the request does not name `key`, notes the key's slot. Returns whether the key is
    /// undeclared.
    fn note_if_undeclared(&mut self, slot: SlotId, key: &[u8]) -> bool {
        let Some(declared) = self.declared else { return false };
        let is_undeclared =
            stands_for_itself(key) && declared.binary_search_by(|it| (**it).cmp(key)).is_err();
        if is_undeclared {
            self.run.undeclared_slots.push(slot);
        }
        is_undeclared
    }

    /// Notes that the request waits for other servers, and makes the request leave its group if
    /// `why` needs a batch of its own.
    fn exit_unless_alone(&mut self, why: Exit) {
        self.note_exit(why);
        // A listing must leave, because it would miss the uncommitted writes of the requests before
        // it (R88).
        if why.needs_own_batch() && !mutant!("a listing in a shared batch") {
            self.exit(why);
        }
    }

    /// Calls `work` with the stored records, and notes if it fails.
    fn use_stored<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Records) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        self.check()?;
        work(self.overlay.stored).inspect_err(|_| self.verdict = Verdict::RunFailed)
    }

    /// Calls `look` with the given extent of a record's value.
    #[inline]
    fn read_to(
        &mut self,
        extent: Extent,
        slot: SlotId,
        key: &[u8],
        look: Look<'_>,
    ) -> Result<(), Refusal> {
        self.check()?;
        // Do not note a read of an outline, because the next call would fetch the whole value of a
        // key that is noted as read.
        if self.note_if_undeclared(slot, key)
            && extent == Extent::Whole
            && !self.run.undeclared_reads.iter().any(|known| **known == *key)
        {
            self.run.undeclared_reads.push(key.into());
        }
        let mut len = 0;
        let mut look = |current: Option<Current<'_>>| {
            len = current.map_or(0, |current| current.value.len());
            look(current);
        };
        if let Some(change) = self.overlay.changes.get(key)
            && !mutant!("a member that misses the changes before it")
        {
            let (value, expires_at_ms) = change.state.parts();
            look(value.map(|value| Current { value, expires_at_ms, version: UNCOMMITTED }));
        } else {
            self.use_stored(|stored| extent.read(stored, slot, key, &mut look))?;
        }
        if !is_page(key) {
            return self.count(len);
        }
        self.spent.add_page(len);
        self.check_spent()
    }
}

impl Records for MemberRecords<'_, '_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.overlay.stored.slot_of(key)
    }

    fn read(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Whole, slot, key, look)
    }

    fn read_outline(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Outline, slot, key, look)
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        self.count(0)?;
        self.note_if_undeclared(slot, key);
        if let Some(change) = self.overlay.changes.get(key)
            && !mutant!("a watch that misses an earlier member")
        {
            let (value, expires_at_ms) = change.state.parts();
            let is_live = value.is_some() && expires_at_ms.is_none_or(|at_ms| at_ms > now_ms);
            return Ok(Some(Entry { lsn: UNCOMMITTED, is_live }));
        }
        self.use_stored(|stored| stored.newest(slot, key, now_ms))
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        if !self.is_shared() {
            return self.overlay.stored.write(slot, key, state);
        }
        let change = MemberChange { slot, state };
        if change.state != NewState::Same && self.count(key.len() + change.value_len()).is_ok() {
            self.note_if_undeclared(slot, key);
            self.changes.push((key.to_vec(), change));
        }
    }

    fn announce(&mut self, slot: SlotId, announcement: Announcement) {
        if self.is_shared() {
            self.announcements.push((slot, announcement));
        } else {
            self.overlay.stored.announce(slot, announcement);
        }
    }

    fn mark_as_drain(&mut self) {
        // Only a request that is alone in its batch may use a full disk's reserve, because each
        // request must be admitted separately (R65).
        if !self.is_shared() {
            self.overlay.stored.mark_as_drain();
        }
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        self.overlay.stored.read_ahead(id, numbers);
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        if len > self.allowance().memory_len {
            self.exit(Exit::Size);
        }
        let group_len = self.overlay.len;
        self.use_stored(|stored| stored.reserve(group_len + len))
    }

    fn claimed_len(&self) -> usize {
        if self.is_shared() { 0 } else { self.overlay.stored.claimed_len() }
    }

    fn exit_for_claim(&mut self, len: usize) -> bool {
        if self.is_shared() {
            self.exit(Exit::Size)
        } else {
            self.overlay.stored.exit_for_claim(len)
        }
    }

    fn allowance(&self) -> &Allowance {
        if self.is_shared() { &self.overlay.budget.shared } else { &Allowance::NOT_LONG }
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.note_exit(why);
        if !self.is_shared() {
            return self.overlay.stored.exit(why);
        }
        if self.verdict == Verdict::Stays {
            self.verdict = Verdict::Leaves(why);
        }
        true
    }

    fn lock_listing(&mut self, database: u8, needle: &[u8]) -> Result<Option<u64>, Refusal> {
        // A request that leaves its group must not take a lock on the group's behalf.
        self.exit_unless_alone(Exit::Listing);
        self.use_stored(|stored| stored.lock_listing(database, needle))
    }

    fn ask_servers(&mut self, why: Exit, ask: &mut dyn FnMut()) -> Result<(), Refusal> {
        self.exit_unless_alone(why);
        self.use_stored(|stored| stored.ask_servers(why, ask))
    }

    fn awaited(&self, key: &[u8]) -> Vec<Bytes> {
        self.overlay.stored.awaited(key)
    }

    fn note_shown_time(&mut self, shown_us: u64) {
        self.overlay.stored.note_shown_time(shown_us);
    }

    fn note_script_time(&mut self, time: Duration) {
        if time >= Allowance::NOT_LONG.script_time {
            self.note_exit(Exit::LongScript);
        } else if time >= self.overlay.budget.short_write.script_time {
            self.note_exit(Exit::Time);
        }
    }
}
