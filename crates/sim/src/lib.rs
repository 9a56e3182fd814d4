//! The simulator and the history checkers: a library for the tests of all packages.
//!
//! | where | what it has |
//! |---|---|
//! | `world`, `queue`, `run` | whole clusters in virtual time, and the loop that runs them |
//! | `plan` | the configuration that a seed determines |
//! | `hosts/` | the processes, disks and network around the production state machines |
//! | `workloads/` | the clients |
//! | `recording/` | a history's recorder, which runs beside any workload, and the checks of its files |
//! | `faults/` | what goes wrong, and the operator who repairs it |
//! | `check/` | what must hold at each step, and of the clients' histories |
//! | `report`, `measure`, `trace`, `words` | the output |
//! | `standalone/` | a whole standalone server, whose threads take turns |
//! | `limits/` | the rounds of eviction on a real engine, among servers whose maps lag |
//! | `swim/` | gossip alone, among up to thousands of servers |
//! | `one_server/` | one server, whose peers and ECS a test scripts |
//! | `pool` | runs seeds on all processors |
//!
//! Everything except the history checkers and their workload needs the feature `simulator`. The
//! example `simulate` is the simulator's command line, and the example `scale` measures large
//! clusters. `tests/scenarios` runs the simulator with chosen seeds and plans.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    clippy::print_stderr,
    unreachable_pub,
    missing_docs,
    reason = "it is test code, which says what it expects by failing"
)]

pub mod check;
pub mod workloads;

#[cfg(feature = "simulator")]
pub mod faults;
#[cfg(feature = "simulator")]
pub mod hosts;
#[cfg(all(test, feature = "simulator"))]
mod limits;
#[cfg(feature = "simulator")]
pub mod measure;
#[cfg(feature = "simulator")]
pub mod one_server;
#[cfg(feature = "simulator")]
pub mod plan;
#[cfg(feature = "simulator")]
pub mod pool;
#[cfg(feature = "simulator")]
pub mod queue;
#[cfg(feature = "simulator")]
pub mod recording;
#[cfg(feature = "simulator")]
pub mod report;
#[cfg(feature = "simulator")]
pub mod run;
#[cfg(feature = "simulator")]
mod standalone;
#[cfg(feature = "simulator")]
pub mod swim;
#[cfg(feature = "simulator")]
pub mod trace;
#[cfg(feature = "simulator")]
pub mod words;
#[cfg(feature = "simulator")]
pub mod world;
