//! End-to-end tests: real processes, driven from outside over real sockets.
//!
//! One executable contains them all, because linking each file separately would take longer than
//! running it. Each module covers one behaviour, and all use the package `harness`. Tests that take
//! minutes are `#[ignore]`d with the word *heavy*. `tests/tiers.txt` assigns them and other slow
//! tests to tiers, and docs/internals/testing.md says what runs each tier.

#![cfg(test)]

mod applications;
mod cluster;
mod defaults;
mod documents;
mod exclusive;
mod manual;
mod operations;
mod redis;
mod released;
mod self_checks;
mod server;
