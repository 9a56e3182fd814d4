//! The checks that span all clients of the queues workload.
//!
//! | rule | what must hold |
//! |---|---|
//! | R57 | no client stays blocked for long while the data that it waits for is available |
//! | R57 | at the end each pushed job is in its list or was in one reply |
//! | R56 | a subscriber gets a publisher's messages once, in order, and only those of committed writes |
//! | R56 | a subscriber gets all messages published after it subscribed, or is disconnected |
//!
//! A client may stay blocked for 100 ms while a job is available, or for 14 s if hints are lost. A
//! *hint* is the message that tells other servers to wake a key's blocked clients. The clients
//! themselves check that a scan returns every element that is not removed, and that a rank reads at
//! most 12 pages (R52). Each seed with lists runs these clients too. Their servers do not crash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use resp::{Reply, read_reply};

use super::store::{LISTS, STREAM};
use super::{LATE_MAX, State};
use crate::queue::{MS, Nanos, SECOND};

/// The number of unread messages at which a subscriber counts as too slow.
const UNREAD_COUNT_MAX: usize = 3;

/// A subscriber's side of its connection.
#[derive(Clone, Debug, Default)]
pub struct Inbox(Arc<Mutex<Received>>);

#[derive(Debug, Default)]
struct Received {
    messages: Vec<String>,
    /// While the client is not reading, the number of messages that have arrived since it stopped.
    unread_count: Option<usize>,
    is_closed: bool,
}

/// What a blocked client waits for.
#[derive(Debug)]
pub struct Wish {
    /// The awaited names: one or more lists, the stream alone, or the stream and a consumer group.
    pub keys: Vec<&'static str>,
    /// For a reader of the stream, the stream's length when the reader first slept.
    pub entry_count: Option<usize>,
    is_asleep: bool,
    /// The time since which the data that the client waits for has been available.
    since: Option<Nanos>,
}

/// What the clients have done.
#[derive(Debug, Default)]
pub struct Log {
    pub pushed: Vec<String>,
    pub popped: Vec<String>,
    /// The acknowledged messages, each with the time at which its publisher began to send it.
    pub published: BTreeMap<String, Nanos>,
    /// The subscriptions, each with the time at which it was confirmed.
    pub subscriptions: Vec<(Nanos, Inbox)>,
    /// What each blocked client waits for, by client number.
    pub wishes: BTreeMap<usize, Wish>,
    /// How often blocking commands have waited for the store.
    pub round_count: usize,
    violation: Option<String>,
}

/// Returns the strings in a reply, in their order.
pub fn texts_in(reply: &[u8]) -> Vec<String> {
    fn collect(reply: Reply<'_>) -> Vec<String> {
        match reply {
            Reply::Bulk(text) => vec![String::from_utf8_lossy(text).into_owned()],
            Reply::Array(items) => items.into_iter().flat_map(collect).collect(),
            _ => Vec::new(),
        }
    }
    read_reply(reply).unwrap().map_or(Vec::new(), |(reply, _)| collect(reply))
}

impl Inbox {
    fn lock(&self) -> MutexGuard<'_, Received> {
        self.0.lock().unwrap()
    }

    pub fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    pub fn set_reading(&self, is_reading: bool) {
        self.lock().unread_count = (!is_reading).then_some(0);
    }
}

impl redis::Outlet for Inbox {
    fn queue(&self, message: Arc<[u8]>) {
        let mut received = self.lock();
        if received.unread_count == Some(UNREAD_COUNT_MAX) {
            received.is_closed |= !cluster::is_planted("a slow subscriber skipped");
        } else if let ([kind, _, payload], false) = (&texts_in(&message)[..], received.is_closed) {
            assert_eq!(kind, "message");
            received.messages.push(payload.clone());
            received.unread_count = received.unread_count.map(|count| count + 1);
        }
    }

    fn flush(&self) {}

    fn close(&self) {
        self.lock().is_closed = true;
    }
}

impl Log {
    pub fn fail(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn note_awaited_data(&mut self, client: usize, keys: Vec<&'static str>) {
        self.wishes.insert(client, Wish { keys, entry_count: None, is_asleep: false, since: None });
    }

    /// Returns whether a blocked client is awake and trying its command, so that a job may be on
    /// its way to that client.
    pub fn has_open_try(&self) -> bool {
        self.wishes.values().any(|wish| !wish.is_asleep)
    }

    pub fn note_try(&mut self, client: usize) {
        self.round_count += 1;
        self.wishes.entry(client).and_modify(|wish| wish.is_asleep = false);
    }
}

impl State {
    /// Returns how long a client may sleep while the data that it waits for is available. With
    /// message faults, the client ahead of it in the queue may be stuck, and it retries on its own
    /// after ten polls.
    pub(super) fn patience(&self) -> Nanos {
        if self.message_fault_rate == 0 { 100 * MS } else { 11 * SECOND + 2 * LATE_MAX }
    }

    pub(super) fn note_sleep(&mut self, client: usize) {
        let entry_count = self.store.entry_count();
        let wish = self.log.wishes.get_mut(&client).unwrap();
        wish.is_asleep = true;
        wish.entry_count.get_or_insert(entry_count);
    }

    pub(super) fn check_now(&mut self) -> Result<(), String> {
        let (now, patience, mut wishes) =
            (self.now, self.patience(), std::mem::take(&mut self.log.wishes));
        for (client, wish) in &mut wishes {
            let has_something = match wish.keys[..] {
                [STREAM] => wish.entry_count.is_some_and(|count| count < self.store.entry_count()),
                [STREAM, group] => {
                    let given_count = self.store.given_counts.get(group.as_bytes()).copied();
                    given_count.unwrap_or(0) < self.store.entry_count()
                }
                _ => wish.keys.iter().any(|key| self.store.has(key)),
            };
            wish.since = has_something.then(|| wish.since.unwrap_or(now));
            if wish.is_asleep && wish.since.is_some_and(|since| now - since > patience) {
                self.log.fail(format!("R57: client {client} sleeps beside a job: {wish:?}"));
            }
        }
        self.log.wishes = wishes;
        self.log.violation.take().map_or(Ok(()), |what| Err(format!("{what}, at {now} ns")))
    }

    /// Runs the final checks. Returns how many jobs and messages have reached their clients.
    pub(super) fn check_end(&mut self) -> Result<(usize, usize), String> {
        let left = LISTS.map(|list| texts_in(&self.store.ask(&["LRANGE", list, "0", "-1"])));
        let (mut pushed, mut found) = (self.log.pushed.clone(), left.concat());
        found.extend_from_slice(&self.log.popped);
        [&mut pushed, &mut found].into_iter().for_each(|jobs| jobs.sort_unstable());
        if pushed != found {
            return Err(format!("R57: a job is lost or doubled:\n  {found:?}\n  of {pushed:?}"));
        }
        let counts = self.log.subscriptions.iter().map(|it| self.check_messages(it));
        Ok((self.log.popped.len(), counts.sum::<Result<_, _>>()?))
    }

    /// Checks a subscriber's messages, and returns how many it has received.
    fn check_messages(&self, (since, inbox): &(Nanos, Inbox)) -> Result<usize, String> {
        let (got, mut last) = (inbox.lock().messages.clone(), BTreeMap::new());
        for message in &got {
            if !self.log.published.contains_key(message) {
                return Err(format!("R56: message {message} tells of a write that was lost"));
            }
            let (publisher, number) = message.split_once('.').unwrap();
            if last.insert(publisher, number) >= Some(number) {
                return Err(format!("R56: message {message} is doubled or out of order"));
            }
        }
        let got = BTreeSet::from_iter(&got);
        let is_missed = |(message, at): &(&String, &Nanos)| *at > since && !got.contains(message);
        match self.log.published.iter().find(is_missed).filter(|_| !inbox.is_closed()) {
            Some((message, _)) => Err(format!("R56: a subscriber waits for ever for {message}")),
            None => Ok(got.len()),
        }
    }
}
