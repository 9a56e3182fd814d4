//! Counts the keys that reading commands have found and missed in this process.
//!
//! A request runs on any thread and knows no server, so the counters are static. Each thread has
//! its own, so a read needs no locked instruction and shares no cache line.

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
}

/// Counts the read of a key.
#[inline]
pub(crate) fn note(was_found: bool) {
    OWN.with(|Own(own)| {
        let counter = if was_found { &own.hit_count } else { &own.miss_count };
        counter.store(counter.load(Relaxed) + 1, Relaxed);
    });
}

pub(crate) fn hit_count() -> u64 {
    pool().all.iter().map(|counters| counters.hit_count.load(Relaxed)).sum()
}

pub(crate) fn miss_count() -> u64 {
    pool().all.iter().map(|counters| counters.miss_count.load(Relaxed)).sum()
}
