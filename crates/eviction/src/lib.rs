//! Enforces limits on a cluster's data, and decides which keys are evicted when a limit is reached
//! (R93, R94). This crate does no I/O.
//!
//! While any limit or policy is set, each server runs a *round* ten times a second:
//!
//! ```text
//! read the Rules ────▶ exchange Reports ─▶ Planner ─▶ Plan ─▶ sample keys ─▶ choose ─▶ delete them
//!                                                      └─▶ whose writes are refused, or wait
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `policy`, `rules` | Redis's policies; the pools of databases, each with its limit and policy |
//! | `report` | what a server tells the others about its data, disk and memory |
//! | `planner` | decides how much this server evicts, and which writes are refused or wait |
//! | `victims` | decides how many keys are sampled, and which of them are evicted |
//! | `coldest` | lets a primary keep its keys while others have colder ones |

#[macro_use]
extern crate mutant;

mod coldest;
mod planner;
mod policy;
mod report;
mod rules;
mod victims;

pub use coldest::ColdKeys;
pub use planner::{Admissions, Plan, Planner, Task};
pub use policy::Policy;
pub use report::{
    Amount, Amounts, Holdings, Overrun, Report, Space, Tightness, digest_of, millionths,
};
pub use rules::{Databases, Pool, Rule, Rules, parse_len};
pub use victims::{Candidate, SampleProgress};
