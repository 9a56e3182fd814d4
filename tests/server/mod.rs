//! Tests of a single server: its connections, its disk and the line protocol.

mod connections;
mod crowds;
mod cut_files;
mod durability;
mod failing_disks;
mod life;
mod line_collections;
pub(crate) mod line_transactions;
mod memory;
pub(crate) mod memory_limit;
mod streams;
