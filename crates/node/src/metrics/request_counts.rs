//! Counts of requests, spread so that connections on different processors do not share a cache
//! line.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Number of shares. Each connection uses one, chosen by its number.
const SHARE_COUNT: usize = 16;

/// Number of kinds.
pub const KIND_COUNT: usize = 4;

thread_local! {
    /// The requests, by kind, that this connection's thread counted since it was last asked for
    /// them.
    static READ: Cell<[u32; KIND_COUNT]> = const { Cell::new([0; KIND_COUNT]) };
    /// How long the thread was blocked by blocking commands meanwhile.
    static BLOCKED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Notes that a blocking command has blocked this thread. That does not count as the request's
/// time.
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

/// Requests since the start, by kind.
#[derive(Debug, Default)]
pub struct Counts {
    shares: [Share; SHARE_COUNT],
}

/// A share has its own cache line.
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

    /// Counts `count` requests, at the cost of one.
    pub fn add_many(&self, session: u64, kind: Kind, count: u32) {
        let index = usize::try_from(session).unwrap_or_default() % SHARE_COUNT;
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
