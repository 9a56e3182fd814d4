//! A *group* is a set of requests, its *members*, that share one commit. One connection *leads* it:
//! the leader runs the members, decides which of them must leave the group, and divides the outcome
//! among their connections (R67).
//!
//! | a member leaves because | and then |
//! |---|---|
//! | it is large | runs without a group |
//! | it is long, lists keys, or must let a blocked client go first | runs in a batch of its own |
//! | the group has enough to do, or its connection's replies have used their quota | joins the next group |
//! | a slot of its keys refuses for now | is tried again, within its own time limit |
//! | a slot of its keys refuses permanently | runs without a group, and gets its own answer |
//! | its blocked client has gone | is not executed |
//!
//! Even a group in a single slot runs as a transaction, though without votes. So its replies and
//! its users' permissions stay at their own server, and the limits on stored replies (R47) do not
//! apply. No member is answered before the commit, and no member leaves once the commit is sent.
//! The commit has the leader's request id (R24), and an unknown outcome is unknown for all members.
//!
//! `TIME` rises from one request to the next, but a single time decides expiry for all of them
//! (R40). A key that an earlier request has written has a version above all others, so `WATCH`
//! fails. Requests of the line protocol stay outside groups, as do requests that show versions or
//! list keys.

use std::time::Duration;

use hashring::Ring;
use record_names::token_of;
use records::budget::{Budget, Exit};

use super::member::{BatchTime, ConnectionMembers, MemberState};
use super::overlay::{GroupOverlay, Verdict};
use crate::event::{Refusal, Reply};
use crate::execution_paths::CallHistory;
use crate::router::{Grouped, Rest, TryOutcome};
use crate::txn::{Gathered, Plan, Transaction};
use crate::types::{Bytes, SlotId, Time};
use crate::update::Records;
use crate::write::Durability;

/// No further member starts once a run has taken this long, because other servers wait for the
/// group's keys.
const RUN_MAX: Duration = Duration::from_millis(250);

/// A group that is refused after this time ends, instead of retrying with fewer members. Each
/// further try could wait as long, and the members have their own time limits (R31).
const TRIES_FOR: Duration = Duration::from_secs(2);

/// What happens after a group's transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Another transaction follows, for the remaining members.
    TryAgain,
    /// The group has ended. Call [`Group::finish`].
    Ended,
}

/// The members of a group. `C` is the host's handle for a connection.
#[derive(Debug)]
pub struct Group<C> {
    hot_key: Option<Bytes>,
    budget: Budget,
    begun_at: Time,
    connections: Vec<ConnectionMembers<C>>,
    is_unknown: bool,
    has_run: bool,
    was_refused_before: bool,
}

impl<C> Group<C> {
    /// Returns an empty group. Its members are admitted later.
    #[must_use]
    pub fn new(hot_key: Option<Bytes>, budget: Budget, now: Time) -> Self {
        Self {
            hot_key,
            budget,
            begun_at: now,
            connections: Vec::new(),
            is_unknown: false,
            has_run: false,
            was_refused_before: false,
        }
    }

    /// Returns the group's next transaction. `plan` holds the settings of the leader's server and
    /// connection.
    #[must_use]
    pub fn transaction(&self, plan: &Plan) -> Transaction {
        let keys = self.hot_key.iter().cloned().collect();
        Transaction::of_group(Plan { keys, ..plan.clone() }, self.budget)
    }

    /// Admits the members that [`Registry::close`](super::Registry::close) has returned.
    pub fn admit(&mut self, connections: Vec<ConnectionMembers<C>>) {
        assert!(connections.is_empty() || !self.has_run, "nobody joins after the first run");
        assert!(
            connections.iter().all(|joined| !joined.members.is_empty()),
            "each connection has a request"
        );
        self.connections.extend(connections);
    }

    /// Returns whether the group has continued without some members after a refusal.
    #[must_use]
    pub fn was_refused_before(&self) -> bool {
        self.was_refused_before
    }

    pub(super) fn connection_count(&self) -> usize {
        self.connections.len()
    }

    fn members(&self) -> impl Iterator<Item = &MemberState> {
        self.connections.iter().flat_map(|joined| &joined.members)
    }

    /// Returns how many members have not left.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.members().count()
    }

    /// Returns the members' replies from the last run, in the order in which they ran.
    pub fn replies(&self) -> impl Iterator<Item = &[u8]> {
        self.members().map(|state| &state.last_run.reply[..])
    }

    /// Removes members from each connection: the first one for which `must_leave` holds, and all
    /// after it.
    fn remove_members(&mut self, rest: Rest, mut must_leave: impl FnMut(&MemberState) -> bool) {
        for joined in &mut self.connections {
            if let Some(index) = joined.members.iter().position(&mut must_leave) {
                joined.leave_from(index, rest);
            }
        }
    }

    /// Returns the keys that the group's transaction locks after the *hot key*, which is the key
    /// that most members share.
    pub fn gather(&mut self) -> Gathered {
        if !mutant!("a member whose blocked client has gone") {
            self.remove_members(Rest::Abandoned, |state| state.member.is_abandoned());
        }
        let durabilities = self.members().map(|state| state.footprint.durability);
        let mut all = Gathered {
            durability: durabilities.reduce(Durability::shared_with).unwrap_or_default(),
            connection_count: self.connections.len(),
            has_blocked_client: self.connections.iter().any(|joined| joined.is_blocked),
            ..Gathered::default()
        };
        for MemberState { footprint, .. } in self.members() {
            for key in footprint.keys() {
                let keys = if footprint.is_blind {
                    &mut all.blind_keys
                } else if footprint.outlined.binary_search(key).is_ok() {
                    &mut all.outline_keys
                } else {
                    &mut all.keys
                };
                keys.push(key.clone());
            }
        }
        all
    }

    /// Sets the time of the runs in each member, in the members' order.
    pub fn fix_time(&mut self, time: BatchTime) {
        let mut states: Vec<_> =
            self.connections.iter_mut().flat_map(|it| &mut it.members).collect();
        if mutant!("time that falls from member to member") {
            states.reverse();
        }
        for state in states {
            state.member.fix_time(time);
        }
    }

    /// Runs the members one after the other, and gives their changes to `stored`.
    pub fn run(&mut self, stored: &mut dyn Records, clock: &dyn Fn() -> Time) {
        assert!(!self.is_unknown, "nothing runs after a commit that may have been done");
        self.has_run = true;
        let begun_at = clock();
        let mut overlay = GroupOverlay::new(stored, &self.budget);
        let mut has_enough = false;
        for joined in &mut self.connections {
            let mut index = 0;
            let mut replies_len = 0;
            while let Some(state) = joined.members.get_mut(index) {
                if has_enough || replies_len >= joined.quota_len {
                    joined.leave_from(index, Rest::NextGroup);
                    continue;
                }
                let verdict = overlay.run(state, joined.quota_len);
                replies_len += state.last_run.reply.len();
                match verdict {
                    Verdict::Stays => index += 1,
                    Verdict::Leaves(Exit::Size) => joined.leave_from(index, Rest::NeverGrouped),
                    Verdict::Leaves(why) => joined.leave_from(index, Rest::Left(why)),
                    Verdict::RunFailed => return,
                }
                has_enough = overlay.is_full() || clock().since(begun_at) >= RUN_MAX;
            }
        }
        overlay.write();
    }

    /// Handles the outcome of the group's transaction. All members must have been admitted.
    pub fn take_outcome(
        &mut self,
        now: Time,
        outcome: &TryOutcome,
        failed_slots: &[SlotId],
        ring: &Ring,
        history: &mut CallHistory,
    ) -> Progress {
        // A commit or an unknown outcome ends the group.
        let refusal = match outcome {
            TryOutcome::Replied(Reply::Updated { .. }) => {
                assert!(self.has_run, "a commit follows a run");
                for MemberState { footprint, last_run, .. } in self.members() {
                    history.note(footprint.kind, last_run.undeclared_reads.iter());
                    history.note_exit(footprint.kind, last_run.exit);
                }
                return Progress::Ended;
            }
            TryOutcome::Replied(Reply::Refused(refusal)) => *refusal,
            TryOutcome::Large(_) => Refusal::TooLarge,
            TryOutcome::Replied(_) if mutant!("members that leave after the commit is sent") => {
                Refusal::Stopped
            }
            TryOutcome::Replied(_) => {
                self.is_unknown = true;
                return Progress::Ended;
            }
        };
        let rest = if refusal.is_transient() { Rest::Refused(refusal) } else { Rest::NeverGrouped };
        if mutant!("a reading member answered without the commit") {
            self.remove_members(rest, |state| {
                state.last_run.has_written || state.last_run.reply.is_empty()
            });
            return Progress::Ended;
        }
        // After a refusal the members that need a failed slot leave.
        let old_count = self.member_count();
        self.remove_members(rest, |state| {
            let is_to_blame = needs_any(state, failed_slots, ring)
                || mutant!("a slot that refuses the members of others");
            if is_to_blame {
                // Forget the keys that were predicted for the member. It may have been refused for
                // one that it no longer needs.
                history.forget(state.footprint.kind);
            }
            is_to_blame
        });
        // The other members try again, if that can help.
        let is_smaller = (1..old_count).contains(&self.member_count());
        if !is_smaller || now.since(self.begun_at) >= TRIES_FOR {
            self.remove_members(rest, |_| true);
            return Progress::Ended;
        }
        if !self
            .connections
            .iter()
            .flat_map(ConnectionMembers::keys)
            .any(|key| Some(key) == self.hot_key.as_ref())
        {
            self.hot_key = None;
        }
        self.was_refused_before = true;
        Progress::TryAgain
    }

    /// Returns the outcome for each connection's router.
    pub fn finish(self) -> impl Iterator<Item = (C, Grouped)> {
        let is_unknown = self.is_unknown;
        let reply_to = move |MemberState { last_run, .. }: MemberState| {
            let has_written = last_run.has_written;
            if is_unknown && (has_written || !mutant!("an outcome unknown only to writers")) {
                Reply::Unknown
            } else {
                Reply::Updated { reply: last_run.reply.into(), has_written }
            }
        };
        self.connections.into_iter().map(
            move |ConnectionMembers { connection, mut members, rest, .. }| {
                if mutant!("the reply of another member") {
                    members.reverse();
                }
                (connection, Grouped { replies: members.into_iter().map(reply_to).collect(), rest })
            },
        )
    }
}

/// Returns whether a member has a key in one of these slots.
fn needs_any(state: &MemberState, slots: &[SlotId], ring: &Ring) -> bool {
    let expected = state.footprint.keys().map(|key| ring.slot_of(token_of(key)));
    let mut all = expected.chain(state.last_run.undeclared_slots.iter().copied());
    all.any(|slot| slots.contains(&slot))
}
