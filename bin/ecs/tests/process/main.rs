//! Tests of the ECS as a process, over plain sockets. Its peers are fake servers, operators, large
//! numbers of clients, and senders of invalid input.
//!
//! | module | |
//! |---|---|
//! | `played` | a fake server that registers, receives maps and sends a primary's requests |
//! | `servers` | registration, maps, whole histories, secrets |
//! | `crashes` | kill -9, restarts, torn tails, log truncation, a disk that fails writes |
//! | `crowds` | invalid input, slow writers and readers, idle connections |
//! | `operators`, `document` | the commands, and their documentation |
//! | `rebuilding` | a new folder from the servers' maps |
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a failed step of a test is its failure"
)]

mod common;
mod crashes;
mod crowds;
mod document;
mod operators;
mod played;
mod rebuilding;
mod servers;
