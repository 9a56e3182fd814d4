//! Tests of the Redis protocol in real servers: replies, real clients and applications.
//!
//! `cargo test --workspace pinned_and_ -- --ignored` runs the reply tests, the differential test,
//! the real clients and the real applications inside a Ringcask application, once pinned and once
//! spread. `replies.rs` lists the cases that this skips.

mod blocking;
pub(crate) mod clients;
mod collections;
mod events;
mod eviction;
mod execution_paths;
mod expiry;
pub(crate) mod failover;
mod few_keys;
mod frameworks;
mod full_disks;
mod functions;
pub(crate) mod groups;
mod keyspace;
pub(crate) mod large_requests;
mod large_strings;
mod memory;
mod newer_commands;
mod one_redis;
mod pipelines;
mod pubsub;
mod refusals;
pub(crate) mod replies;
mod routing;
pub(crate) mod scripts;
pub(crate) mod sentinel_port;
mod surveys;
pub(crate) mod sweeps;
mod tools;
mod tracking;
pub(crate) mod transactions;
