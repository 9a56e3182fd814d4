//! Runs the [feed](cluster::feed), the state machine behind keyspace notifications. The feed
//! carries the events of each primary's writes to the subscribers at all servers.
//!
//! | file | what it does |
//! |---|---|
//! | `frames` | sends this server's events to all servers, and takes theirs |
//! | `setting` | changes, spreads and stores the setting |
//! | `expirer` | deletes expired values, so that their events are sent |
//!
//! Locks are taken in this order: the round, the feed, the server's state machine.
//!
//! **Owns** the feed's state machine, and the file `notifications`.
//!
//! **May call** `host/` for the events, `peer/` to broadcast, `storage/` and `request/` to write,
//! `cache/` for whether there is a limit of data, and `metrics/` for the times of syncs.

pub(crate) mod expirer;
mod frames;
pub(crate) mod setting;

use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use cluster::feed::{Classes, Events, Feed, Setting};

use crate::node::Node;

/// This server's subscribers to keyspace events.
pub trait Subscribers: fmt::Debug + Send + Sync {
    /// Disconnects the subscribers that are affected by gaps in `events`. Then delivers the events
    /// on the kinds of channels that `letters` enables; those are the flags of the notification
    /// setting. Never blocks.
    fn deliver(&self, events: &Events, letters: Classes);

    /// Disconnects the subscribers, because events may have been lost. `letters` are the flags of
    /// the notification setting.
    fn disconnect(&self, letters: Classes);

    /// Disconnects the clients with caches, because they no longer get invalidations.
    fn end_tracking(&self) {}
}

/// A server's state for keyspace notifications, outside its state machine's lock.
#[derive(Debug)]
pub(crate) struct Notifications {
    feed: Mutex<Feed>,
    /// A copy of the setting's event classes, which every request reads without a lock.
    classes: AtomicU64,
    /// The last setting that all primaries are known to have adopted.
    confirmed: Mutex<Option<Setting>>,
    /// Held during a round, so that frames leave in order.
    round: Mutex<()>,
    subscribers: OnceLock<Box<dyn Subscribers>>,
    /// The data folder.
    dir: PathBuf,
}

impl Notifications {
    pub(crate) fn new(dir: PathBuf, setting: Setting) -> Self {
        Self {
            feed: Mutex::new(Feed::new(setting)),
            classes: AtomicU64::new(setting.classes().0),
            confirmed: Mutex::default(),
            round: Mutex::default(),
            subscribers: OnceLock::new(),
            dir,
        }
    }

    fn feed(&self) -> MutexGuard<'_, Feed> {
        self.feed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Sets the receiver of events. Later calls are ignored.
    pub fn set_subscribers(&self, subscribers: impl Subscribers + 'static) {
        self.notifications.subscribers.get_or_init(|| Box::new(subscribers));
    }

    /// Returns the classes of events that are on.
    #[inline]
    pub fn event_classes(&self) -> Classes {
        Classes(self.notifications.classes.load(Ordering::Acquire))
    }

    /// Returns the classes for which an update must produce events if it begins now.
    ///
    /// While subscribers get any class, the update produces all classes, and the primary keeps
    /// those that are on at the commit. So a class that is switched on meanwhile leaves no gap
    /// (R70).
    ///
    /// Two classes are produced only while they are on. One is `new`, because it costs a read of
    /// each key, so switching it on can leave a gap in that class (R164). The other is the class
    /// for clients' caches.
    #[inline]
    pub(crate) fn classes_to_announce(&self) -> Classes {
        let on = self.event_classes();
        if on.with(Classes::CHANGED, false).is_empty() {
            return on;
        }
        Classes::ALL
            .with(Classes::NEW, on.has(Classes::NEW))
            .with(Classes::CHANGED, on.has(Classes::CHANGED))
    }
}
