//! What every test of real processes stands on.
//!
//! | module | what it gives |
//! |---|---|
//! | [`binaries`] | paths of the project's binaries, built once for each run of the tests |
//! | [`browser`] | a Chromium that shows a page |
//! | [`cluster`] | an `ecs` and several servers: [`Cluster`] |
//! | [`copies`] | what servers hold, read from their folders |
//! | [`crowd`] | clients that know what they must see, while something befalls a cluster: [`Crowd`] |
//! | [`disk`] | small file systems that can be filled or cut off |
//! | [`group`] | the nodes of a cluster's ECS |
//! | [`http`] | what a program shows to monitors and browsers |
//! | [`info`] | figures out of the reply to `info`: [`figure`] |
//! | [`keeper`] | the promise that no process is left behind, even by a test run that is killed |
//! | [`line`] | a client that sees bytes: [`Line`] |
//! | [`oracle`] | writers that remember what was acknowledged |
//! | [`records`] | the records of a folder, compared with those of others; the fault suite compares so too |
//! | [`resp`] | a client of Redis's protocol: [`Resp`](resp::Resp) |
//! | [`secrets`] | certificates and users |
//! | [`server`] | a `kvserver` or `ecs` in a folder of its own: [`Server`] |
//! | [`shim`], [`throttle`] | a slow disk, a wrong clock and a slow network for one server |
//! | [`tool`] | a command that is run to its end: [`run`] |
//! | [`wait`] | [`eventually`], deadlines, and [`skip`] |
//! | [`workers`] | a job queue that must lose nothing while servers are restarted |
//!
//! Nothing here knows the protocol beyond lines: what a reply must be is for the tests to say.

pub(crate) mod binaries;
pub(crate) mod browser;
pub(crate) mod cluster;
pub(crate) mod copies;
pub(crate) mod crowd;
pub(crate) mod disk;
mod group;
pub(crate) mod http;
mod info;
pub(crate) mod keeper;
pub(crate) mod line;
pub(crate) mod oracle;
pub(crate) mod prometheus;
#[path = "../faults/records.rs"]
#[allow(dead_code, reason = "the fault suite uses more of it")]
pub(crate) mod records;
pub(crate) mod resp;
pub(crate) mod secrets;
pub(crate) mod server;
pub(crate) mod shim;
pub(crate) mod throttle;
pub(crate) mod tool;
pub(crate) mod wait;
pub(crate) mod workers;

pub(crate) use cluster::{Cluster, Setup};
pub(crate) use crowd::{Crowd, assert_serves_while};
pub(crate) use info::figure;
pub(crate) use line::Line;
use resp::Resp;
pub(crate) use server::{Launch, Server};
pub(crate) use tool::{Ended, run, run_fed};
pub(crate) use wait::{eventually, eventually_some, has_command, is_root, skip};
