//! Redis's protocol in whole servers: replies, real clients and applications.

mod applications;
mod blocking;
pub(crate) mod clients;
mod collections;
mod events;
mod expiry;
mod failover;
mod full_disks;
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
mod surveys;
pub(crate) mod sweeps;
mod tools;
pub(crate) mod transactions;
mod ways;
