//! Redis's protocol in whole servers: replies, real clients and applications.

mod applications;
mod blocking;
mod clients;
mod collections;
mod events;
mod failover;
mod full_disks;
mod groups;
mod keyspace;
mod large_requests;
mod memory;
mod newer_commands;
mod one_redis;
mod pipelines;
mod pubsub;
mod refusals;
pub(crate) mod replies;
mod routing;
mod scripts;
mod surveys;
mod sweeps;
mod transactions;
