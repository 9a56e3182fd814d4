//! The simulator and the history checkers: a library for the tests of all packages.
//!
//! | module | what it has |
//! |---|---|
//! | `history`, `check`, `wishes` | what clients saw, the checkers for it, and the workload |
//! | `world` | whole clusters from a seed; it lists the simulator's other files |
//! | `swim` | gossip alone, among up to thousands of servers |
//! | `queues` | Redis clients that block, publish and scan, at servers that share a model of the store |
//! | `one_server` | one server, whose peers and ECS a test plays by hand |
//! | `pool` | runs seeds on all processors |
//!
//! All but the first row need the feature `simulator`. The example `simulate` of the package
//! `cluster` is its command line.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    clippy::print_stderr,
    unreachable_pub,
    missing_docs,
    reason = "it is test code, which says what it expects by failing"
)]

pub mod check;
pub mod history;
pub mod wishes;

#[cfg(feature = "simulator")]
pub mod ambush;
#[cfg(feature = "simulator")]
pub mod asks;
#[cfg(feature = "simulator")]
pub mod clearings;
#[cfg(feature = "simulator")]
pub mod client;
#[cfg(feature = "simulator")]
pub mod connection;
#[cfg(feature = "simulator")]
pub mod disk;
#[cfg(feature = "simulator")]
pub mod ecs;
#[cfg(feature = "simulator")]
pub mod engine;
#[cfg(feature = "simulator")]
pub mod faults;
#[cfg(feature = "simulator")]
pub mod gather;
#[cfg(feature = "simulator")]
pub mod gossip;
#[cfg(feature = "simulator")]
pub mod group;
#[cfg(feature = "simulator")]
pub mod hang;
#[cfg(feature = "simulator")]
pub mod heartbeats;
#[cfg(feature = "simulator")]
pub mod invariants;
#[cfg(feature = "simulator")]
pub mod links;
#[cfg(feature = "simulator")]
pub mod load;
#[cfg(feature = "simulator")]
pub mod measure;
#[cfg(feature = "simulator")]
pub mod network;
#[cfg(feature = "simulator")]
pub mod node;
#[cfg(feature = "simulator")]
pub mod one_server;
#[cfg(feature = "simulator")]
pub mod operator;
#[cfg(feature = "simulator")]
pub mod pairs;
#[cfg(feature = "simulator")]
pub mod pipelines;
#[cfg(feature = "simulator")]
pub mod plan;
#[cfg(feature = "simulator")]
pub mod pool;
#[cfg(feature = "simulator")]
pub mod queue;
#[cfg(feature = "simulator")]
pub mod queues;
#[cfg(feature = "simulator")]
pub mod reads;
#[cfg(feature = "simulator")]
pub mod report;
#[cfg(feature = "simulator")]
pub mod restarts;
#[cfg(feature = "simulator")]
pub mod run;
#[cfg(feature = "simulator")]
pub mod strain;
#[cfg(feature = "simulator")]
pub mod swim;
#[cfg(feature = "simulator")]
pub mod trace;
#[cfg(feature = "simulator")]
pub mod transactions;
#[cfg(feature = "simulator")]
pub mod watch;
#[cfg(feature = "simulator")]
pub mod words;
#[cfg(feature = "simulator")]
pub mod world;
#[cfg(feature = "simulator")]
pub mod zones;

#[cfg(test)]
mod copies;
#[cfg(test)]
mod deaf;
#[cfg(test)]
mod planted;
#[cfg(test)]
mod promises;
#[cfg(test)]
mod rehearsal;
#[cfg(test)]
mod reserve;
#[cfg(test)]
mod ruin;
