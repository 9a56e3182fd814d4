//! A state machine that decides which waiting login has its password hashed next. It has no threads
//! or clock, and computes no hashes itself.
//!
//! One hash is computed at a time, about fifty a second, and wrong passwords can arrive much
//! faster. So the work spent on wrong passwords is limited, and the logins that are most likely to
//! be right go first:
//!
//! * **A wrong password is remembered**, and from then on refused without a hash. Identical
//!   attempts that wait at the same time share one hash. So an application with an old password
//!   costs only one hash.
//! * **Attempts are ranked** by four criteria, in order. First, the address with the fewest recent
//!   failures wins. Second, an attempt wins that was made before and got no verdict, because
//!   applications repeat their password and guessers do not. Third, the user name with the fewest
//!   recent failures wins, and last, the oldest attempt. Every [`OLDEST_EVERY`]th hash goes to the
//!   oldest attempt, so that none waits forever.
//! * **The queue has a limit.** When it overflows, the lowest-ranked attempt is turned away.
//! * **A client that has closed its side of the connection** leaves the queue once its address has
//!   [`FAILURE_COUNT_MAX`] recent failures. Until then it keeps its place, because TCP cannot
//!   distinguish a client that has gone from one that has only shut down its sending side and
//!   awaits the reply, as `nc -N` does.
//!
//! Nothing here depends on whether a user exists, so the timing of a refusal does not reveal that.
//!
//! The last 4,096 wrong passwords are remembered, and a failure counts as recent for 10 s. Up to
//! 256 distinct logins may wait, or a quarter of `--max-connections` if that is less, but at
//! least 8.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How many wrong attempts are remembered, and likewise how many attempts without a verdict. That
/// is enough for 13 s at 300 attempts a second.
const REMEMBERED_COUNT_MAX: usize = 4096;

/// How long a failure counts against its address and user name.
const RECENT: Duration = Duration::from_secs(10);

/// Once an address has this many recent failures, its clients must stay connected to get a hash. A
/// person who mistypes a password has fewer.
const FAILURE_COUNT_MAX: usize = 4;

/// One in this many hashes goes to the oldest attempt, whatever its rank.
const OLDEST_EVERY: u64 = 4;

/// A digest of a user name, or of an attempt. An attempt's digest covers the name, the password,
/// and the stored hash that the password is checked against.
pub(crate) type Digest = [u8; 32];

/// Identifies one waiting connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Ticket(pub(crate) u64);

/// A login whose password is not known to be right.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) digest: Digest,
    pub(crate) name: Digest,
    pub(crate) address: IpAddr,
}

/// An event for the login queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// A connection wants a verdict.
    Arrived(Ticket, Attempt),
    /// A connection gives up its place, even if it has already been told to compute the hash.
    Left(Ticket),
    /// The connection that was told to compute the hash has finished.
    Hashed { is_right: bool },
}

/// An instruction for a waiting connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Compute the hash and report the result, or leave.
    Hash,
    /// An identical attempt was right.
    Accept,
    /// An identical attempt was wrong.
    Refuse,
    /// The login is turned away without checking the password.
    TurnAway,
}

/// The waiting login attempts, and the outcomes of earlier ones.
#[derive(Debug)]
pub(crate) struct LoginQueue {
    /// Maximum number of distinct attempts that may wait.
    waiting_count_max: usize,
    waiting: Vec<Group>,
    /// The attempt that is being hashed. The first of its connections computes the hash.
    hashing: Option<Group>,
    hash_count: u64,
    wrong: Latest<Digest>,
    unchecked: Latest<Digest>,
    /// The time of each failure in `failed_addresses` and `failed_names`.
    failed_at: VecDeque<Instant>,
    failed_addresses: Latest<IpAddr>,
    failed_names: Latest<Digest>,
}

/// The connections that wait with identical attempts, oldest first. The attempt's address is that
/// of the first connection.
#[derive(Debug)]
struct Group {
    attempt: Attempt,
    tickets: Vec<Ticket>,
}

impl LoginQueue {
    pub(crate) fn new(waiting_count_max: usize) -> Self {
        Self {
            waiting_count_max,
            waiting: Vec::new(),
            hashing: None,
            hash_count: 0,
            wrong: Latest::new(),
            unchecked: Latest::new(),
            failed_at: VecDeque::new(),
            failed_addresses: Latest::new(),
            failed_names: Latest::new(),
        }
    }

    pub(crate) fn limit_waiting(&mut self, waiting_count_max: usize) {
        self.waiting_count_max = waiting_count_max;
    }

    /// Returns whether a client at `address` counts as gone once it has closed its side of the
    /// connection.
    pub(crate) fn is_suspect(&mut self, now: Instant, address: IpAddr) -> bool {
        self.forget_old_failures(now);
        self.failed_addresses.count(&address) >= FAILURE_COUNT_MAX
    }

    /// Handles `event`, and returns the resulting actions for connections. Each ticket gets one
    /// action, unless it leaves.
    pub(crate) fn step(&mut self, now: Instant, event: Event) -> Vec<(Ticket, Action)> {
        self.forget_old_failures(now);
        let mut actions = match event {
            Event::Arrived(ticket, attempt) => self.arrive(ticket, attempt),
            Event::Left(ticket) => self.leave(ticket),
            Event::Hashed { is_right } => self.finish(now, is_right),
        };
        actions.extend(self.begin_next());
        actions
    }
}

impl LoginQueue {
    fn arrive(&mut self, ticket: Ticket, attempt: Attempt) -> Vec<(Ticket, Action)> {
        if self.wrong.count(&attempt.digest) > 0 {
            return vec![(ticket, Action::Refuse)];
        }
        let mut groups = self.hashing.iter_mut().chain(&mut self.waiting);
        match groups.find(|group| group.attempt.digest == attempt.digest) {
            Some(group) => group.tickets.push(ticket),
            None => self.waiting.push(Group { attempt, tickets: vec![ticket] }),
        }
        if self.waiting.len() <= self.waiting_count_max {
            return Vec::new();
        }
        let last = self.ranks().max().map_or(0, |(.., index)| index);
        let group = self.waiting.remove(last);
        self.unchecked.push(group.attempt.digest);
        group.tell(Action::TurnAway)
    }

    fn leave(&mut self, ticket: Ticket) -> Vec<(Ticket, Action)> {
        if let Some(group) = self.hashing.take_if(|group| group.tickets.first() == Some(&ticket)) {
            self.waiting.insert(0, group);
        }
        for group in self.hashing.iter_mut().chain(&mut self.waiting) {
            group.tickets.retain(|other| *other != ticket);
        }
        for group in self.waiting.extract_if(.., |group| group.tickets.is_empty()) {
            self.unchecked.push(group.attempt.digest);
        }
        Vec::new()
    }

    fn finish(&mut self, now: Instant, is_right: bool) -> Vec<(Ticket, Action)> {
        let Some(mut group) = self.hashing.take() else { unreachable!("nobody was told to hash") };
        group.tickets.remove(0);
        if is_right {
            return group.tell(Action::Accept);
        }
        self.wrong.push(group.attempt.digest);
        self.failed_at.push_back(now);
        self.failed_addresses.push(group.attempt.address);
        self.failed_names.push(group.attempt.name);
        group.tell(Action::Refuse)
    }

    /// Starts hashing the highest-ranked attempt, unless a hash is already being computed.
    fn begin_next(&mut self) -> Option<(Ticket, Action)> {
        if self.hashing.is_some() {
            return None;
        }
        let (.., first) = self.ranks().min()?;
        self.hash_count += 1;
        let index = if self.hash_count.is_multiple_of(OLDEST_EVERY) { 0 } else { first };
        let group = self.hashing.insert(self.waiting.remove(index));
        Some((*group.tickets.first()?, Action::Hash))
    }

    /// Returns the sort key of each waiting attempt. The lowest key goes first.
    fn ranks(&self) -> impl Iterator<Item = (usize, bool, usize, usize)> {
        self.waiting.iter().enumerate().map(|(index, Group { attempt, tickets })| {
            let is_new = tickets.len() == 1 && self.unchecked.count(&attempt.digest) == 0;
            let address_count = self.failed_addresses.count(&attempt.address);
            (address_count, is_new, self.failed_names.count(&attempt.name), index)
        })
    }

    fn forget_old_failures(&mut self, now: Instant) {
        let is_old = |at: &Instant| now.saturating_duration_since(*at) > RECENT;
        while self.failed_at.front().is_some_and(is_old)
            || self.failed_at.len() >= REMEMBERED_COUNT_MAX
        {
            self.failed_at.pop_front();
            self.failed_addresses.pop();
            self.failed_names.pop();
        }
    }
}

impl Group {
    fn tell(self, action: Action) -> Vec<(Ticket, Action)> {
        self.tickets.into_iter().map(|ticket| (ticket, action)).collect()
    }
}

/// The last [`REMEMBERED_COUNT_MAX`] items, and how often each occurs among them.
#[derive(Debug)]
struct Latest<T> {
    order: VecDeque<T>,
    counts: HashMap<T, usize>,
}

impl<T: Copy + Eq + Hash> Latest<T> {
    fn new() -> Self {
        Self { order: VecDeque::new(), counts: HashMap::new() }
    }

    fn count(&self, item: &T) -> usize {
        self.counts.get(item).copied().unwrap_or(0)
    }

    fn push(&mut self, item: T) {
        if self.order.len() >= REMEMBERED_COUNT_MAX {
            self.pop();
        }
        self.order.push_back(item);
        *self.counts.entry(item).or_default() += 1;
    }

    /// Forgets the oldest item.
    fn pop(&mut self) {
        let Some(item) = self.order.pop_front() else { return };
        if let Some(count @ 2..) = self.counts.remove(&item) {
            self.counts.insert(item, count - 1);
        }
    }
}

#[cfg(test)]
#[path = "login_queue_tests.rs"]
mod tests;
