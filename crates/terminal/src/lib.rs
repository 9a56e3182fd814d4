//! The terminal interface of `kvclient`: parses the words that people type, and formats the keys,
//! progress and errors that they see. The program and the crate `transfer` share this crate, so
//! that all commands look alike.
//!
//! This crate is internal to `kvclient`, and has no stable API: any release may change all of it.

pub mod advice;
pub mod answer;
pub mod confirmation;
pub mod exit_status;
pub mod lines;
pub mod progress;
pub mod server_address;
pub mod show;
pub mod signals;
pub mod ttl;
pub mod words;
