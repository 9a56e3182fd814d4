//! A group at its leader: runs the members, decides who leaves, and divides the outcome (R67).
//!
//! | a member leaves because | and then |
//! |---|---|
//! | it is large | goes without a group |
//! | it is long, lists keys, or must let a blocked client go first | runs in a batch of its own |
//! | the group has enough to do | joins the next group |
//! | a slot of its keys refuses for now | is tried again, within its own time limit |
//! | a slot of its keys refuses for good | goes without a group, and gets its own answer |
//! | its blocked client has gone | is not executed |

use std::time::Duration;

use budget::{Budget, Exit};
use hashring::Ring;
use names::token_of;

use super::member::{BatchTime, Party, Seat};
use super::overlay::{Overlay, Verdict};
use crate::event::{Refusal, Reply};
use crate::execution::CallHistory;
use crate::router::{Grouped, Outcome, Rest};
use crate::txn::{Gathered, Plan, Transaction};
use crate::types::{Bytes, SlotId, Time};
use crate::update::Records;

/// No member begins when a run has taken this long, because other servers wait for its keys.
const RUN_MAX: Duration = Duration::from_millis(250);

/// A group that is refused after this time does not go on without some members. Each further try
/// could wait as long, and the members have time limits of their own (R31).
const TRIES_FOR: Duration = Duration::from_secs(2);

/// What follows a transaction of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// Another transaction, for the members that are left.
    TryAgain,
    /// [`Group::finish`].
    Ended,
}

/// The members of a group. The host reaches a connection by a `C`.
#[derive(Debug)]
pub struct Group<C> {
    hot_key: Option<Bytes>,
    budget: Budget,
    begun_at: Time,
    parties: Vec<Party<C>>,
    is_unknown: bool,
    has_run: bool,
    was_refused_before: bool,
}

impl<C> Group<C> {
    /// Returns a group whose parties come later.
    #[must_use]
    pub fn new(hot_key: Option<Bytes>, budget: Budget, now: Time) -> Self {
        Self {
            hot_key,
            budget,
            begun_at: now,
            parties: Vec::new(),
            is_unknown: false,
            has_run: false,
            was_refused_before: false,
        }
    }

    /// Returns its next transaction. `plan` has what the leader's server and connection add.
    #[must_use]
    pub fn transaction(&self, plan: &Plan) -> Transaction {
        let keys = self.hot_key.iter().cloned().collect();
        Transaction::of_group(Plan { keys, is_write: true, ..plan.clone() }, self.budget)
    }

    /// Takes the parties from [`Registry::close`](super::Registry::close).
    pub fn admit(&mut self, parties: Vec<Party<C>>) {
        assert!(parties.is_empty() || !self.has_run, "nobody joins after the first run");
        assert!(parties.iter().all(|party| !party.seats.is_empty()), "each party has a request");
        self.parties.extend(parties);
    }

    /// Returns whether it has gone on without some members, after a refusal.
    #[must_use]
    pub fn was_refused_before(&self) -> bool {
        self.was_refused_before
    }

    pub(super) fn connection_count(&self) -> usize {
        self.parties.len()
    }

    fn seats(&self) -> impl Iterator<Item = &Seat> {
        self.parties.iter().flat_map(|party| &party.seats)
    }

    /// Returns how many members have not left.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.seats().count()
    }

    /// Returns the members' replies from the last run, in the order in which they ran.
    pub fn replies(&self) -> impl Iterator<Item = &[u8]> {
        self.seats().map(|seat| &seat.last_run.reply[..])
    }

    /// Has each party leave from its first member on for which `must_leave` holds.
    fn send_away(&mut self, rest: Rest, mut must_leave: impl FnMut(&Seat) -> bool) {
        for party in &mut self.parties {
            if let Some(index) = party.seats.iter().position(&mut must_leave) {
                party.leave_from(index, rest);
            }
        }
    }

    /// Returns the keys that its transaction locks after the hot one.
    pub fn gather(&mut self) -> Gathered {
        if !mutant!("a member whose blocked client has gone") {
            self.send_away(Rest::Abandoned, |seat| seat.member.is_abandoned());
        }
        let mut all = Gathered { connection_count: self.parties.len(), ..Gathered::default() };
        for Seat { footprint, .. } in self.seats() {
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

    /// Gives the members the time of the runs, in their order.
    pub fn fix_time(&mut self, time: BatchTime) {
        let mut seats: Vec<_> = self.parties.iter_mut().flat_map(|it| &mut it.seats).collect();
        if mutant!("time that falls from member to member") {
            seats.reverse();
        }
        for seat in seats {
            seat.member.fix_time(time);
        }
    }

    /// Runs the members one after the other, and gives their changes to `stored`.
    pub fn run(&mut self, stored: &mut dyn Records, clock: &dyn Fn() -> Time) {
        assert!(!self.is_unknown, "nothing runs after a commit that may have been done");
        self.has_run = true;
        let begun_at = clock();
        let mut overlay = Overlay::new(stored, &self.budget);
        let mut has_enough = false;
        for party in &mut self.parties {
            let mut index = 0;
            while let Some(seat) = party.seats.get_mut(index) {
                if has_enough {
                    party.leave_from(index, Rest::Again);
                    continue;
                }
                match overlay.run(seat) {
                    Verdict::Stays => index += 1,
                    Verdict::Leaves(Exit::Size) => party.leave_from(index, Rest::Apart),
                    Verdict::Leaves(why) => party.leave_from(index, Rest::Left(why)),
                    Verdict::RunFailed => return,
                }
                has_enough = overlay.is_full() || clock().since(begun_at) >= RUN_MAX;
            }
        }
        overlay.write();
    }

    /// Takes the outcome of its transaction. All its parties must have been admitted.
    pub fn take_outcome(
        &mut self,
        now: Time,
        outcome: &Outcome,
        failed_slots: &[SlotId],
        ring: &Ring,
        history: &mut CallHistory,
    ) -> Progress {
        let refusal = match outcome {
            Outcome::Replied(Reply::Updated { .. }) => {
                assert!(self.has_run, "a commit follows a run");
                for Seat { footprint, last_run, .. } in self.seats() {
                    history.note(footprint.kind, last_run.undeclared_reads.iter());
                    history.note_exit(footprint.kind, last_run.exit);
                }
                return Progress::Ended;
            }
            Outcome::Replied(Reply::Refused(refusal)) => *refusal,
            Outcome::Large(_) => Refusal::TooLarge,
            Outcome::Replied(_) if mutant!("members that leave after the commit is sent") => {
                Refusal::Stopped
            }
            Outcome::Replied(_) => {
                self.is_unknown = true;
                return Progress::Ended;
            }
        };
        let rest = if refusal.is_transient() { Rest::Refused(refusal) } else { Rest::Apart };
        if mutant!("a reading member answered without the commit") {
            self.send_away(rest, |seat| {
                seat.last_run.has_written || seat.last_run.reply.is_empty()
            });
            return Progress::Ended;
        }
        let old_count = self.member_count();
        self.send_away(rest, |seat| {
            let is_to_blame = needs_any(seat, failed_slots, ring)
                || mutant!("a slot that refuses the members of others");
            if is_to_blame {
                // It may have been refused for a key that it no longer needs.
                history.forget(seat.footprint.kind);
            }
            is_to_blame
        });
        let is_smaller = (1..old_count).contains(&self.member_count());
        if !is_smaller || now.since(self.begun_at) >= TRIES_FOR {
            self.send_away(rest, |_| true);
            return Progress::Ended;
        }
        if !self.parties.iter().flat_map(Party::keys).any(|key| Some(key) == self.hot_key.as_ref())
        {
            self.hot_key = None;
        }
        self.was_refused_before = true;
        Progress::TryAgain
    }

    /// Returns what each connection's router must be told.
    pub fn finish(self) -> impl Iterator<Item = (C, Grouped)> {
        let is_unknown = self.is_unknown;
        let reply_to = move |Seat { last_run, .. }: Seat| {
            let has_written = last_run.has_written;
            if is_unknown && (has_written || !mutant!("an outcome unknown only to writers")) {
                Reply::Unknown
            } else {
                Reply::Updated { reply: last_run.reply.into(), has_written }
            }
        };
        self.parties.into_iter().map(move |Party { connection, mut seats, rest }| {
            if mutant!("the reply of another member") {
                seats.reverse();
            }
            (connection, Grouped { replies: seats.into_iter().map(reply_to).collect(), rest })
        })
    }
}

/// Returns whether a member has a key in one of these slots.
fn needs_any(seat: &Seat, slots: &[SlotId], ring: &Ring) -> bool {
    let expected = seat.footprint.keys().map(|key| ring.slot_of(token_of(key)));
    let mut all = expected.chain(seat.last_run.undeclared_slots.iter().copied());
    all.any(|slot| slots.contains(&slot))
}
