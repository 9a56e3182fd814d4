//! Keeps the process within `--max-memory` (R78). `cluster::memory_limit` makes the decisions.
//!
//! | file | what it does |
//! |---|---|
//! | `system` | finds the system's memory limits, and measures the process against them |
//! | `sizes` | sizes caches and buffers from the limit |
//! | `allocator` | sets up glibc for a small limit |
//! | `watch` | the thread that measures the memory, and applies the resulting limits |
//! | `recent_maximum` | keeps a short burst of requests from causing evictions |
//!
//! **Owns** the limit.
//!
//! **May call** no other folder.

mod allocator;
mod recent_maximum;
mod sizes;
mod system;
mod watch;

pub(crate) use allocator::tune_allocator;
pub(crate) use sizes::Sizes;
pub(crate) use system::{MACHINE_LEN, THREAD_STACK_LEN};
pub(crate) use watch::MemoryWatch;
