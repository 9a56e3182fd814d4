//! Tests of the whole: real processes, driven from outside over real sockets.
//!
//! One executable holds them all, for linking each file by itself would cost more than running it. A module is
//! about one behaviour; `harness` is what they stand on. Tests that take minutes are `#[ignore]`d with the word
//! *heavy* and are run by `.ci/run`; docs/TESTING.md says how to run each kind.

#![cfg(test)]

mod alerts;
mod backups;
mod backups_of_transactions;
mod certificates;
mod client_commands;
mod clocks;
mod cluster_script;
mod collections_in_and_out;
mod comings_and_goings;
mod connections;
mod crowds;
mod data_in_and_out;
mod durability;
mod ecs_group;
mod elastic;
mod encryption;
mod every_command;
mod failing_copies;
mod failing_disks;
mod forming;
mod gossip;
mod growing;
mod harness;
mod life;
mod line_collections;
mod line_transactions;
mod liveness;
mod lost_copies;
mod memory;
mod monitoring;
mod nothing_is_left_behind;
mod packages;
mod page;
mod plain_readers;
mod programs;
mod redis_applications;
mod redis_blocking;
mod redis_clients;
mod redis_collections;
mod redis_keyspace;
mod redis_memory;
mod redis_pipelines;
mod redis_pubsub;
mod redis_replies;
mod redis_routing;
mod redis_scripts;
mod redis_transactions;
mod released;
mod replication;
mod restarts;
mod settings;
#[path = "soak/checks.rs"]
mod soak;
mod strangers;
mod streams;
mod sweeps;
mod three_machines;
mod users;
mod without_the_ecs;
mod zones;
