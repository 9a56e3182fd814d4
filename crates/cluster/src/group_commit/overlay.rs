//! The records as a member sees them: the stored ones, under the changes of the members before it.
//!
//! A member's own changes are added only when it has ended within its limits. So one that leaves
//! is undone alone (R67).

use std::collections::BTreeMap;

use names::PagesId;

use super::member::{MemberRun, Seat};
use crate::event::Refusal;
use crate::feed::Announcement;
use crate::rules::pages::stands_for_itself;
use crate::storage_types::Entry;
use crate::types::{Bytes, Lsn, SlotId};
use crate::update::{Current, NewState, Records};

/// The version of a key that an earlier member has changed. It is above all that a client has seen,
/// so `WATCH` fails also if the old value was restored.
const UNCOMMITTED: Lsn = Lsn(u64::MAX);

/// The sizes at which members leave a group. Tests make them tiny.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most reads and writes of one member: a few milliseconds of them.
    pub access_count: usize,
    /// Most bytes that one member reads and writes, and most memory that it needs.
    pub member_len: usize,
    /// Longest reply. A longer one needs memory that only its own connection can claim.
    pub reply_len: usize,
    /// Bytes of changes and replies after which the other members go to the next group.
    pub group_len: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            access_count: 2048,
            member_len: 1 << 20,
            reply_len: (256 << 10) - 1,
            group_len: 1 << 20,
        }
    }
}

#[derive(Debug)]
struct Change {
    slot: SlotId,
    state: NewState,
}

/// How the run of a member has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Stays,
    /// It is long or large.
    Leaves,
    /// A stored record could not be read, so the whole run counts for nothing.
    RunFailed,
}

/// The changes of a group's run so far.
pub(super) struct Overlay<'a> {
    stored: &'a mut dyn Records,
    limits: Limits,
    changes: BTreeMap<Vec<u8>, Change>,
    announcements: BTreeMap<SlotId, Announcement>,
    /// Whether a member has changed keys without announcing it, because it had an older setting.
    has_unannounced: bool,
    /// Bytes of the changes and the replies.
    len: usize,
}

/// The run of one member.
struct MemberRecords<'o, 'a> {
    overlay: &'o mut Overlay<'a>,
    declared: &'o [Bytes],
    run: MemberRun,
    changes: Vec<(Vec<u8>, Change)>,
    announcements: Vec<(SlotId, Announcement)>,
    access_count: usize,
    accessed_len: usize,
    verdict: Verdict,
}

impl Change {
    fn value_len(&self) -> usize {
        self.state.parts().0.map_or(0, <[u8]>::len)
    }
}

impl<'a> Overlay<'a> {
    pub(super) fn new(stored: &'a mut dyn Records, limits: Limits) -> Self {
        Self {
            stored,
            limits,
            changes: BTreeMap::new(),
            announcements: BTreeMap::new(),
            has_unannounced: false,
            len: 0,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.len > self.limits.group_len
    }

    /// Runs a member, and keeps its changes if it stays.
    pub(super) fn run(&mut self, seat: &mut Seat) -> Verdict {
        let mut records = MemberRecords {
            overlay: self,
            declared: &seat.footprint.declared,
            run: MemberRun::default(),
            changes: Vec::new(),
            announcements: Vec::new(),
            access_count: 0,
            accessed_len: 0,
            verdict: Verdict::Stays,
        };
        let reply = seat.member.run(&mut records);
        if reply.len() > records.overlay.limits.reply_len {
            records.leave();
        }
        let MemberRecords { run, changes, announcements, verdict, .. } = records;
        seat.last_run = MemberRun { reply, has_written: !changes.is_empty(), ..run };
        if verdict == Verdict::Stays || mutant!("a member that leaves is not undone") {
            self.len += seat.last_run.reply.len();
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

    fn keep(&mut self, changes: Vec<(Vec<u8>, Change)>) {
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
        for (key, Change { slot, state }) in self.changes {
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
    /// Fails if the member's run no longer counts. The kind of refusal is never shown.
    fn check(&self) -> Result<(), Refusal> {
        if self.verdict == Verdict::Stays { Ok(()) } else { Err(Refusal::NeedsLocks) }
    }

    /// Counts a read or a write against the member's limits.
    fn count(&mut self, len: usize) -> Result<(), Refusal> {
        self.access_count += 1;
        self.accessed_len += len;
        let limits = self.overlay.limits;
        if self.access_count > limits.access_count || self.accessed_len > limits.member_len {
            self.leave();
        }
        self.check()
    }

    /// Notes the slot of a key that the request does not name. Returns whether it is such a key.
    fn note_if_undeclared(&mut self, slot: SlotId, key: &[u8]) -> bool {
        let is_undeclared =
            stands_for_itself(key) && self.declared.binary_search_by(|it| (**it).cmp(key)).is_err();
        if is_undeclared {
            self.run.undeclared_slots.push(slot);
        }
        is_undeclared
    }

    /// Uses the stored records, and notes their failure.
    fn use_stored<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Records) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        self.check()?;
        work(self.overlay.stored).inspect_err(|_| self.verdict = Verdict::RunFailed)
    }
}

impl Records for MemberRecords<'_, '_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.overlay.stored.slot_of(key)
    }

    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        self.check()?;
        if self.note_if_undeclared(slot, key)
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
            self.use_stored(|stored| stored.read(slot, key, &mut look))?;
        }
        self.count(len)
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
        let change = Change { slot, state };
        if change.state != NewState::Same && self.count(key.len() + change.value_len()).is_ok() {
            self.note_if_undeclared(slot, key);
            self.changes.push((key.to_vec(), change));
        }
    }

    fn announce(&mut self, slot: SlotId, announcement: Announcement) {
        self.announcements.push((slot, announcement));
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        self.overlay.stored.read_ahead(id, numbers);
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        if len > self.overlay.limits.member_len {
            self.leave();
        }
        let group_len = self.overlay.len;
        self.use_stored(|stored| stored.reserve(group_len + len))
    }

    fn leave(&mut self) -> bool {
        if self.verdict == Verdict::Stays {
            self.verdict = Verdict::Leaves;
        }
        true
    }
}
