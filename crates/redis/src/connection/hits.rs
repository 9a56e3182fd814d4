//! Counts the keys that reading commands have found and missed, once, at the client's server.
//!
//! A request may run several times, on any thread and at any server. So a run only makes a [`Tally`],
//! which travels in front of its reply, as a push that no command can give:
//!
//! ```text
//! >2  : misses × 2^32 + hits   the reply
//! ```
//!
//! The client's server takes that off the final reply, and counts it. Each thread has its own
//! counters, so a read needs no locked instruction and shares no cache line.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
#[repr(align(128))]
struct Counters {
    hit_count: AtomicU64,
    miss_count: AtomicU64,
}

struct Pool {
    all: Vec<Arc<Counters>>,
    /// Those whose threads have ended. New threads count on in them.
    idle: Vec<Arc<Counters>>,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { all: Vec::new(), idle: Vec::new() });

fn pool() -> MutexGuard<'static, Pool> {
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The counters that only this thread writes.
struct Own(Arc<Counters>);

impl Own {
    fn take() -> Self {
        let mut pool = pool();
        if let Some(counters) = pool.idle.pop() {
            return Self(counters);
        }
        let counters = Arc::default();
        pool.all.push(Arc::clone(&counters));
        Self(counters)
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        pool().idle.push(Arc::clone(&self.0));
    }
}

thread_local! {
    static OWN: Own = Own::take();
    /// The tally of the present run.
    static TALLY: Cell<Tally> = const { Cell::new(Tally(0)) };
}

/// How a reply with a tally begins.
const MARK: &[u8] = b">2\r\n:";

/// Most reads are hits, so those have the short numbers.
const MISS: u64 = 1 << 32;

/// The hits and misses of one run.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally(u64);

impl Tally {
    /// Calls `run`, and returns what it has looked up.
    #[inline]
    pub fn of<T>(run: impl FnOnce() -> T) -> (T, Self) {
        let outer = TALLY.take();
        let result = run();
        (result, TALLY.replace(outer))
    }

    /// Adds it to the tally of the present run.
    #[inline]
    pub fn note(self) {
        TALLY.set(Self(TALLY.get().0.saturating_add(self.0)));
    }

    /// Adds it to this server's counts.
    #[inline]
    pub fn count(self) {
        if self.0 == 0 {
            return;
        }
        OWN.with(|Own(own)| {
            own.hit_count.store(own.hit_count.load(Relaxed) + self.0 % MISS, Relaxed);
            own.miss_count.store(own.miss_count.load(Relaxed) + self.0 / MISS, Relaxed);
        });
    }

    /// Puts it in front of a reply. Errors stay as they are, because servers tell them by their start.
    #[inline]
    pub fn put_before(self, reply: &mut Vec<u8>) {
        if self.0 == 0 || reply.starts_with(b"-") {
            return;
        }
        let reply_len = reply.len();
        reply.reserve_exact(MARK.len() + size_of::<u128>());
        reply.extend_from_slice(MARK);
        resp::push_decimal(reply, self.0);
        reply.extend_from_slice(b"\r\n");
        let head_len = reply.len() - reply_len;
        reply.rotate_right(head_len);
    }

    /// Returns the tally in front of a reply, and the rest.
    #[must_use]
    #[inline]
    pub fn split_off(reply: &[u8]) -> (Self, &[u8]) {
        let parse = || {
            let rest = reply.strip_prefix(MARK)?;
            let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
            Some((Self(resp::parse_integer(digits)?.cast_unsigned()), rest.strip_prefix(b"\r\n")?))
        };
        parse().unwrap_or((Self(0), reply))
    }
}

/// Notes the read of a key.
#[inline]
pub(crate) fn note(was_found: bool) {
    Tally(if was_found { 1 } else { MISS }).note();
}

pub(crate) fn hit_count() -> u64 {
    pool().all.iter().map(|counters| counters.hit_count.load(Relaxed)).sum()
}

pub(crate) fn miss_count() -> u64 {
    pool().all.iter().map(|counters| counters.miss_count.load(Relaxed)).sum()
}
