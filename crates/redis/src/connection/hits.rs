//! Counts the keys that reading commands have found and missed in this process.
//!
//! A request runs on any thread and knows no server, so the counters are static. Threads use
//! different stripes, so that readers do not share a cache line.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// More than most machines have processors.
const STRIPE_COUNT: usize = 64;

#[repr(align(128))]
struct Stripe {
    hit_count: AtomicU64,
    miss_count: AtomicU64,
}

static STRIPES: [Stripe; STRIPE_COUNT] =
    [const { Stripe { hit_count: AtomicU64::new(0), miss_count: AtomicU64::new(0) } };
        STRIPE_COUNT];

static THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static OWN_INDEX: usize = THREAD_COUNT.fetch_add(1, Relaxed) % STRIPE_COUNT;
}

/// Counts the read of a key.
#[inline]
pub(crate) fn note(was_found: bool) {
    if let Some(stripe) = OWN_INDEX.with(|index| STRIPES.get(*index)) {
        let counter = if was_found { &stripe.hit_count } else { &stripe.miss_count };
        counter.fetch_add(1, Relaxed);
    }
}

pub(crate) fn hit_count() -> u64 {
    STRIPES.iter().map(|stripe| stripe.hit_count.load(Relaxed)).sum()
}

pub(crate) fn miss_count() -> u64 {
    STRIPES.iter().map(|stripe| stripe.miss_count.load(Relaxed)).sum()
}
