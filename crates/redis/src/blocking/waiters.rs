//! Decides which blocked client is woken, and when it tries which keys (R57). It has no I/O.
//!
//! The clients that wait for one type at one name form a queue, the oldest first.
//!
//! | event | who must try the name |
//! |---|---|
//! | a client begins to wait | that client |
//! | a hint comes | the first of each queue; for a stream, all |
//! | a client has not polled for [`POLL_EVERY`] | that client, if a hint would be for it, and each tenth time in any case |
//! | a client leaves with a hint or a poll that no empty try has followed | the next |

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a lost hint delays a client at most, and how long one that has gone is counted.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// After so many polls a client also tries where it is not the first, since that one may be stuck.
const POLL_ALL_EVERY: u64 = 10;

/// What a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    List,
    SortedSet,
    /// Reading takes nothing away from the others.
    Stream,
}

/// Why a wait ends without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    TimedOut,
    /// `CLIENT UNBLOCK … ERROR`.
    Unblocked,
    /// The connection is to be closed.
    Closed,
}

/// What a client does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It tries the names at these positions.
    Try(BTreeSet<usize>),
    /// It sleeps until it is woken, at most so long.
    Sleep(Duration),
    End(End),
}

#[derive(Debug)]
struct Waiter {
    wanted: Wanted,
    /// It rises in the order in which clients begin to wait.
    ticket: u64,
    names: Vec<Vec<u8>>,
    /// The positions of the names that it must try, and of those that it is trying.
    due: BTreeSet<usize>,
    trying: BTreeSet<usize>,
    poll_at: Instant,
    poll_count: u64,
    ends_at: Option<Instant>,
    end: Option<End>,
    is_blocked: bool,
}

/// The clients in a queue by their tickets, each with the name's position among its own.
type Queue = BTreeMap<u64, (i64, usize)>;

/// The clients that wait at one server, by the numbers of their connections.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    clients: BTreeMap<i64, Waiter>,
    queues: BTreeMap<Vec<u8>, BTreeMap<Wanted, Queue>>,
    last_ticket: u64,
}

impl Waiters {
    /// Adds a client. It then tries all of its names once, before its first [`step`](Self::step).
    pub(crate) fn add(
        &mut self,
        client: i64,
        (wanted, names): (Wanted, Vec<Vec<u8>>),
        (now, ends_at): (Instant, Option<Instant>),
    ) {
        self.last_ticket += 1;
        let (ticket, poll_at) = (self.last_ticket, now + POLL_EVERY);
        for (index, name) in names.iter().enumerate() {
            let queue = self.queues.entry(name.clone()).or_default().entry(wanted).or_default();
            queue.entry(ticket).or_insert((client, index));
        }
        let (due, trying, poll_count, end, is_blocked) = Default::default();
        let waiter = Waiter {
            wanted,
            ticket,
            names,
            due,
            trying,
            poll_at,
            poll_count,
            ends_at,
            end,
            is_blocked,
        };
        self.clients.insert(client, waiter);
    }

    /// Takes the hint that a name may have something. Returns the clients to wake.
    pub(crate) fn hint(&mut self, name: &[u8]) -> Vec<i64> {
        let queues = self.queues.get(name).into_iter().flatten();
        let firsts = queues.flat_map(|(wanted, queue)| {
            let is_for_all = *wanted == Wanted::Stream && !mutant!("one reader of a stream woken");
            queue.values().take(if is_for_all { usize::MAX } else { 1 })
        });
        firsts.filter_map(|place| make_due(&mut self.clients, *place)).collect()
    }

    /// Returns what a client does after a try that has found nothing, or after a sleep.
    pub(crate) fn step(&mut self, now: Instant, client: i64) -> Step {
        let Some(waiter) = self.clients.get_mut(&client) else { return Step::End(End::Closed) };
        waiter.trying.clear();
        let is_over = waiter.ends_at.is_some_and(|at| at <= now);
        if let Some(end) = waiter.end.or(is_over.then_some(End::TimedOut)) {
            return Step::End(end);
        }
        if waiter.poll_at <= now {
            (waiter.poll_at, waiter.poll_count) = (now + POLL_EVERY, waiter.poll_count + 1);
            let tries_all =
                waiter.wanted == Wanted::Stream || waiter.poll_count.is_multiple_of(POLL_ALL_EVERY);
            let is_first = |name: &Vec<u8>| {
                let queue = self.queues.get(name).and_then(|queues| queues.get(&waiter.wanted));
                queue.and_then(|queue| queue.keys().next()) == Some(&waiter.ticket)
            };
            let all = waiter.names.iter().enumerate();
            let polled = all.filter(|(_, name)| tries_all || is_first(name));
            let polled = polled.filter(|_| !mutant!("waiters that rely on hints"));
            waiter.due.extend(polled.map(|(index, _)| index));
        }
        if waiter.due.is_empty() {
            waiter.is_blocked = true;
            return Step::Sleep(waiter.poll_at.min(waiter.ends_at.unwrap_or(waiter.poll_at)) - now);
        }
        waiter.trying = std::mem::take(&mut waiter.due);
        Step::Try(waiter.trying.clone())
    }

    /// Has a client's next step end its wait. Returns whether it waits.
    pub(crate) fn end(&mut self, client: i64, end: End) -> bool {
        self.clients.get_mut(&client).map(|waiter| waiter.end = Some(end)).is_some()
    }

    /// Removes a client. Returns the clients to wake.
    pub(crate) fn remove(&mut self, client: i64) -> Vec<i64> {
        let Some(waiter) = self.clients.remove(&client) else { return Vec::new() };
        let mut woken = Vec::new();
        for (index, name) in waiter.names.iter().enumerate() {
            let Some(queues) = self.queues.get_mut(name) else { continue };
            let queue = queues.entry(waiter.wanted).or_default();
            queue.remove(&waiter.ticket);
            let has_turn = waiter.due.contains(&index) || waiter.trying.contains(&index);
            let has_turn = has_turn && !mutant!("a turn that is not passed on");
            let next =
                queue.values().next().filter(|_| has_turn && waiter.wanted != Wanted::Stream);
            woken.extend(next.and_then(|place| make_due(&mut self.clients, *place)));
            queues.retain(|_, queue| !queue.is_empty());
            if queues.is_empty() {
                self.queues.remove(name);
            }
        }
        woken
    }

    /// Returns whether a client has found nothing and slept.
    pub(crate) fn is_blocked(&self, client: i64) -> bool {
        self.clients.get(&client).is_some_and(|waiter| waiter.is_blocked)
    }

    pub(crate) fn blocked_count(&self) -> usize {
        self.clients.values().filter(|waiter| waiter.is_blocked).count()
    }
}

/// Has a client try a name. Returns the client, unless it has been woken already.
fn make_due(clients: &mut BTreeMap<i64, Waiter>, (client, index): (i64, usize)) -> Option<i64> {
    clients.get_mut(&client)?.due.insert(index).then_some(client)
}

#[cfg(test)]
mod tests {
    use super::Wanted::{List, SortedSet, Stream};
    use super::*;

    const ASLEEP: Step = Step::Sleep(POLL_EVERY);

    /// Returns clients 1, 2 and so on, which wait for the names of one letter each, and the time.
    fn waiting(all: &[(Wanted, &str)]) -> (Waiters, Instant) {
        let (mut waiters, now) = (Waiters::default(), Instant::now());
        for (client, (wanted, names)) in (1..).zip(all) {
            let names = names.bytes().map(|name| vec![name]).collect();
            waiters.add(client, (*wanted, names), (now, None));
        }
        (waiters, now)
    }

    #[test]
    fn a_hint_wakes_the_oldest_of_each_type_and_all_readers_of_a_stream() {
        let (mut waiters, now) = waiting(&[
            (List, "ab"),
            (List, "b"),
            (SortedSet, "b"),
            (Stream, "b"),
            (Stream, "b"),
            (List, "c"),
        ]);
        assert_eq!(waiters.hint(b"b"), [1, 3, 4, 5]);
        assert_eq!([waiters.hint(b"b"), waiters.hint(b"d")], [[]; 2]);
        assert_eq!(waiters.step(now, 1), Step::Try([1].into()));
        assert_eq!([waiters.step(now, 1), waiters.step(now, 2)], [ASLEEP; 2]);
        assert_eq!(waiters.blocked_count(), 2);
    }

    #[test]
    fn a_client_that_leaves_passes_on_what_no_empty_try_has_followed_r57() {
        // It leaves before its try, with an element, or after a try that has found nothing.
        for (step_count, woken) in [(0, vec![2]), (1, vec![2]), (2, vec![])] {
            let (mut waiters, now) = waiting(&[(List, "aba"), (List, "a"), (List, "b")]);
            waiters.hint(b"a");
            (0..step_count).for_each(|_| _ = waiters.step(now, 1));
            assert_eq!(waiters.remove(1), woken);
            assert_eq!([waiters.remove(3), waiters.remove(2)], [[]; 2]);
            assert!(waiters.queues.is_empty() && waiters.clients.is_empty());
        }
    }

    #[test]
    fn a_hint_during_a_try_leads_to_another_try() {
        let (mut waiters, now) = waiting(&[(List, "a")]);
        for _ in 0..2 {
            assert_eq!(waiters.hint(b"a"), [1]);
            assert_eq!(waiters.step(now, 1), Step::Try([0].into()));
        }
        assert_eq!(waiters.step(now, 1), ASLEEP);
    }

    #[test]
    fn only_the_first_of_a_queue_polls_and_it_wakes_the_next_if_it_finds_something() {
        let (mut waiters, now) = waiting(&[(List, "a"), (List, "ab"), (List, "a")]);
        let steps = [1, 2, 3].map(|client| waiters.step(now + POLL_EVERY, client));
        assert_eq!(steps, [Step::Try([0].into()), Step::Try([1].into()), ASLEEP]);
        assert_eq!(waiters.remove(1), [2]);
    }

    #[test]
    fn a_client_behind_one_that_is_stuck_tries_after_some_polls() {
        let (mut waiters, now) = waiting(&[(List, "a"), (List, "a")]);
        let asleep =
            (1..99).take_while(|count| waiters.step(now + POLL_EVERY * *count, 2) == ASLEEP);
        assert_eq!(asleep.count() as u64, POLL_ALL_EVERY - 1);
    }

    #[test]
    fn a_wait_ends_at_its_time_or_when_it_is_told() {
        let ((mut waiters, now), short) = (waiting(&[(List, "a")]), POLL_EVERY / 4);
        waiters.add(2, (List, vec![b"a".to_vec()]), (now, Some(now + short)));
        assert_eq!(waiters.step(now, 2), Step::Sleep(short));
        assert_eq!(waiters.step(now + short, 2), Step::End(End::TimedOut));
        assert!(waiters.end(1, End::Unblocked) && !waiters.end(3, End::Unblocked));
        assert_eq!(waiters.step(now, 1), Step::End(End::Unblocked));
    }
}
