//! Tests of whole simulated clusters, with chosen seeds and plans.
//!
//! **Owns** the seeds that find planted defects.
//!
//! **May call** `hosts/`, `faults/`, `workloads/` and `check/`.

mod copies;
mod deaf;
pub(crate) mod planted;
pub(crate) mod promises;
mod reserve;
mod ruin;
