//! The shared harness of all tests that run real processes.
//!
//! | module | what it gives |
//! |---|---|
//! | [`addresses`] | applications that `kvclient` adds, and their addresses |
//! | [`applications`] | applications, added by the command `APP` |
//! | [`binaries`] | paths of the project's binaries, built once for each run of the tests |
//! | [`browser`] | a Chromium that shows a page |
//! | [`cluster`] | an `ecs` and several servers: [`Cluster`] |
//! | [`commands`] | the Redis commands that a server lists |
//! | [`copies`] | the data of stopped servers, read from their folders |
//! | [`crowd`] | clients that check every reply while a test disrupts a cluster: [`Crowd`] |
//! | [`disk`] | small file systems that can be filled, or lose power |
//! | [`draws`] | random choices that a run can repeat |
//! | [`group`] | the nodes of a cluster's ECS |
//! | [`http`] | the HTTP pages for monitoring systems and browsers |
//! | [`info`] | metrics from the reply to `info`: [`figure`] |
//! | [`keeper`] | clean-up of processes and mounts, even after a test run is killed |
//! | [`line`](mod@line) | a raw client of the line protocol: [`Line`] |
//! | [`oracle`] | writers that remember what was acknowledged |
//! | [`past`] | a cluster that has seen departures, a new disk and another leader: [`Setup::start_with_past`] |
//! | [`processors`] | a lock that lets the tests of `exclusive` run alone |
//! | [`records`] | compares the records of servers' folders, for the fault suite too |
//! | [`resp`] | a client of Redis's protocol: [`Resp`](resp::Resp) |
//! | [`secrets`] | certificates and users |
//! | [`server`] | a `kvserver` or `ecs` in a folder of its own: [`Server`] |
//! | [`shim`], [`throttle`] | a slow disk, a wrong clock and a slow network for one server |
//! | [`soak`], [`workloads`] | the clients and checkers of the soak test and the fault suite |
//! | [`tool`] | runs a command to completion: [`run`] |
//! | [`wait`] | [`eventually`], deadlines, and [`skip`] |
//! | [`workers`] | a job queue that must lose nothing while servers are restarted |
//!
//! Power cuts are real for the file system: `xfs_io -x -c shutdown` makes XFS drop all data that
//! has not reached its disk. `strace` makes syncs fail, and the preloaded `shim.c` makes them slow.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::new_without_default,
    clippy::should_implement_trait,
    missing_docs,
    reason = "it is test code, which says what it expects by failing"
)]

pub mod addresses;
pub mod applications;
pub mod binaries;
pub mod browser;
pub mod cluster;
pub mod commands;
pub mod copies;
pub mod crowd;
pub mod disk;
pub mod draws;
mod group;
pub mod http;
mod info;
pub mod keeper;
pub mod line;
pub mod oracle;
mod past;
mod peers;
pub mod processors;
pub mod prometheus;
pub mod records;
pub mod resp;
pub mod secrets;
pub mod server;
pub mod shim;
pub mod soak;
pub mod throttle;
pub mod tool;
pub mod wait;
pub mod workers;
pub mod workloads;

pub use binaries::folder;
pub use cluster::{Cluster, Setup};
pub use crowd::{Crowd, assert_serves_while};
pub use info::figure;
pub use line::Line;
pub use peers::{Kvrocks, peer};
pub use server::{Launch, Server};
pub use tool::{Ended, kvclient, run, run_fed};
pub use wait::{eventually, eventually_some, has_command, is_root, skip};
