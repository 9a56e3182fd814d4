//! What this server knows of one slot: its role, the commit point, and the pending records. The
//! role changes with the map, while the records outlast the role.
//!
//! ```text
//!              told that it is complete                  all members reported, all records durable everywhere (R18)
//!   None ──▶ Learner ──▶ Replica ─▶ Primary: Reconciling ─────────────────────▶ Serving ──▶ HandingOver (R23)
//!     ▲                     ▲                      ▲ a new epoch begins it anew      │              │
//!     └─────────────────────┴──────────────────────┴──── the map says so ◀───────────┴──────────────┘
//! ```
//!
//! The map decides the role, and this file keeps the state that goes with it. The *role number*
//! rises with each new epoch of the slot, unless this server stays the primary in the same term.
//! Operations that began under an earlier number cannot finish.

use std::sync::Arc;

use super::early_replies::EarlyReplies;
use super::pending::Pending;
use super::secondary_progress::{RecordNames, Secondaries};
use super::waiters::Waiters;
use crate::permit::Permits;
use crate::rules::commits;
use crate::server::lineage::CopyStanding;
use crate::server::membership::{Damage, Moves};
use crate::storage_types::Position;
use crate::types::{Epoch, Incarnation, Lsn, ServerId, SlotId, Time};

/// A slot on this server, in any role or none.
#[derive(Debug)]
pub(crate) struct LocalSlot {
    pub(super) state: RoleState,
    /// The slot's epoch in this server's map.
    pub(super) epoch: Epoch,
    /// The commit point. This server has every committed record up to this lsn, or a newer record
    /// of the same key.
    pub(super) commit: Lsn,
    /// The lsn up to which committed records have been copied. It is above the commit point only
    /// while this server is a learner.
    pub(super) copied_upto: Lsn,
    /// The number of clients' operations since the start of the process.
    pub(super) op_count: u64,
    pub(super) slot: SlotId,
    pub(crate) pending: Pending,
    /// Rises with each new epoch, unless this server stays the primary in the same term. Operations
    /// that began under an earlier number cannot finish.
    pub(super) role_number: RoleNumber,
    /// The slot's term in this server's map.
    pub(super) term: Epoch,
    /// When this server learned of the term, or was listed in it. Silence of the primary is counted
    /// from this time at the earliest (R15).
    pub(super) listed_at: Time,
    /// The primary that has last sent this server a copy. Another primary cannot continue the
    /// transfer, because that primary may have dropped tombstones that were never sent (R5). Nor
    /// can a new incarnation of the same primary, whose disk may be older.
    pub(super) copy_source: Option<(ServerId, Incarnation)>,
    /// Whether the slot exists in the storage.
    pub(super) is_stored: bool,
    /// Whether records above the commit point are published. This happens only in a learner's copy
    /// that was never completed.
    pub(super) is_unfinished: bool,
    /// Requests below this lsn are forgotten (R24).
    pub(super) request_floor: Lsn,
    /// Whether unreadable records keep this server from filling its role. Maintained by
    /// `membership/`.
    pub(crate) damage: Damage,
    /// How far this copy can be trusted after a restart. Maintained by `lineage/`.
    pub(crate) standing: CopyStanding,
    /// The newest lsn that another member or an earlier commit point has shown to be committed,
    /// since this server became a member (R100).
    pub(crate) named_committed: Lsn,
    /// Whether a published record is an open vote. Only the primary knows which keys the vote
    /// writes, so replicas leave the slot's reads to the primary (R42).
    pub(super) has_votes: bool,
}

/// Counts the roles and terms that a server has had in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RoleNumber(pub(crate) u64);

impl RoleNumber {
    /// No map was applied to the slot yet.
    pub(super) const NONE: Self = Self(0);

    pub(super) fn advance(&mut self) {
        self.0 += 1;
    }
}

/// The slot and the epoch that a message is about. A message of an old epoch has no effect (R9).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotEpoch {
    pub(crate) slot: SlotId,
    pub(crate) epoch: Epoch,
}

/// The role of this server in the slot, with its state.
#[derive(Debug)]
pub(crate) enum RoleState {
    /// No role. Data from an earlier role may still be stored.
    None,
    /// A replica or the learner.
    Secondary(SecondaryRole),
    Primary(Box<Primary>),
}

/// The state of a replica or learner in one epoch.
#[derive(Clone, Debug)]
pub(crate) struct SecondaryRole {
    pub(crate) primary: ServerId,
    pub(crate) is_learner: bool,
    /// Whether this server was the primary in the epoch before.
    pub(crate) was_primary: bool,
    /// Whether the primary has allowed reads in this epoch.
    pub(crate) has_reads: bool,
    /// Whether the primary has forbidden reads for the rest of the epoch (R21).
    pub(crate) has_stopped_reads: bool,
}

/// The state of a primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(super) phase: Phase,
    /// The counter of the next lsn.
    pub(super) next_counter: u64,
    /// The lsn of the last sealed batch of short writes (R197).
    pub(super) last_batch: Lsn,
    /// The other servers that hold the slot.
    pub(crate) secondaries: Secondaries,
    /// Operations that wait until a record is committed, or the reply point has reached it.
    pub(super) waiters: Waiters,
    pub(super) early_replies: EarlyReplies,
    /// The change of members that is in progress. Maintained by `membership/`.
    pub(crate) moves: Moves,
    /// Records that members reported although they were deleted so long ago that even the
    /// tombstones are gone. The primary overwrites them when it begins to serve.
    pub(super) outdated_records: RecordNames,
    /// The value to which the tombstone floor rises when the current age ends (R5). An *age* is the
    /// period between two rises: see `floors`.
    pub(super) next_floor: Lsn,
    /// The last record that was appended only so that the tombstone floor can rise (R79).
    pub(super) last_filler: Lsn,
    /// How many ages in a row a missing copy has kept the tombstone floor from rising.
    pub(super) floor_wait_count: u32,
    /// The value to which the request floor rises when the current age ends (R24).
    pub(super) next_request_floor: Lsn,
    /// The next value of the request floor after a short age, if the slot has many clients by then.
    pub(super) next_crowded_floor: Lsn,
}

/// What a primary is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Reconciling with the other members. The primary does not serve the slot (R18).
    #[default]
    Reconciling,
    /// Serving reads and writes.
    Serving,
    /// Handing the slot over to another server. The primary does not serve the slot (R23).
    HandingOver { to: ServerId, since: Time },
}

impl Primary {
    /// Arranges for the commit point to be sent to all secondaries again, because a floor that
    /// travels with it has risen.
    pub(super) fn resend_commit_points(&mut self) {
        for secondary in self.secondaries.values_mut() {
            secondary.sent_commit = None;
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Stops serving the slot, so that another member can take it over (R23).
    pub(crate) fn begin_hand_over(&mut self, to: ServerId, now: Time) {
        self.phase = Phase::HandingOver { to, since: now };
    }

    /// Serves the slot again, if it was being handed over.
    pub(crate) fn cancel_hand_over(&mut self) {
        if let Phase::HandingOver { .. } = self.phase {
            self.phase = Phase::Serving;
        }
    }
}

impl LocalSlot {
    pub(crate) fn new(slot: SlotId, permits: Arc<Permits>) -> Self {
        Self {
            slot,
            state: RoleState::None,
            role_number: RoleNumber::NONE,
            epoch: Epoch(0),
            term: Epoch(0),
            listed_at: Time(0),
            commit: Lsn(0),
            copied_upto: Lsn(0),
            copy_source: None,
            is_stored: false,
            is_unfinished: false,
            request_floor: Lsn(0),
            damage: Damage::default(),
            standing: CopyStanding::default(),
            named_committed: Lsn(0),
            has_votes: false,
            op_count: 0,
            pending: Pending::new(slot, permits),
        }
    }

    pub(crate) fn slot(&self) -> SlotId {
        self.slot
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn role_number(&self) -> RoleNumber {
        self.role_number
    }

    pub(crate) fn listed_at(&self) -> Time {
        self.listed_at
    }

    pub(crate) fn has_votes(&self) -> bool {
        self.has_votes
    }

    /// Returns whether the slot has a vote, or a pending record that casts or resolves one.
    pub(crate) fn may_have_votes(&self) -> bool {
        self.has_votes || self.pending.has_first_vote()
    }

    pub(crate) fn is_stored(&self) -> bool {
        self.is_stored
    }

    pub(crate) fn op_count(&self) -> u64 {
        self.op_count
    }

    pub(crate) fn count_operation(&mut self) {
        self.op_count += 1;
    }

    pub(crate) fn commit_point(&self) -> Lsn {
        self.commit
    }

    /// Returns the lsn that this primary's next record gets.
    pub(crate) fn next_lsn(&self) -> Option<Lsn> {
        Some(self.epoch.lsn(self.primary()?.next_counter))
    }

    /// Returns whether this primary has sealed a batch whose requests are not answered yet.
    pub(crate) fn has_batch_in_flight(&self) -> bool {
        self.primary().is_some_and(|primary| primary.last_batch > self.reply_point())
    }

    pub(super) fn slot_epoch(&self) -> SlotEpoch {
        SlotEpoch { slot: self.slot, epoch: self.epoch }
    }

    pub(crate) fn role(&self) -> &RoleState {
        &self.state
    }

    pub(crate) fn primary(&self) -> Option<&Primary> {
        if let RoleState::Primary(primary) = &self.state { Some(primary) } else { None }
    }

    pub(crate) fn primary_mut(&mut self) -> Option<&mut Primary> {
        if let RoleState::Primary(primary) = &mut self.state { Some(primary) } else { None }
    }

    pub(crate) fn as_secondary(&self) -> Option<&SecondaryRole> {
        if let RoleState::Secondary(role) = &self.state { Some(role) } else { None }
    }

    /// Returns whether this server has been a learner of the slot at any time since its start.
    pub(crate) fn was_learner(&self) -> bool {
        self.copy_source.is_some()
    }

    /// Returns whether the last primary that has sent this server a copy is `primary`.
    pub(crate) fn has_learned_from(&self, primary: Option<(ServerId, Incarnation)>) -> bool {
        self.copy_source == primary
    }

    pub(super) fn is_learner(&self) -> bool {
        self.as_secondary().is_some_and(|role| role.is_learner)
    }

    pub(super) fn as_secondary_mut(&mut self) -> Option<&mut SecondaryRole> {
        if let RoleState::Secondary(role) = &mut self.state { Some(role) } else { None }
    }

    /// Returns the lsn up to which a primary can commit. Records must be durable here, up to
    /// `durable`, and on every replica (R10) and joining learner (R22).
    pub(super) fn committable(&self, durable: Position) -> Option<Lsn> {
        let primary = self.primary()?;
        let leaving = primary.moves.requested_removal();
        let mut acked_by_all = Lsn(u64::MAX);
        for (id, secondary) in primary.secondaries.iter() {
            if secondary.counts() && commits::waits_for(*id, leaving) {
                acked_by_all = acked_by_all.min(secondary.acked);
            }
        }
        let durable_here = self.pending.iter().take_while(|item| item.position <= durable);
        durable_here.map(|item| item.info.lsn).take_while(|lsn| *lsn <= acked_by_all).last()
    }
}
