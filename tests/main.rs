//! Tests of the whole: real processes, driven from outside over real sockets.
//!
//! One executable holds them all, for linking each file by itself would cost more than running it. A module is
//! about one behaviour; the package `harness` is what they stand on. Tests that take minutes are `#[ignore]`d with the word
//! *heavy*. `tests/tiers.txt` gives them, and other slow tests, a tier; docs/internals/testing.md says what runs each tier.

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
