//! The clients and checks of the soak test.
//!
//! | module | |
//! |---|---|
//! | [`dialogue`] | the requests and their replies, from `redis.txt` and `lines.txt` |
//! | [`template`] | text with variables, from which requests are built and replies are checked |
//! | [`target`] | the cluster, and connections to it |
//! | [`connection`] | one connection with TLS, of either protocol |
//! | [`worker`] | a client that repeats one dialogue |
//! | [`growth`] | whether a series keeps growing |
//!
//! **Owns** the dialogues, and the cluster that they run against.
//!
//! **May call** the harness's clusters and connections.

pub mod connection;
pub mod dialogue;
pub mod growth;
pub mod target;
pub mod template;
pub mod worker;
