//! The fault suite. It runs real processes in network namespaces, and kills, pauses, partitions,
//! delays and starves them, while clients record histories that are then checked.
//!
//! ```text
//! cargo test --release -p integration --test faults -- --ignored               two minutes, another seed each time
//! … -- --minutes 30                                                            longer
//! … -- --seed 7 --servers 5                                                    the faults of one seed again
//! … -- --only kill-two,cut-servers --minutes 5                                 only these
//! … -- --ecs 1 --minutes 5                                                     with a single ECS instead of three nodes
//! … -- --minutes 0                                                             only the everyday events
//! … -- --no-everyday                                                           only the faults
//! … -- --help
//! ```
//!
//! A run consists of *rounds*. In each round, clients work while faults come and go, singly or two
//! at a time. Meanwhile the ring either stays as it is, or changes by a join, a leave, a rebalance
//! or automatic scaling.
//!
//! Then all faults are healed, and every slot must reach its ideal members. The clients stop, every
//! key is read, and the simulator's checkers check the history. Finally the copies of each slot,
//! which are read from each server's own files, must be equal.
//!
//! | module | |
//! |---|---|
//! | [`args`] | the command line |
//! | [`shelter`] | namespaces around the whole run, so that nothing outlives it |
//! | [`network`] | a bridge, a namespace for each machine, cuts and delays in one and both directions |
//! | [`relay`] | a machine that forwards packets late and out of order |
//! | [`node`] | a process with its own machine and disk |
//! | [`cluster`] | the ECS and the servers: their status, and commands to them |
//! | [`counters`] | Redis clients that increment counters and compete for locks |
//! | [`bank`] | clients that move money in transactions, and check the total |
//! | [`queue`] | Redis clients that push, move and pop jobs, and whether each is popped once |
//! | [`bursts`] | when most clients of the bank and the queue send a request together |
//! | [`users`] | the clients' users, and what each must be denied |
//! | [`everyday`] | the first round: an upgrade, restarts, a reload and a backup, which must harm nobody |
//! | [`fault`] | the faults: how each is injected, verified and undone |
//! | [`halfway`] | kills in the middle of a join or a leave |
//! | [`elastic`] | rounds in which the ring grows and shrinks by itself |
//! | [`round`] | the main loop of a run |
//! | [`copies`] | each server's own copy of each slot, compared |
//! | [`metrics`] | counts of what was done, and whether that is enough |
//!
//! The clients of the line protocol and the checkers are in [`harness::workloads`].
//! `tests/self_checks/checkers.rs`, which runs on any machine, tests that the checkers can find
//! errors.
//!
//! A run also fails if it has tested too little: if a fault's effect cannot be verified, if a kind
//! of fault never occurred (in runs of two minutes or more), if there were fewer than a hundred
//! operations for each fault, or if more than 2 % of the outcomes were unknown.
//!
//! The seed decides which faults occur when, and the timing of the processes decides the rest. So a
//! seed often reproduces a bug, but not always.
//!
//! Without root, `unshare` or `/dev/net/tun`, the suite prints SKIPPED and passes. With `CI=true`
//! it fails instead.
//!
//! To narrow a failure down, try some faults only (`--only`), one at a time (`--alone`), and
//! without moves (`--still`). The logs and histories stay in `target/tmp/faults-SEED`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the whole program is a test"
)]

mod args;
mod bank;
mod bursts;
mod cluster;
mod copies;
mod counters;
mod elastic;
mod everyday;
mod fault;
mod halfway;
mod metrics;
mod network;
mod node;
mod queue;
mod relay;
mod round;
mod shelter;
mod timeouts;
mod users;

use std::process::ExitCode;

fn main() -> ExitCode {
    let args = args::read();
    if !args.is_asked() {
        println!(
            "faults: not run; it takes minutes: give --ignored, or a flag of its own (--help)"
        );
        return ExitCode::SUCCESS;
    }
    if args.is_inside() { round::run(&args) } else { shelter::enter(&args) }
}
