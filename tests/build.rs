//! Lets a plain `cargo test` run more tests of this package at once than there are processors,
//! because most of them wait for timers and other processes.
//!
//! Cargo also sets a build script's variables when it runs the package's tests. An explicit
//! `RUST_TEST_THREADS` or `--test-threads` takes precedence.

use std::num::NonZero;
use std::{env, thread};

/// A test with its servers keeps about a third of a processor busy.
const TESTS_PER_PROCESSOR: usize = 3;

/// All tests sync to the same disk, so additional tests would only wait for it.
const TEST_COUNT_MAX: usize = 16;

fn main() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    if env::var_os("RUST_TEST_THREADS").is_none() {
        let processor_count = thread::available_parallelism().map_or(1, NonZero::get);
        let count = (TESTS_PER_PROCESSOR * processor_count).min(TEST_COUNT_MAX);
        println!("cargo::rustc-env=RUST_TEST_THREADS={count}");
    }
}
