//! Counts the key hits and misses of read commands, and the commands inside scripts and
//! transactions. Each is counted once, at the client's server.
//!
//! A request may run several times, on any thread and at any server. So a run only produces a
//! [`Tally`], which is prefixed to its reply as a push message that no command can produce:
//!
//! ```text
//! >2  : misses × 2^32 + hits                           the reply
//! >3  : misses × 2^32 + hits   : commands of scripts   the reply
//! ```
//!
//! The client's server strips the tally from the final reply, and counts it. Each thread has its
//! own counters, so a read needs no locked instruction and shares no cache line.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
#[repr(align(128))]
struct Counters {
    hit_count: AtomicU64,
    miss_count: AtomicU64,
    scripted_count: AtomicU64,
    queued_count: AtomicU64,
}

/// Adds to a counter that only this thread writes.
#[inline]
fn add(counter: &AtomicU64, count: u64) {
    counter.store(counter.load(Relaxed) + count, Relaxed);
}

struct Pool {
    all: Vec<Arc<Counters>>,
    /// The counters of threads that have ended. New threads reuse them and keep counting.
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
    /// The tally of the current run.
    static TALLY: Cell<Tally> = const { Cell::new(Tally::NONE) };
}

/// The prefix of a reply with a tally.
const MARK: &[u8] = b">2\r\n:";
const TALLY_PREFIX_WITH_COMMANDS: &[u8] = b">3\r\n:";

/// Maximum length of an encoded tally: its prefix, and two numbers with their line ends.
const HEAD_LEN_MAX: usize = 50;

/// The weight of a miss in `lookups`. Most reads are hits, so hits take the low bits, which encode
/// shorter.
const MISS: u64 = 1 << 32;

/// The counts of one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of hits, plus [`MISS`] for each miss.
    lookups: u64,
    /// The number of commands that the run's scripts have executed.
    scripted_count: u64,
}

/// Splits a line of digits off the front of `bytes`.
#[inline]
fn split_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (digits, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\r')?);
    Some((resp::parse_integer(digits)?.cast_unsigned(), rest.strip_prefix(b"\r\n")?))
}

impl Tally {
    const NONE: Self = Self { lookups: 0, scripted_count: 0 };

    /// Calls `run`, and returns its result and its tally.
    #[inline]
    pub fn of<T>(run: impl FnOnce() -> T) -> (T, Self) {
        let outer = TALLY.take();
        let result = run();
        (result, TALLY.replace(outer))
    }

    /// Adds this tally to the tally of the current run.
    #[inline]
    pub fn note(self) {
        let Self { lookups, scripted_count } = TALLY.get();
        TALLY.set(Self {
            lookups: lookups.saturating_add(self.lookups),
            scripted_count: scripted_count + self.scripted_count,
        });
    }

    /// Adds this tally to the server's counts.
    #[inline]
    pub fn count(self) {
        if self == Self::NONE {
            return;
        }
        OWN.with(|Own(own)| {
            add(&own.hit_count, self.lookups % MISS);
            add(&own.miss_count, self.lookups / MISS);
            add(&own.scripted_count, self.scripted_count);
        });
    }

    /// Prefixes this tally to a reply. Errors are left unchanged, because servers recognize them by
    /// their first bytes.
    #[inline]
    pub fn put_before(self, reply: &mut Vec<u8>) {
        if self == Self::NONE || reply.starts_with(b"-") {
            return;
        }
        let reply_len = reply.len();
        reply.reserve_exact(HEAD_LEN_MAX);
        let has_commands = self.scripted_count > 0;
        reply.extend_from_slice(if has_commands { TALLY_PREFIX_WITH_COMMANDS } else { MARK });
        resp::push_decimal(reply, self.lookups);
        if has_commands {
            reply.extend_from_slice(b"\r\n:");
            resp::push_decimal(reply, self.scripted_count);
        }
        reply.extend_from_slice(b"\r\n");
        let head_len = reply.len() - reply_len;
        reply.rotate_right(head_len);
    }

    /// Splits a reply into its tally and the rest.
    #[must_use]
    #[inline]
    pub fn split_off(reply: &[u8]) -> (Self, &[u8]) {
        let parse = || {
            if let Some(rest) = reply.strip_prefix(MARK) {
                let (lookups, rest) = split_number(rest)?;
                return Some((Self { lookups, ..Self::NONE }, rest));
            }
            let (lookups, rest) = split_number(reply.strip_prefix(TALLY_PREFIX_WITH_COMMANDS)?)?;
            let (scripted_count, rest) = split_number(rest.strip_prefix(b":")?)?;
            Some((Self { lookups, scripted_count }, rest))
        };
        parse().unwrap_or((Self::NONE, reply))
    }
}

/// Records a hit or a miss for the read of a key.
#[inline]
pub(crate) fn note(was_found: bool) {
    Tally { lookups: if was_found { 1 } else { MISS }, ..Tally::NONE }.note();
}

/// Records a command that a script executes.
pub(crate) fn note_scripted() {
    Tally { scripted_count: 1, ..Tally::NONE }.note();
}

/// Counts the commands that a client has queued, if the `reply` to its `EXEC` says that they were
/// executed.
#[inline]
pub(crate) fn count_queued(count: usize, reply: &[u8]) {
    if count > 0 && reply.starts_with(b"*") && !reply.starts_with(b"*-1") {
        OWN.with(|Own(own)| add(&own.queued_count, count as u64));
    }
}

pub(crate) fn scripted_count() -> u64 {
    pool().all.iter().map(|counters| counters.scripted_count.load(Relaxed)).sum()
}

pub(crate) fn queued_count() -> u64 {
    pool().all.iter().map(|counters| counters.queued_count.load(Relaxed)).sum()
}

pub(crate) fn hit_count() -> u64 {
    pool().all.iter().map(|counters| counters.hit_count.load(Relaxed)).sum()
}

pub(crate) fn miss_count() -> u64 {
    pool().all.iter().map(|counters| counters.miss_count.load(Relaxed)).sum()
}
