//! Tests of `kvclient` as a process: one-shot commands, pipes and the prompt, against small test
//! servers.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

mod cli;
mod cluster;
mod formats;
mod import;
mod misread;
mod nodes;
mod offline;
mod prompt;
mod support;
