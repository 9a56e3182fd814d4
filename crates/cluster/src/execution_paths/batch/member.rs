//! The *members* of a group: the requests that each connection contributes.

use std::fmt;

use records::budget::Exit;

use crate::execution_paths::{CallHistory, CallKind};
use crate::router::Rest;
use crate::txn::Plan;
use crate::types::{Bytes, SlotId};
use crate::update::Records;
use crate::write::Durability;

/// The time of an attempt's runs, in microseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct BatchTime {
    /// The wall-clock time, which decides expiry.
    pub now_us: u64,
    /// The latest time that `TIME` has shown to earlier writers of the keys. `TIME` must return a
    /// later time (R89).
    pub shown_us: u64,
}

/// A request in a batch. Each request has its own user, database and limits.
pub trait BatchMember: fmt::Debug {
    /// Returns the request's approximate size in bytes.
    fn byte_len(&self) -> usize;

    /// Returns whether the request is a blocking command's retry, and the blocked client has gone
    /// (R57).
    fn is_abandoned(&self) -> bool;

    /// Fixes the time of the request's runs. `TIME` returns later times in this request than in
    /// earlier members.
    fn fix_time(&mut self, time: BatchTime);

    /// Gives the request's next runs the long time limit (R61). This is called only if the request
    /// is alone in its batch.
    fn make_long(&mut self) {}

    /// Runs the request, and returns its reply. A run has no other effect, and may be repeated.
    fn run(&self, records: &mut dyn Records) -> Vec<u8>;
}

/// The keys that a request will probably use.
#[derive(Clone, Debug)]
pub struct Footprint {
    pub(super) kind: CallKind,
    /// The keys that the request names, sorted and without duplicates.
    pub(super) declared: Vec<Bytes>,
    /// The keys that the last calls of the same kind have read without naming them (R60).
    predicted: Vec<Bytes>,
    /// The declared keys for which an *outline* (a long string's length and expiry) is probably
    /// enough, sorted.
    pub(super) outlined: Vec<Bytes>,
    /// Whether the request needs no values.
    pub(super) is_blind: bool,
    pub(super) durability: Durability,
}

impl Footprint {
    /// Returns the footprint of a request of this kind.
    #[must_use]
    pub fn new(kind: CallKind, plan: Plan, history: &CallHistory) -> Self {
        let mut declared = plan.keys;
        declared.sort_unstable();
        declared.dedup();
        Self {
            kind,
            declared,
            predicted: history.get(kind),
            outlined: plan.outline_keys,
            is_blind: plan.is_blind,
            durability: plan.durability,
        }
    }

    /// Returns the declared keys, and then the predicted ones.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.declared.iter().chain(&self.predicted)
    }
}

/// A member, with its footprint and the result of its last run.
#[derive(Debug)]
pub(super) struct MemberState {
    pub(super) member: Box<dyn BatchMember + Send>,
    pub(super) footprint: Footprint,
    pub(super) last_run: MemberRun,
}

/// The result of a member's run, besides its changes.
#[derive(Debug, Default)]
pub(super) struct MemberRun {
    pub(super) reply: Vec<u8>,
    pub(super) has_written: bool,
    /// The slots of the undeclared keys that the run has used. `undeclared_reads` lists the
    /// undeclared keys that it has read.
    pub(super) undeclared_slots: Vec<SlotId>,
    pub(super) undeclared_reads: Vec<Bytes>,
    /// Why the run would not have fitted into a short write.
    pub(super) exit: Option<Exit>,
}

/// The members of one connection, in the connection's order. `C` is the host's handle for a
/// connection.
#[derive(Debug)]
pub struct ConnectionMembers<C> {
    pub(super) connection: C,
    pub(super) members: Vec<MemberState>,
    /// What happens to the members that have left.
    pub(super) rest: Rest,
    /// The bytes of replies for which the connection has memory (R78).
    pub(super) quota_len: usize,
    /// Whether the members are the retry of a blocked client's command (R57).
    pub(super) is_blocked: bool,
}

impl<C> ConnectionMembers<C> {
    /// Returns a connection without members.
    pub fn new(connection: C) -> Self {
        Self {
            connection,
            members: Vec::new(),
            rest: Rest::NextGroup,
            quota_len: usize::MAX,
            is_blocked: false,
        }
    }

    /// Limits the total size of the members' replies. Once the total exceeds `quota_len` bytes, the
    /// later members wait for the next group.
    pub fn limit_replies(&mut self, quota_len: usize) {
        self.quota_len = quota_len;
    }

    /// Marks the members as the retry of a blocked client's command. If their outcome is unknown,
    /// the server tries for longer to learn it.
    pub fn mark_blocked(&mut self) {
        self.is_blocked = true;
    }

    /// Adds the connection's next request.
    pub fn push(&mut self, member: Box<dyn BatchMember + Send>, footprint: Footprint) {
        self.members.push(MemberState { member, footprint, last_run: MemberRun::default() });
    }

    /// Returns the keys of all members, possibly with duplicates.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.members.iter().flat_map(|state| state.footprint.keys())
    }

    /// Removes the member at `index`, and all later members, because they must not overtake it
    /// (R30).
    pub(super) fn leave_from(&mut self, index: usize, rest: Rest) {
        if index >= self.members.len() {
            return;
        }
        if mutant!("a member that leaves without the later ones of its connection") {
            self.members.remove(index);
        } else {
            self.members.truncate(index);
        }
        self.rest = rest;
    }
}
