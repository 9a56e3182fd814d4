//! A production cluster, with clients of shared databases that no recipe may harm.
//!
//! | database | has |
//! |---|---|
//! | 0 to 7, and those of applications | what the recipes put there |
//! | [`QUEUE`] | a queue under load with `noeviction`, and a subscriber of its keyspace events |
//! | [`CHAT`] | channels of its own |
//! | [`CACHE`] | a full and busy cache, under the cluster's limit and its `allkeys-lru` |

use harness::eventually;
use harness::resp::Resp;

use super::neighbours::{Busy, Cache, ColdKeys, Queue, Subscriber};
use super::production::Production;

pub(super) const QUEUE: u8 = 13;
const CHAT: u8 = 14;
pub(super) const CACHE: u8 = 15;

/// The cluster's `maxmemory`.
pub(super) const DATA_LEN_MAX: usize = 2 << 20;

pub(super) struct Site {
    subscriber: Busy<Subscriber>,
    queue: Busy<Queue>,
    cache: Busy<Cache>,
    protected: Vec<ColdKeys>,
    pub(super) production: Production,
}

impl Site {
    pub(super) fn start() -> Self {
        let production = Production::start();
        let admin = &mut production.connect(0, "alice", 0);
        for request in [
            format!("CACHE SET {QUEUE} 0 noeviction"),
            format!("CONFIG SET maxmemory {DATA_LEN_MAX} maxmemory-policy allkeys-lru"),
            format!("CONFIG SET own-channels-databases {CHAT}"),
            format!("CONFIG SET notify-keyspace-events {}", Subscriber::LETTERS),
        ] {
            assert_eq!(admin.last_of(&request), "+OK", "{request}");
        }
        let [producer, worker] = [0, 1].map(|index| production.connect(index, "jobs", QUEUE));
        let queue = Queue::with_backlog(producer, worker);
        let subscriber = Subscriber::new(&production.login(2, "jobs", QUEUE));
        let cache = Cache::new(production.connect(2, "jobs", CACHE));
        let site = Self {
            subscriber: Busy::start(subscriber, Subscriber::turn),
            queue: Busy::start(queue, Queue::turn),
            cache: Busy::start(cache, Cache::turn),
            protected: Vec::new(),
            production,
        };
        site.assert_unharmed();
        site
    }

    /// Returns a connection of a client without an application.
    pub(super) fn client(&self, database: u8) -> Resp {
        self.production.connect(1, "jobs", database)
    }

    /// Returns a connection of the operator.
    pub(super) fn admin(&self) -> Resp {
        self.production.connect(0, "alice", 0)
    }

    /// Makes every later check verify these keys.
    pub(super) fn protect(&mut self, keys: ColdKeys) {
        self.protected.push(keys);
    }

    pub(super) fn protected(&self) -> &[ColdKeys] {
        &self.protected
    }

    /// Waits until each neighbour has made progress without an error.
    pub(super) fn wait_for_neighbours(&self) {
        self.queue.wait_for_progress();
        self.cache.wait_for_progress();
        self.subscriber.wait_for_progress();
    }

    /// Waits until as many keys have been evicted as the cache holds. By then, any older key that
    /// is not protected from eviction is gone.
    pub(super) fn wait_for_evictions(&self) {
        let admin = &mut self.admin();
        let mut evicted_count = || -> usize {
            let info = admin.words("INFO stats");
            let line = info.lines().find_map(|line| line.strip_prefix("evicted_keys:"));
            line.unwrap().parse().unwrap()
        };
        let goal = evicted_count() + DATA_LEN_MAX / Cache::VALUE_LEN;
        eventually("the cache turns over", || {
            self.cache.wait_for_progress();
            evicted_count() >= goal
        });
    }

    /// Asserts that no protected key is missing, no neighbour has failed, and the neighbours'
    /// settings are unchanged.
    pub(super) fn assert_unharmed(&self) {
        self.wait_for_evictions();
        self.wait_for_neighbours();
        for keys in &self.protected {
            keys.assert_kept(&mut self.production.connect_to(keys.home));
        }
        let admin = &mut self.admin();
        let events = admin.words("CONFIG GET notify-keyspace-events");
        assert_eq!(events.lines().last(), Some(Subscriber::LETTERS));
        let channels = admin.last_of("CONFIG GET own-channels-databases");
        assert!(channels.split([' ', ',']).any(|it| it == CHAT.to_string()), "{channels}");
    }

    /// Stops the neighbours. Asserts that the queue still has its jobs, and that the subscriber got
    /// an event for each.
    pub(super) fn finish(self) {
        // Stop the subscriber before the queue, because its turn ends only when a message arrives.
        let mut subscriber = self.subscriber.stop();
        let mut queue = self.queue.stop();
        self.cache.stop();
        queue.assert_kept();
        subscriber.hear_all(Queue::BACKLOG_COUNT..queue.waiting.end);
    }
}
