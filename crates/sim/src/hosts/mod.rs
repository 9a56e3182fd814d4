//! What stands in for processes, disks and the network around the shipped state machines.
//!
//! | file | stands in for |
//! |---|---|
//! | `node`, `gather`, `reads`, `write_calls` | a server's process and its threads |
//! | `disk`, `engine`, `watch` | its storage: a model, or the shipped engine; a check of what permits cover |
//! | `published` | that storage, for reads without the lock |
//! | `reserve` | what the model still takes when it is full |
//! | `memory` | its memory, where that has a limit |
//! | `network`, `links`, `heartbeats`, `gossip` | its connections with other servers |
//! | `feed` | its feed of events, and a subscriber |
//! | `asks`, `connection` | its connections with clients |
//! | `ecs`, `group/` | a bare coordinator, or the nodes of a replicated ECS |
//!
//! **Owns** the state machines, their disks, and the messages under way.
//!
//! **May call** `check/` after each step, `workloads/` with replies, and `faults/` to learn what is
//! broken.

pub mod asks;
pub mod connection;
pub mod disk;
pub mod ecs;
pub mod engine;
pub mod feed;
pub mod gather;
pub mod gossip;
pub mod group;
pub mod heartbeats;
pub mod links;
pub mod memory;
pub mod network;
pub mod node;
pub mod published;
pub mod reads;
mod reserve;
pub mod watch;
mod write_calls;
