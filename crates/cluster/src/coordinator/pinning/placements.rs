//! Changes a database's placement: pins it to one slot, or spreads it over all slots again. The
//! placement changes only while the database is closed and empty (R106).
//!
//! ```text
//! open ── a command ──▶ closed ── every member has this map, and no primary has keys ──▶ open, in the other form
//!                          └───── keys, or no count in time, or a new leader ──────────▶ open, in its old form
//! ```
//!
//! Only the map's `closed` field is durable. So a new leader finds no [`Closing`], and reopens the
//! database.

use std::collections::BTreeMap;
use std::time::Duration;

use record_names::{Pinned, Placement};

use crate::coordinator::coordinator_machine::Coordinator;
use crate::coordinator::draft::Draft;
use crate::coordinator::event::{Action, Answer};
use crate::coordinator::slot_changes::Life;
use crate::map::listed::Slot;
use crate::map::placements::Placements;
use crate::types::{ServerId, Time, Version};

/// How long a database stays closed at most. Routers retry for one second longer, so no client gets
/// an error.
const CLOSED_MAX: Duration = Duration::from_secs(3);

/// Why a database's placement was not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PlacementRefusal {
    /// The database has at least this many keys.
    HasKeys(u64),
    /// Some server has not counted its keys in time.
    Uncounted,
}

/// A placement change that waits for the servers' key counts.
#[derive(Clone, Debug)]
pub(in crate::coordinator) struct Closing {
    placement: Placement,
    since: Time,
    counts: BTreeMap<ServerId, Count>,
}

/// How many keys a server counted in the slots that it leads in one version of the map.
#[derive(Clone, Copy, Debug)]
pub(in crate::coordinator) struct Count {
    pub(in crate::coordinator) version: Version,
    pub(in crate::coordinator) key_count: u64,
}

impl Coordinator {
    /// Returns why the placement of the last closed database was not changed, if this leader knows.
    #[must_use]
    pub fn placement_refusal(&self) -> Option<PlacementRefusal> {
        self.placement_refusal
    }

    /// Closes a database in order to change its placement.
    pub(in crate::coordinator) fn close_database(
        &mut self,
        now: Time,
        database: u8,
        placement: Placement,
        actions: &mut Vec<Action>,
    ) -> Answer {
        let placements = self.map.placements();
        if placements.closed.is_none() && placements.pinned.placement_of(database) == placement {
            return Answer::Already;
        }
        // Closing is pointless unless every server that must count keys can do so.
        let can_count = |slot: &Slot| {
            slot.primary.is_some() && slot.members().all(|member| self.is_seen(now, member))
        };
        if placements.closed.is_some()
            || database >= record_names::STORED_DATABASE_COUNT
            || !self.map.slots().all(|(_, slot)| can_count(slot))
        {
            return Answer::NotNow;
        }
        self.closing = Some(Closing { placement, since: now, counts: BTreeMap::new() });
        self.placement_refusal = None;
        let why = format!("operator: close database {database}");
        self.commit_placements(
            now,
            Placements { closed: Some(database), ..placements },
            &why,
            actions,
        );
        Answer::Done
    }

    /// Records a server's count of the keys in the closed database.
    pub(in crate::coordinator) fn note_count(
        &mut self,
        now: Time,
        from: Life,
        count: Count,
        actions: &mut Vec<Action>,
    ) {
        let is_current =
            self.life(from.0) == Some(from) && count.version >= self.map.placements_changed();
        if is_current && let Some(closing) = &mut self.closing {
            closing.counts.insert(from.0, count);
            self.reopen_database(now, actions);
        }
    }

    /// Reopens the closed database, if its placement is decided.
    pub(in crate::coordinator) fn reopen_database(&mut self, now: Time, actions: &mut Vec<Action>) {
        let old = self.map.placements();
        let Some(database) = old.closed else { return };
        let decided = match &self.closing {
            Some(closing) => self.decide_placement(now, closing),
            None if mutant!("a new leader that leaves a database closed") => None,
            None => Some(Err(PlacementRefusal::Uncounted)),
        };
        let Some(decided) = decided else { return };
        self.closing = None;
        self.placement_refusal = decided.err();
        let mut placements = Placements { closed: None, ..old };
        if let Ok(placement) = decided {
            placements.pinned = old.pinned.with(database, placement);
            placements.change_count = old.change_count.wrapping_add(1);
        }
        let outcome = match decided {
            Ok(Placement::Pinned) => "is pinned",
            Ok(Placement::Spread) => "is spread",
            Err(PlacementRefusal::HasKeys(_)) => "keeps its placement, because it has keys",
            Err(PlacementRefusal::Uncounted) => {
                "keeps its placement, because its keys were not counted"
            }
        };
        self.commit_placements(now, placements, &format!("database {database} {outcome}"), actions);
    }

    /// Returns the new placement, or why the database keeps its old one. Returns `None` while
    /// counts are still awaited.
    fn decide_placement(
        &self,
        now: Time,
        closing: &Closing,
    ) -> Option<Result<Placement, PlacementRefusal>> {
        let key_count =
            closing.counts.values().map(|count| count.key_count).fold(0, u64::saturating_add);
        if key_count > 0 {
            return Some(Err(PlacementRefusal::HasKeys(key_count)));
        }
        let is_counted = |slot: &Slot| {
            // A count covers a slot only if the slot has not changed since the map by which its
            // primary counted.
            let count = slot.primary_id().and_then(|primary| closing.counts.get(&primary));
            count.is_some_and(|count| count.version >= slot.changed)
                && (slot.members().all(|member| closing.counts.contains_key(&member))
                    || mutant!("a form changed before a replica has the map"))
        };
        if self.map.slots().all(|(_, slot)| is_counted(slot))
            || !closing.counts.is_empty() && mutant!("a form changed after the first count")
        {
            return Some(Ok(closing.placement));
        }
        (now.since(closing.since) >= CLOSED_MAX).then_some(Err(PlacementRefusal::Uncounted))
    }

    fn commit_placements(
        &mut self,
        now: Time,
        placements: Placements,
        why: &str,
        actions: &mut Vec<Action>,
    ) {
        let mut draft = Draft::new(&self.map);
        draft.set_placements(placements);
        let entry = draft.finish(why);
        self.commit(now, entry, actions);
    }

    /// Pins the databases that `--pin` names. This is part of the decision that founds the cluster,
    /// when no key exists yet.
    pub(in crate::coordinator) fn draft_first_placements(&self, draft: &mut Draft<'_>) {
        let pinned = self.settings.pinned;
        if pinned != Pinned::NONE {
            draft.set_placements(Placements { pinned, closed: None, change_count: 1 });
        }
    }

    /// Returns a warning if `--pin` has had no effect, and no operator has chosen a placement
    /// since.
    pub(in crate::coordinator) fn unused_pin_hint(&self) -> Option<String> {
        let database = self.settings.pinned.iter().next()?;
        (self.is_founded() && self.map.placements().change_count == 0).then(|| {
            format!(
                "--pin had no effect, because the cluster began without it, or with data: \
                 run `kvclient cluster pin {database}`"
            )
        })
    }
}
