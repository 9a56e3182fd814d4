//! One slot on one server: the server's role, the commit point, and the pending records.
//!
//! ```text
//!              told that it is complete                  all members reported, all records durable everywhere (R18)
//!   None ──▶ Learner ──▶ Backup ──▶ Primary: Reconciling ─────────────────────▶ Serving ──▶ HandingOver (R23)
//!     ▲                     ▲                      ▲ a new epoch begins it anew      │              │
//!     └─────────────────────┴──────────────────────┴──── the map says so ◀───────────┴──────────────┘
//! ```
//!
//! The map decides the role, and this file keeps the state that goes with it. The *role number* rises whenever the replica begins
//! another role or the primary's term changes. Operations that began under an earlier number cannot finish.

use std::collections::{BTreeMap, VecDeque};

use crate::event::{OpId, Reply};
use crate::message::Change;
use crate::rules::commits;
use crate::server::replication::follower_progress::{Follower, Followers};
use crate::server::replication::pending::Pending;
use crate::types::{Bytes, Epoch, Lsn, Number, Request, ServerId, SlotId, Time};

/// The capacity that a slot's list of waiting operations keeps when it is empty.
const KEPT_WAITER_COUNT_MAX: usize = 64;

/// A slot on this server.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) state: RoleState,
    /// The slot's epoch in this server's map.
    pub(crate) epoch: Epoch,
    /// The commit point. This server has every committed record up to it, or a newer one of its key.
    pub(crate) commit: Lsn,
    /// The lsn up to which committed records have been copied. It is above the commit point only while this is a learner.
    pub(crate) held: Lsn,
    /// Clients' operations since the start of the process.
    pub(crate) op_count: u64,
    pub(crate) slot: SlotId,
    pub(crate) pending: Pending,
    /// Rises with each change of role or term. Operations that began under another number no longer count.
    pub(crate) role_number: u64,
    /// The slot's term in this server's map.
    pub(crate) term: Epoch,
    /// When this server learned of the term, or was listed in it. Silence of the primary is counted from this time at the earliest
    /// (R15).
    pub(crate) listed_at: Time,
    /// The primary that sends the copy. Another primary cannot continue it, because it may have dropped tombstones that were
    /// never sent (R5).
    pub(crate) held_from: Option<ServerId>,
    /// Whether the slot exists in the storage.
    pub(crate) is_stored: bool,
    /// Whether records above the commit point are published. This is so only in a learner's copy that was never completed.
    pub(crate) is_unfinished: bool,
    /// Requests below this lsn are forgotten (R24).
    pub(crate) request_floor: Lsn,
    /// Whether part of the copy cannot be read. Then the server gives the copy up and gets a new one (R4).
    pub(crate) is_damaged: bool,
    /// Whether a published record is an open vote. Only the primary knows which keys that concerns (R42).
    pub(crate) has_votes: bool,
    /// No request to resign is sent before this time.
    pub(crate) resign_at: Time,
}

/// The role of this server in the slot, with its state.
#[derive(Debug)]
pub(crate) enum RoleState {
    /// None. Data from an earlier role may still be stored.
    None,
    /// Learner or backup.
    Follower(FollowerRole),
    Primary(Box<Primary>),
}

/// The state of a backup or learner in one epoch.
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
    pub(crate) phase: Phase,
    /// The counter of the next lsn.
    pub(crate) next: u64,
    /// The other servers that hold the slot.
    pub(crate) followers: Followers,
    /// The lsn of the last change of several keys.
    pub(crate) last_group: Lsn,
    /// Operations that wait for a record to be committed.
    pub(crate) waiters: Waiters,
    /// The change that was requested from the ECS and whose outcome is not known.
    pub(crate) requested_change: Option<RequestedChange>,
    /// Records that members reported although they were deleted so long ago that even the tombstones are gone. They are
    /// overwritten.
    pub(crate) outdated: BTreeMap<(Lsn, Bytes), Option<Request>>,
    /// The next value of the tombstone floor, after another age (R5).
    pub(crate) next_floor: Lsn,
    /// How many ages in a row a missing copy has kept the tombstone floor from rising.
    pub(crate) floor_waits: u32,
    /// The next value of the request floor, after another age (R24).
    pub(crate) next_request_floor: Lsn,
    /// No new move begins before this time, because one was refused or given up.
    pub(crate) quiet_until: Time,
    /// The surplus backup that is about to be removed (R21).
    pub(crate) leaving_backup: Option<ServerId>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestedChange {
    pub(crate) change: Change,
    /// The number of the request, once it is sent.
    pub(crate) number: Option<Number>,
}

/// An operation that waits for a record to be committed, and the reply that it then gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Waiter {
    pub(crate) op: OpId,
    pub(crate) reply: Reply,
}

/// Waiting operations, in the order of the records that they wait for, and then of their arrival.
#[derive(Debug, Default)]
pub(crate) struct Waiters(VecDeque<(Lsn, Waiter)>);

impl Waiters {
    /// Adds an operation that waits for a record, which is nearly always the newest one.
    pub(crate) fn push(&mut self, lsn: Lsn, waiter: Waiter) {
        let is_last = self.0.back().is_none_or(|(last, _)| *last <= lsn);
        let place = match is_last {
            true => self.0.len(),
            false => self.0.partition_point(|(at, _)| *at <= lsn),
        };
        self.0.insert(place, (lsn, waiter));
    }

    /// Returns whether any reply for a record up to `upto` only reports what is stored.
    pub(crate) fn report_state(&self, upto: Lsn) -> bool {
        let mut first = self.0.iter().take_while(|(at, _)| *at <= upto);
        first.any(|(_, waiter)| waiter.reply.is_reading())
    }

    /// Removes and returns the first operation, if its record is not above `upto`.
    pub(crate) fn pop_upto(&mut self, upto: Lsn) -> Option<Waiter> {
        self.0.front().filter(|(at, _)| *at <= upto)?;
        let (_, waiter) = self.0.pop_front()?;
        if self.0.is_empty() {
            self.0.shrink_to(KEPT_WAITER_COUNT_MAX);
        }
        Some(waiter)
    }

    pub(crate) fn into_all(self) -> impl Iterator<Item = Waiter> {
        self.0.into_iter().map(|(_, waiter)| waiter)
    }
}

impl Primary {
    /// Sends the commit point to all followers again, because a floor that is sent with it has risen.
    pub(crate) fn resend_commit_points(&mut self) {
        for follower in self.followers.values_mut() {
            follower.sent_commit = None;
        }
    }
}

impl Replica {
    pub(crate) fn new(slot: SlotId) -> Self {
        Self {
            slot,
            state: RoleState::None,
            role_number: 0,
            epoch: Epoch(0),
            term: Epoch(0),
            listed_at: Time(0),
            commit: Lsn(0),
            held: Lsn(0),
            held_from: None,
            is_stored: false,
            is_unfinished: false,
            request_floor: Lsn(0),
            is_damaged: false,
            has_votes: false,
            resign_at: Time(0),
            op_count: 0,
            pending: Pending::default(),
        }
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

    pub(crate) fn is_learner(&self) -> bool {
        self.as_follower().is_some_and(|role| role.is_learner)
    }

    pub(crate) fn as_follower_mut(&mut self) -> Option<&mut FollowerRole> {
        if let RoleState::Follower(role) = &mut self.state { Some(role) } else { None }
    }

    /// Returns the lsn up to which a primary can commit. Records must be durable here, up to `durable`, and on every follower that
    /// counts (R10).
    pub(crate) fn committable(&self, durable: crate::storage_types::Position) -> Option<Lsn> {
        let primary = self.primary()?;
        let leaving = primary.requested_change.and_then(|asked| match asked.change {
            Change::Remove { member, .. } => Some(member),
            _ => None,
        });
        let is_counted =
            |(id, f): &(&ServerId, &Follower)| f.counts() && commits::waits_for(**id, leaving);
        let counted = primary.followers.iter().filter(is_counted);
        let acked = counted.map(|(_, follower)| follower.acked).min();
        let limit = acked.unwrap_or(Lsn(u64::MAX));
        let is_own = |item: &&crate::server::replication::pending::Item| item.position <= durable;
        let own = self.pending.iter().take_while(is_own).map(|item| item.info.lsn);
        own.take_while(|lsn| *lsn <= limit).last()
    }
}
