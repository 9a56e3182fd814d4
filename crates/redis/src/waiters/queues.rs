//! Decides which blocked client is woken, and when it tries which keys (R57). This file does no
//! I/O.
//!
//! The clients that wait for the same thing under one key name form a queue, the oldest first. A
//! client gets a *turn* to try the key from a *hint* (a notice that the key may have an element) or
//! from a periodic poll. It keeps the turn until a later try shows that the key has nothing.
//!
//! | event | who must try the name |
//! |---|---|
//! | a client begins to wait | that client |
//! | a hint arrives | the first client of each queue; all plain readers of a stream |
//! | a client has not polled for [`POLL_EVERY`] | that client, if a hint would wake it, and every tenth time in any case |
//! | a client must try a name that it lists after this one | that client, if it is first in the queue |
//! | a client leaves while it has a turn | the first of the remaining clients |
//! | a client's pop has left n elements | the first n clients, so that their pops share a commit |
//! | a client is the n-th in a row to be served, and the number of remaining elements is unknown | the first n clients, which doubles their number with each commit |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::HashMap;

/// The poll interval. It bounds how long a lost hint delays a client, and how long a disconnected
/// client is still counted.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// After this many polls a client also tries the queues in which it is not first, since the first
/// client may be stuck.
const POLL_ALL_EVERY: u64 = 10;

/// What a client waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    List,
    SortedSet,
    /// A plain read of a stream, which takes nothing away from other readers.
    Stream,
    /// The entries of a stream that have not been delivered to this consumer group.
    Group(Arc<[u8]>),
}

/// How a client leaves its queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaving {
    Unserved,
    /// The client has a reply, and does not know how many elements are left.
    Served,
    /// The client has popped from the name at `index`, which then had `rest_count` elements.
    Popped {
        index: usize,
        rest_count: usize,
    },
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
pub(crate) enum WaitStep {
    /// Try the names at these positions.
    Try(BTreeSet<usize>),
    /// Sleep until woken, at most for this long.
    Sleep(Duration),
    End(End),
}

#[derive(Debug)]
struct Waiter {
    wanted: Wanted,
    /// Increases in the order in which clients begin to wait.
    ticket: u64,
    names: Vec<Vec<u8>>,
    /// The positions of the names that the client must try.
    due: BTreeSet<usize>,
    /// The positions that the client is trying, each with its queue's `served_count` when the try
    /// began.
    trying: BTreeMap<usize, usize>,
    poll_at: Instant,
    poll_count: u64,
    ends_at: Option<Instant>,
    end: Option<End>,
    is_blocked: bool,
}

/// A client in a queue.
#[derive(Clone, Copy, Debug)]
struct WaiterEntry {
    ticket: u64,
    client: i64,
    /// The position of the queue's name among the client's names.
    index: usize,
}

#[derive(Debug)]
struct Queue {
    wanted: Wanted,
    /// The waiting clients, in the order of their tickets.
    entries: VecDeque<WaiterEntry>,
    /// How many clients were served in their turn: in total, and since a try last found nothing.
    served_count: usize,
    streak_count: usize,
}

impl Queue {
    /// Records that a client has left. Returns how many of the remaining clients must try.
    fn note_leaving(&mut self, waiter: &Waiter, index: usize, leaving: Leaving) -> usize {
        let due_count = usize::from(waiter.due.contains(&index));
        let Some(served_before) = waiter.trying.get(&index) else { return due_count };
        let count = match leaving {
            Leaving::Unserved => return 1,
            Leaving::Popped { index: popped, .. } if popped != index => return 1,
            Leaving::Popped { rest_count: 0, .. } if mutant!("a hint dropped by the last pop") => 0,
            // The pop has emptied the key. Still pass on a hint that arrived during the try,
            // because it may be for a later push.
            Leaving::Popped { rest_count: 0, .. } => due_count,
            // Subtract the clients that were served during this client's try, because they may have
            // popped after it.
            Leaving::Popped { rest_count, .. } => {
                rest_count.saturating_sub(self.served_count - served_before).max(1)
            }
            Leaving::Served => self.streak_count + 1,
        };
        self.served_count += 1;
        self.streak_count += 1;
        count
    }

    /// Gives the first `count` clients a turn. Returns the clients to wake.
    fn give_turns(&self, count: usize, clients: &mut BTreeMap<i64, Waiter>) -> Vec<i64> {
        let mut woken = Vec::new();
        for (position, entry) in self.entries.iter().take(count).enumerate() {
            let Some(waiter) = clients.get_mut(&entry.client) else { continue };
            // A client whose try is in progress must try again, because that try may have come too
            // early. But if the clients compete for elements, it is enough that the first client
            // tries again.
            let may_skip = position > 0 && self.wanted != Wanted::Stream;
            if may_skip && waiter.trying.contains_key(&entry.index) {
                continue;
            }
            if waiter.due.insert(entry.index) {
                woken.push(entry.client);
            }
        }
        woken
    }
}

/// The queues of each name. No queue is empty.
#[derive(Debug, Default)]
struct Queues(HashMap<Vec<u8>, Vec<Queue>>);

impl Queues {
    fn get(&mut self, name: &[u8], wanted: &Wanted) -> Option<&mut Queue> {
        self.0.get_mut(name)?.iter_mut().find(|queue| queue.wanted == *wanted)
    }

    fn is_first(&mut self, client: i64, name: &[u8], wanted: &Wanted) -> bool {
        self.get(name, wanted)
            .and_then(|queue| queue.entries.front())
            .is_some_and(|it| it.client == client)
    }

    fn join(&mut self, name: &[u8], wanted: &Wanted, entry: WaiterEntry) {
        if let Some(queue) = self.get(name, wanted) {
            // A client may name a key twice, but joins its queue only once.
            if queue.entries.back().is_none_or(|last| last.ticket != entry.ticket) {
                queue.entries.push_back(entry);
            }
            return;
        }
        let entries = [entry].into();
        let queue = Queue { wanted: wanted.clone(), entries, served_count: 0, streak_count: 0 };
        self.0.entry(name.to_vec()).or_insert_with(|| Vec::with_capacity(1)).push(queue);
    }

    fn leave(&mut self, name: &[u8], ticket: u64) {
        let Some(queues) = self.0.get_mut(name) else { return };
        queues.retain_mut(|queue| {
            if let Ok(position) = queue.entries.binary_search_by_key(&ticket, |it| it.ticket) {
                queue.entries.remove(position);
            }
            !queue.entries.is_empty()
        });
        if queues.is_empty() {
            self.0.remove(name);
        }
    }
}

/// The clients that wait at one server, by connection id.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    clients: BTreeMap<i64, Waiter>,
    queues: Queues,
    last_ticket: u64,
}

impl Waiters {
    /// Adds a client. The client then tries all of its names once, before its first
    /// [`step`](Self::step).
    pub(crate) fn add(
        &mut self,
        client: i64,
        (wanted, names): (Wanted, Vec<Vec<u8>>),
        (now, ends_at): (Instant, Option<Instant>),
    ) {
        self.last_ticket += 1;
        let (ticket, poll_at) = (self.last_ticket, now + POLL_EVERY);
        for (index, name) in names.iter().enumerate() {
            self.queues.join(name, &wanted, WaiterEntry { ticket, client, index });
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

    /// Handles a hint that a name may have an element. Returns the clients to wake.
    pub(crate) fn hint(&mut self, name: &[u8]) -> Vec<i64> {
        let mut woken = Vec::new();
        for queue in self.queues.0.get(name).into_iter().flatten() {
            let is_for_all =
                queue.wanted == Wanted::Stream && !mutant!("one reader of a stream woken");
            let count = if is_for_all { usize::MAX } else { 1 };
            woken.extend(queue.give_turns(count, &mut self.clients));
        }
        woken
    }

    /// Returns what a client does after a try that has found nothing, or after a sleep.
    pub(crate) fn step(&mut self, now: Instant, client: i64) -> WaitStep {
        let Some(waiter) = self.clients.get_mut(&client) else { return WaitStep::End(End::Closed) };
        for name in std::mem::take(&mut waiter.trying).keys().filter_map(|at| waiter.names.get(*at))
        {
            if let Some(queue) = self.queues.get(name, &waiter.wanted) {
                queue.streak_count = 0;
            }
        }
        let is_over = waiter.ends_at.is_some_and(|at| at <= now);
        if let Some(end) = waiter.end.or(is_over.then_some(End::TimedOut)) {
            return WaitStep::End(end);
        }
        if waiter.poll_at <= now {
            (waiter.poll_at, waiter.poll_count) = (now + POLL_EVERY, waiter.poll_count + 1);
            let tries_all =
                waiter.wanted == Wanted::Stream || waiter.poll_count.is_multiple_of(POLL_ALL_EVERY);
            let all = waiter.names.iter().enumerate();
            let polled = all.filter(|(_, name)| {
                tries_all || self.queues.is_first(client, name, &waiter.wanted)
            });
            let polled = polled.filter(|_| !mutant!("waiters that rely on hints"));
            waiter.due.extend(polled.map(|(index, _)| index));
        }
        if waiter.due.is_empty() {
            waiter.is_blocked = true;
            return WaitStep::Sleep(
                waiter.poll_at.min(waiter.ends_at.unwrap_or(waiter.poll_at)) - now,
            );
        }
        // Also try the client's earlier names: one transaction may have filled an earlier name too,
        // whose hint is still on its way.
        let last_due = waiter.due.last().copied().unwrap_or(0);
        for (index, name) in waiter.names.iter().enumerate().take(last_due) {
            if self.queues.is_first(client, name, &waiter.wanted) {
                waiter.due.insert(index);
            }
        }
        for index in &waiter.due {
            let queue =
                waiter.names.get(*index).and_then(|name| self.queues.get(name, &waiter.wanted));
            waiter.trying.insert(*index, queue.map_or(0, |queue| queue.served_count));
        }
        WaitStep::Try(std::mem::take(&mut waiter.due))
    }

    /// Makes a client's next step end its wait. Returns whether the client is waiting.
    pub(crate) fn end(&mut self, client: i64, end: End) -> bool {
        self.clients.get_mut(&client).map(|waiter| waiter.end = Some(end)).is_some()
    }

    /// Removes a client. Returns the clients to wake.
    pub(crate) fn remove(&mut self, client: i64, leaving: Leaving) -> Vec<i64> {
        let Some(waiter) = self.clients.remove(&client) else { return Vec::new() };
        for name in &waiter.names {
            self.queues.leave(name, waiter.ticket);
        }
        let passes_turns = match waiter.wanted {
            Wanted::List | Wanted::SortedSet => !mutant!("a turn that is not passed on"),
            Wanted::Group(_) => !mutant!("a consumer that keeps its turn"),
            Wanted::Stream => false,
        };
        if !passes_turns {
            return Vec::new();
        }
        let turns: BTreeSet<_> = waiter.due.iter().chain(waiter.trying.keys()).copied().collect();
        let mut woken = Vec::new();
        for index in turns {
            let Some(name) = waiter.names.get(index) else { continue };
            let Some(queue) = self.queues.get(name, &waiter.wanted) else { continue };
            let count = queue.note_leaving(&waiter, index, leaving);
            woken.extend(queue.give_turns(count, &mut self.clients));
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

#[cfg(test)]
mod tests {
    use super::Wanted::{Group, List, SortedSet, Stream};
    use super::*;

    const ASLEEP: WaitStep = WaitStep::Sleep(POLL_EVERY);

    /// Returns the waiters and the current time. The clients are numbered from 1, and each letter
    /// of a client's string is one name that it waits for.
    fn waiting(all: &[(Wanted, &str)]) -> (Waiters, Instant) {
        let (mut waiters, now) = (Waiters::default(), Instant::now());
        for (client, (wanted, names)) in (1..).zip(all) {
            let names = names.bytes().map(|name| vec![name]).collect();
            waiters.add(client, (wanted.clone(), names), (now, None));
        }
        (waiters, now)
    }

    #[test]
    fn a_hint_wakes_the_oldest_client_of_each_queue_and_all_readers_of_a_stream() {
        let (mut waiters, now) = waiting(&[
            (List, "ab"),
            (List, "b"),
            (SortedSet, "b"),
            (Stream, "b"),
            (Stream, "b"),
            (List, "c"),
        ]);
        assert_eq!(waiters.hint(b"b"), [1, 3, 4, 5]);
        assert_eq!([waiters.hint(b"b"), waiters.hint(b"d")], [[0_i64; 0]; 2]);
        assert_eq!(waiters.step(now, 1), WaitStep::Try([0, 1].into()), "it prefers its first name");
        assert_eq!([waiters.step(now, 1), waiters.step(now, 2)], [ASLEEP; 2]);
        assert_eq!(waiters.blocked_count(), 2);
    }

    #[test]
    fn a_leaving_client_passes_on_its_turn_unless_its_try_found_nothing_r57() {
        // Client 1 leaves before its try, during a try that gets an element, or after a try that
        // has found nothing.
        for (step_count, woken) in [(0, vec![2]), (1, vec![2]), (2, vec![])] {
            let (mut waiters, now) = waiting(&[(List, "aba"), (List, "a"), (List, "b")]);
            waiters.hint(b"a");
            (0..step_count).for_each(|_| _ = waiters.step(now, 1));
            assert_eq!(waiters.remove(1, Leaving::Unserved), woken);
            assert_eq!(
                [waiters.remove(3, Leaving::Unserved), waiters.remove(2, Leaving::Unserved)],
                [[0_i64; 0]; 2]
            );
            assert!(waiters.queues.0.is_empty() && waiters.clients.is_empty());
        }
    }

    #[test]
    fn a_hint_wakes_one_consumer_per_group_and_served_consumers_wake_ever_more() {
        let consumers = b"gggggh".map(|group| (Group([group].into()), "s"));
        let (mut waiters, now) = waiting(&consumers);
        assert_eq!(waiters.hint(b"s"), [1, 6]);
        for (client, woken) in [(1, vec![2]), (2, vec![3, 4])] {
            waiters.step(now, client);
            assert_eq!(waiters.remove(client, Leaving::Served), woken);
        }
        assert_eq!([3, 4, 4].map(|client| waiters.step(now, client))[2], ASLEEP);
        assert_eq!(waiters.remove(3, Leaving::Served), [4]);
    }

    #[test]
    fn a_pop_wakes_one_client_per_remaining_element_in_any_order_of_leaving() {
        let popped = |rest_count| Leaving::Popped { index: 0, rest_count };
        let (mut waiters, now) = waiting(&vec![(List, "a"); 9]);
        waiters.hint(b"a");
        waiters.step(now, 1);
        assert_eq!(waiters.remove(1, popped(3)), [2, 3, 4]);
        for client in 2..=4 {
            waiters.step(now, client);
        }
        assert!(waiters.remove(4, popped(0)).is_empty());
        assert_eq!(waiters.remove(3, popped(1)), [2]);
        assert_eq!(waiters.remove(2, popped(2)), [5]);
    }

    #[test]
    fn a_hint_during_a_try_leads_to_another_try() {
        let (mut waiters, now) = waiting(&[(List, "a")]);
        for _ in 0..2 {
            assert_eq!(waiters.hint(b"a"), [1]);
            assert_eq!(waiters.step(now, 1), WaitStep::Try([0].into()));
        }
        assert_eq!(waiters.step(now, 1), ASLEEP);
    }

    #[test]
    fn only_the_first_client_of_a_queue_polls_and_it_wakes_the_next_when_it_leaves() {
        let (mut waiters, now) = waiting(&[(List, "a"), (List, "ab"), (List, "a")]);
        let steps = [1, 2, 3].map(|client| waiters.step(now + POLL_EVERY, client));
        assert_eq!(steps, [WaitStep::Try([0].into()), WaitStep::Try([1].into()), ASLEEP]);
        assert_eq!(waiters.remove(1, Leaving::Unserved), [2]);
    }

    #[test]
    fn a_client_behind_a_stuck_client_tries_after_some_polls() {
        let (mut waiters, now) = waiting(&[(List, "a"), (List, "a")]);
        let asleep =
            (1..99).take_while(|count| waiters.step(now + POLL_EVERY * *count, 2) == ASLEEP);
        assert_eq!(asleep.count() as u64, POLL_ALL_EVERY - 1);
    }

    #[test]
    fn a_wait_ends_at_its_timeout_or_when_it_is_unblocked() {
        let ((mut waiters, now), short) = (waiting(&[(List, "a")]), POLL_EVERY / 4);
        waiters.add(2, (List, vec![b"a".to_vec()]), (now, Some(now + short)));
        assert_eq!(waiters.step(now, 2), WaitStep::Sleep(short));
        assert_eq!(waiters.step(now + short, 2), WaitStep::End(End::TimedOut));
        assert!(waiters.end(1, End::Unblocked) && !waiters.end(3, End::Unblocked));
        assert_eq!(waiters.step(now, 1), WaitStep::End(End::Unblocked));
    }
}
