//! Groups of nodes whose messages, disks and time a test controls. Whole clusters are in `crates/sim`.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a failed step of a test is its failure"
)]

mod bench;
mod founding;
mod leading;
mod nodes;
mod nonsense;
mod outdated;
