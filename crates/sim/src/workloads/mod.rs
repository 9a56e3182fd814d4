//! The clients of a simulated cluster.
//!
//! | file | its clients |
//! |---|---|
//! | `client`, `key_workload` | send one operation of the line protocol at a time |
//! | `pipelines` | send pipelines through the production router |
//! | `transactions/` | use keys of several slots at once, or lists |
//! | `queues/` | block, publish and scan, on a model of the store |
//! | `pairs`, `clearings` | change two keys together; clear slots |
//! | `placements`, `scans` | use a database while its placement changes; scan a pinned one |
//! | `busy_servers` | appear to write to the pinned slots through one server |
//! | `applications/` | use applications while those are added and removed |
//!
//! **Owns** each client's requests and replies.
//!
//! **May call** `hosts/` with requests, `check/` with histories, and `faults/` to inject a fault at
//! a chosen time.

#[cfg(feature = "simulator")]
pub mod applications;
#[cfg(feature = "simulator")]
pub mod busy_servers;
#[cfg(feature = "simulator")]
pub mod clearings;
#[cfg(feature = "simulator")]
pub mod client;
pub mod key_workload;
#[cfg(feature = "simulator")]
pub mod pairs;
#[cfg(feature = "simulator")]
pub mod pipelines;
#[cfg(feature = "simulator")]
pub mod placements;
#[cfg(feature = "simulator")]
pub mod queues;
#[cfg(feature = "simulator")]
pub mod scans;
#[cfg(feature = "simulator")]
pub mod transactions;
