//! Collects the keys that events name, with a thread for each primary.
//!
//! Redis drops a subscriber that does not read. So the threads read all the time, also while a round
//! waits for the target.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{io, thread};

use super::backlog::SourceKey;
use super::origin::Origin;
use super::subscription::Subscription;
use crate::moves::checkpoint::KEY;

/// The most memory for keys that wait. Beyond it the subscription counts as lost, and a scan finds them.
const MEMORY_LEN_MAX: usize = 256 << 20;

/// About how much memory a key takes besides its name.
const KEY_OVERHEAD_LEN: usize = 64;

/// What has come since the last look.
#[derive(Default)]
struct Inbox {
    keys: HashSet<SourceKey>,
    memory_len: usize,
    /// Whether an event of a client's write has come. Many a Redis announces only expiry.
    has_write: bool,
    /// Why events may be missing.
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

/// The subscriptions at all primaries. Their threads end soon after it is dropped.
pub(super) struct Feed {
    inbox: Arc<Mutex<Inbox>>,
    /// Whether events are known to be on: the source has said so, or has announced a write.
    pub(super) is_confirmed: bool,
}

impl Feed {
    pub(super) fn start(origin: &Origin) -> io::Result<Self> {
        let mut feed = Self { inbox: Arc::default(), is_confirmed: true };
        for primary in &origin.primaries {
            let subscription = Subscription::open(primary)?;
            feed.is_confirmed &= subscription.is_confirmed;
            let inbox = Arc::downgrade(&feed.inbox);
            thread::Builder::new().name("events".to_owned()).spawn(move || {
                let loss = collect(subscription, &inbox).err();
                if let Some(inbox) = inbox.upgrade() {
                    lock(&inbox).loss = loss;
                }
            })?;
        }
        Ok(feed)
    }

    /// Removes and returns the keys that have been named.
    pub(super) fn take(&mut self) -> HashSet<SourceKey> {
        let mut inbox = lock(&self.inbox);
        inbox.memory_len = 0;
        self.is_confirmed |= inbox.has_write;
        std::mem::take(&mut inbox.keys)
    }

    /// Returns why events may be missing, if a subscription is lost.
    pub(super) fn loss(&self) -> Option<io::Error> {
        let inbox = lock(&self.inbox);
        inbox.loss.as_ref().map(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

fn collect(mut subscription: Subscription, inbox: &Weak<Mutex<Inbox>>) -> io::Result<()> {
    loop {
        let event = subscription.next()?;
        let Some(inbox) = inbox.upgrade() else { return Ok(()) };
        if let Some(event) = event {
            let mut inbox = lock(&inbox);
            inbox.has_write |= !matches!(&event.name[..], b"expired" | b"hexpired" | b"evicted");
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
    fn a_key_waits_once_and_the_subscription_is_lost_one_byte_past_the_limit() {
        let key = |name: &[u8]| SourceKey { database: 0, name: name.to_vec() };
        for (name, fits) in [(&b"a"[..], true), (b"ab", false)] {
            let mut inbox =
                Inbox { memory_len: MEMORY_LEN_MAX - KEY_OVERHEAD_LEN - 1, ..Inbox::default() };
            inbox.add(key(KEY)).unwrap();
            assert_eq!(inbox.add(key(name)).and_then(|()| inbox.add(key(name))).is_ok(), fits);
        }
    }
}
