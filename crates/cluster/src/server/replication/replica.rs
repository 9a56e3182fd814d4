//! One slot on one server: the server's role, the commit point, and the pending records.
//!
//! ```text
//!              told that it is complete                  all members reported, all records durable everywhere (R18)
//!   None ──▶ Learner ──▶ Backup ──▶ Primary: Reconciling ─────────────────────▶ Serving ──▶ HandingOver (R23)
//!     ▲                     ▲                      ▲ a new epoch begins it anew      │              │
//!     └─────────────────────┴──────────────────────┴──── the map says so ◀───────────┴──────────────┘
//! ```
//!
//! The map decides the role, and this file keeps the state that goes with it. The *role number*
//! rises whenever the replica begins another role or the primary's term changes. Operations that
//! began under an earlier number cannot finish.

use super::follower_progress::{Followers, RecordNames};
use super::pending::Pending;
use super::waiters::Waiters;
use crate::rules::commits;
use crate::server::lineage::CopyStanding;
use crate::server::membership::{Damage, Moves};
use crate::storage_types::Position;
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Epoch, Incarnation, Lsn, ServerId, SlotId, Time};

/// A slot on this server.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(super) state: RoleState,
    /// The slot's epoch in this server's map.
    pub(super) epoch: Epoch,
    /// The commit point. This server has every committed record up to it, or a newer one of its
    /// key.
    pub(super) commit: Lsn,
    /// The lsn up to which committed records have been copied. It is above the commit point only
    /// while this is a learner.
    pub(super) held: Lsn,
    /// Clients' operations since the start of the process.
    pub(super) op_count: u64,
    pub(super) slot: SlotId,
    pub(crate) pending: Pending,
    /// Rises with each change of role or term. Operations that began under another number no longer
    /// count.
    pub(super) role_number: RoleNumber,
    /// The slot's term in this server's map.
    pub(super) term: Epoch,
    /// When this server learned of the term, or was listed in it. Silence of the primary is counted
    /// from this time at the earliest (R15).
    pub(super) listed_at: Time,
    /// The primary that sends the copy. Another primary cannot continue it, because it may have
    /// dropped tombstones that were never sent (R5). Nor can a new incarnation, whose disk may be older.
    pub(super) held_from: Option<(ServerId, Incarnation)>,
    /// Whether the slot exists in the storage.
    pub(super) is_stored: bool,
    /// Whether records above the commit point are published. This is so only in a learner's copy
    /// that was never completed.
    pub(super) is_unfinished: bool,
    /// Requests below this lsn are forgotten (R24).
    pub(super) request_floor: Lsn,
    /// Kept by `membership/`.
    pub(crate) damage: Damage,
    /// Kept by `lineage/`.
    pub(crate) standing: CopyStanding,
    /// The newest record that a member or an earlier commit point has named as committed, since this
    /// server became a member (R100).
    pub(crate) named_committed: Lsn,
    /// Whether a published record is an open vote. Only the primary knows which keys that concerns
    /// (R42).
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

/// The slot and the epoch that a message is about. One of an old epoch has no effect (R9).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotEpoch {
    pub(crate) slot: SlotId,
    pub(crate) epoch: Epoch,
}

/// The role of this server in the slot, with its state.
#[derive(Debug)]
pub(crate) enum RoleState {
    /// None. Data from an earlier role may still be stored.
    None,
    /// Learner or replica.
    Follower(FollowerRole),
    Primary(Box<Primary>),
}

/// The state of a replica or learner in one epoch.
#[derive(Clone, Debug)]
pub(crate) struct FollowerRole {
    pub(crate) primary: ServerId,
    pub(crate) is_learner: bool,
    /// Whether this server was the primary in the epoch before.
    pub(crate) was_primary: bool,
    /// Whether the primary has allowed reads in this epoch.
    pub(crate) has_reads: bool,
    /// Whether the primary has forbidden reads for the rest of the epoch (R21).
    pub(crate) has_stopped: bool,
}

/// The state of a primary.
#[derive(Debug, Default)]
pub(crate) struct Primary {
    pub(super) phase: Phase,
    /// The counter of the next lsn.
    pub(super) next: u64,
    /// The other servers that hold the slot.
    pub(crate) followers: Followers,
    /// The lsn of the last change of several keys.
    pub(super) last_batch: Lsn,
    /// Operations that wait for a record to be committed.
    pub(super) waiters: Waiters,
    /// Kept by `membership/`.
    pub(crate) moves: Moves,
    /// Records that members reported although they were deleted so long ago that even the
    /// tombstones are gone. They are overwritten.
    pub(super) outdated: RecordNames,
    /// The next value of the tombstone floor, after another age (R5).
    pub(super) next_floor: Lsn,
    /// The last record that was appended only so that the tombstone floor can rise (R79).
    pub(super) filler: Lsn,
    /// How many ages in a row a missing copy has kept the tombstone floor from rising.
    pub(super) floor_waits: u32,
    /// The next value of the request floor, after another age (R24).
    pub(super) next_request_floor: Lsn,
    /// The same after a short age, if the slot has many clients by then.
    pub(super) next_crowded_floor: Lsn,
}

/// What a primary is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Reconciling with the other members. It does not serve the slot (R18).
    #[default]
    Reconciling,
    /// Serving.
    Serving,
    /// Handing the slot over to another server. It does not serve the slot (R23).
    HandingOver { to: ServerId, since: Time },
}

impl Primary {
    /// Sends the commit point to all followers again, because a floor that is sent with it has
    /// risen.
    pub(super) fn resend_commit_points(&mut self) {
        for follower in self.followers.values_mut() {
            follower.sent_commit = None;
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

impl Replica {
    pub(crate) fn new(slot: SlotId) -> Self {
        Self {
            slot,
            state: RoleState::None,
            role_number: RoleNumber::NONE,
            epoch: Epoch(0),
            term: Epoch(0),
            listed_at: Time(0),
            commit: Lsn(0),
            held: Lsn(0),
            held_from: None,
            is_stored: false,
            is_unfinished: false,
            request_floor: Lsn(0),
            damage: Damage::default(),
            standing: CopyStanding::default(),
            named_committed: Lsn(0),
            has_votes: false,
            op_count: 0,
            pending: Pending::default(),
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
        self.has_votes || self.pending.is_dirty(&FIRST_VOTE)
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

    pub(crate) fn as_follower(&self) -> Option<&FollowerRole> {
        if let RoleState::Follower(role) = &self.state { Some(role) } else { None }
    }

    /// Returns whether this server has been a learner of the slot since its start.
    pub(crate) fn was_learner(&self) -> bool {
        self.held_from.is_some()
    }

    /// Returns whether the last primary that has sent this server a copy is `primary`.
    pub(crate) fn has_learned_from(&self, primary: Option<(ServerId, Incarnation)>) -> bool {
        self.held_from == primary
    }

    pub(super) fn is_learner(&self) -> bool {
        self.as_follower().is_some_and(|role| role.is_learner)
    }

    pub(super) fn as_follower_mut(&mut self) -> Option<&mut FollowerRole> {
        if let RoleState::Follower(role) = &mut self.state { Some(role) } else { None }
    }

    /// Returns the lsn up to which a primary can commit. Records must be durable here, up to
    /// `durable`, and on every follower that counts (R10).
    pub(super) fn committable(&self, durable: Position) -> Option<Lsn> {
        let primary = self.primary()?;
        let leaving = primary.moves.requested_removal();
        let mut acked_by_all = Lsn(u64::MAX);
        for (id, follower) in primary.followers.iter() {
            if follower.counts() && commits::waits_for(*id, leaving) {
                acked_by_all = acked_by_all.min(follower.acked);
            }
        }
        let durable_here = self.pending.iter().take_while(|item| item.position <= durable);
        durable_here.map(|item| item.info.lsn).take_while(|lsn| *lsn <= acked_by_all).last()
    }
}
