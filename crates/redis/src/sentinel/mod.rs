//! Decides what Sentinel and cluster clients are told, without I/O. `peers/sentinel.rs` asks the
//! servers.
//!
//! | file | what it does |
//! |---|---|
//! | `master` | chooses a server for Sentinel clients |
//! | `application_master` | chooses a server for an application's name |
//! | `choices` | keeps each choice until its server fails, and makes all servers agree on it |
//! | `shard` | presents the master to cluster clients, with the other servers as its replicas |
//! | `address` | the addresses that clients are told |
//! | `channels` | the channels to which Sentinel clients subscribe |
//!
//! **Owns** the choice of a master.
//!
//! **May call** nothing in this crate.

pub(crate) mod address;
pub(crate) mod application_master;
pub(crate) mod channels;
pub(crate) mod choices;
pub(crate) mod master;
pub(crate) mod shard;
