//! Collects the keys that the source's keyspace events name, with one thread for each primary.
//!
//! Redis disconnects a subscriber that does not read. So the threads read continuously, even while
//! a round waits for the target.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{io, thread};

use super::backlog::SourceKey;
use super::ledger::ReceivedEvents;
use super::origin::Origin;
use super::subscription::{Subscription, read_prefix};
use crate::connections::redis_connection::RedisConnection;
use crate::migrations::checkpoint::KEY;

/// Memory limit for queued keys. Beyond this limit, the subscription counts as lost, and a scan
/// finds the changed keys.
const MEMORY_LEN_MAX: usize = 256 << 20;

/// Approximate memory use of a key besides its name.
const KEY_OVERHEAD_LEN: usize = 64;

/// What the threads have received since the follower last took the keys.
#[derive(Default)]
struct Inbox {
    keys: HashSet<SourceKey>,
    memory_len: usize,
    /// The running totals of each primary's events, by the primary's index.
    heard: HashMap<usize, ReceivedEvents>,
    /// The error with which a subscription was lost. If it is set, events may be missing.
    loss: Option<io::Error>,
}

impl Inbox {
    fn add(&mut self, key: SourceKey) -> io::Result<()> {
        let len = key.name.len() + KEY_OVERHEAD_LEN;
        if key.name != KEY && self.keys.insert(key) {
            self.memory_len += len;
        }
        if self.memory_len > MEMORY_LEN_MAX {
            return Err(io::Error::new(io::ErrorKind::OutOfMemory, "too many changed keys wait"));
        }
        Ok(())
    }
}

/// The subscriptions to all primaries. Their threads end soon after the feed is dropped.
pub(super) struct Feed {
    inbox: Arc<Mutex<Inbox>>,
    /// The channel prefix of each primary; `None` if the primary hides its event setting.
    prefixes: Vec<Option<&'static str>>,
}

impl Feed {
    pub(super) fn start(origin: &Origin) -> io::Result<Self> {
        let mut feed = Self { inbox: Arc::default(), prefixes: Vec::new() };
        for (index, primary) in origin.primaries.iter().enumerate() {
            let subscription = Subscription::open(primary)?;
            feed.prefixes.push(subscription.confirmed_prefix);
            let inbox = Arc::downgrade(&feed.inbox);
            thread::Builder::new().name("events".to_owned()).spawn(move || {
                let loss = collect(subscription, index, &inbox).err();
                if let Some(inbox) = inbox.upgrade() {
                    lock(&inbox).loss = loss;
                }
            })?;
        }
        Ok(feed)
    }

    /// Returns whether all primaries have confirmed that their events are enabled.
    pub(super) fn are_all_confirmed(&self) -> bool {
        self.prefixes.iter().all(Option::is_some)
    }

    /// Returns a primary's event totals; `None` if the primary has confirmed that events are
    /// enabled.
    pub(super) fn event_totals_if_unconfirmed(&self, index: usize) -> Option<ReceivedEvents> {
        let is_confirmed = self.prefixes.get(index).is_some_and(Option::is_some);
        (!is_confirmed).then(|| lock(&self.inbox).heard.get(&index).cloned().unwrap_or_default())
    }

    /// Rereads a primary's event setting. Marks the subscription as lost if its channels no longer
    /// get events.
    pub(super) fn check_setting(
        &self,
        index: usize,
        connection: &mut RedisConnection,
    ) -> io::Result<()> {
        let Some(Some(prefix)) = self.prefixes.get(index) else { return Ok(()) };
        if read_prefix(connection)?.is_some_and(|present| present != *prefix) {
            let why = "notify-keyspace-events has changed";
            lock(&self.inbox).loss = Some(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }

    /// Removes and returns the keys that events have named.
    pub(super) fn take(&self) -> HashSet<SourceKey> {
        let mut inbox = lock(&self.inbox);
        inbox.memory_len = 0;
        std::mem::take(&mut inbox.keys)
    }

    /// Returns why events may be missing, if a subscription is lost.
    pub(super) fn loss(&self) -> Option<io::Error> {
        let inbox = lock(&self.inbox);
        inbox.loss.as_ref().map(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

fn collect(
    mut subscription: Subscription,
    index: usize,
    inbox: &Weak<Mutex<Inbox>>,
) -> io::Result<()> {
    loop {
        let event = subscription.next()?;
        let Some(inbox) = inbox.upgrade() else { return Ok(()) };
        if let Some(event) = event {
            let mut inbox = lock(&inbox);
            inbox.heard.entry(index).or_default().add(&event);
            inbox.add(event.key)?;
        }
    }
}

fn lock(inbox: &Mutex<Inbox>) -> MutexGuard<'_, Inbox> {
    inbox.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_queued_once_and_the_subscription_is_lost_one_byte_past_the_limit() {
        let key = |name: &[u8]| SourceKey { database: 0, name: name.to_vec() };
        for (name, fits) in [(&b"a"[..], true), (b"ab", false)] {
            let mut inbox =
                Inbox { memory_len: MEMORY_LEN_MAX - KEY_OVERHEAD_LEN - 1, ..Inbox::default() };
            inbox.add(key(KEY)).unwrap();
            assert_eq!(inbox.add(key(name)).and_then(|()| inbox.add(key(name))).is_ok(), fits);
        }
    }
}
