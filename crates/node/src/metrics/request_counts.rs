//! Request counters. They are sharded, so that connections on different processors do not contend
//! for one cache line.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The number of shards. A connection's number selects its shard.
const SHARD_COUNT: usize = 16;

/// The number of variants of [`Kind`].
pub const KIND_COUNT: usize = 4;

thread_local! {
    /// The requests of each kind that this thread has counted since its last `take_read`.
    static READ: Cell<[u32; KIND_COUNT]> = const { Cell::new([0; KIND_COUNT]) };
    /// The time that this thread has waited in blocking commands since its last `take_blocked`.
    static BLOCKED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Records that this thread has waited in a blocking command. The wait is left out of the request's
/// latency.
pub fn note_blocked(time: Duration) {
    BLOCKED.set(BLOCKED.get() + time);
}

/// Returns how long this thread was blocked since the last call.
pub fn take_blocked() -> Duration {
    BLOCKED.take()
}

/// Returns how many requests of each kind this thread counted since the last call.
pub fn take_read() -> [u32; KIND_COUNT] {
    READ.take()
}

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A read of one key.
    Get,
    /// A write of one key.
    Put,
    /// A deletion of one key.
    Delete,
    /// Anything else.
    Other,
}

impl Kind {
    /// All kinds with their names, in the order of their indexes.
    pub const ALL: [(Self, &str); KIND_COUNT] =
        [(Self::Get, "get"), (Self::Put, "put"), (Self::Delete, "delete"), (Self::Other, "other")];
}

/// The number of requests of each kind since the server's start.
#[derive(Debug, Default)]
pub struct Counts {
    shares: [Share; SHARD_COUNT],
}

/// One shard of the counters, aligned to a cache line of its own.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Share {
    gets: AtomicU64,
    puts: AtomicU64,
    deletes: AtomicU64,
    others: AtomicU64,
}

impl Share {
    fn of(&self, kind: Kind) -> &AtomicU64 {
        match kind {
            Kind::Get => &self.gets,
            Kind::Put => &self.puts,
            Kind::Delete => &self.deletes,
            Kind::Other => &self.others,
        }
    }
}

impl Counts {
    /// Counts one request of connection number `session`.
    pub fn add(&self, session: u64, kind: Kind) {
        self.add_many(session, kind, 1);
    }

    /// Counts `count` requests of one kind with a single atomic addition.
    pub fn add_many(&self, session: u64, kind: Kind, count: u32) {
        let index = usize::try_from(session).unwrap_or_default() % SHARD_COUNT;
        if let Some(share) = self.shares.get(index) {
            share.of(kind).fetch_add(count.into(), Relaxed);
        }
        let mut read = READ.get();
        if let Some(sum) = read.get_mut(kind as usize) {
            *sum += count;
        }
        READ.set(read);
    }

    /// Returns the number of requests of one kind.
    pub fn total(&self, kind: Kind) -> u64 {
        self.shares.iter().map(|share| share.of(kind).load(Relaxed)).sum()
    }
}
