//! Tests the gossip state machine: each rule by itself, and many servers together in virtual time.

#![cfg(test)]
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    unreachable_pub,
    missing_docs,
    dead_code,
    reason = "the whole crate is a test, and a test says what it expects by failing"
)]

mod planted;
mod random;
mod rules;
mod scale;

use sim::swim::{arbiter, measure, world};
