//! Connections that speak Redis's protocol to a Redis or to a Ringcask server, and queries about
//! that server. `scope` defines whose keys a connection to Ringcask can reach, and `routes` maps a
//! source's databases to the target's.
//!
//! **Owns** a socket, and the requests and replies on it.
//!
//! **May call** no other folder.

pub mod clock;
pub(crate) mod key_sizes;
pub mod readable;
pub mod redis_address;
pub(crate) mod redis_cluster;
pub mod redis_connection;
pub mod redis_databases;
pub mod redis_indexes;
pub mod redis_info;
pub(crate) mod retries;
pub mod routes;
pub mod scope;
pub mod server_info;
pub(crate) mod stated_requests;
