//! Lets a plain `cargo test` run more tests of this package at once than there are processors,
//! because most of them wait for timers and other processes.
//!
//! Cargo sets a build script's variables also when it runs the package's tests. `RUST_TEST_THREADS`
//! and `--test-threads` still decide if they are given.

use std::num::NonZero;
use std::{env, thread};

/// A test with its servers keeps about a third of a processor busy.
const TESTS_PER_PROCESSOR: usize = 3;

/// All tests sync to one disk, so more than this would only wait for that.
const TEST_COUNT_MAX: usize = 16;

fn main() {
    println!("cargo::rerun-if-env-changed=RUST_TEST_THREADS");
    if env::var_os("RUST_TEST_THREADS").is_none() {
        let processor_count = thread::available_parallelism().map_or(1, NonZero::get);
        let count = (TESTS_PER_PROCESSOR * processor_count).min(TEST_COUNT_MAX);
        println!("cargo::rustc-env=RUST_TEST_THREADS={count}");
    }
}
