//! Tests of whole simulated clusters, with chosen seeds and plans, and the seeds that find planted
//! defects. As unit tests, they would make the compiler optimize the whole simulator twice.
//!
//! Where the planted defects are found:
//!
//! * **`cluster`:** the seeds in `sim/tests/scenarios/planted.rs`, which `simulate mutants`
//!   searches for.
//! * **Leaves by signal, and the need for two copies:** `sim/tests/scenarios/copies.rs`, which
//!   tries seeds until each is found; unseen servers and cancelled leaves are in
//!   `cluster/tests/coordinator/copies.rs`.
//! * **The ECS's nodes:** the seeds in `sim/tests/scenarios/ecs_group.rs`.
//! * **Founding, and lost folders:** `crates/consensus/tests/group/founding.rs`, and tests of one
//!   state machine; simulated clusters begin founded.
//! * **Expiry:** `simulate --deadlines mutants`. The simulator has no hashes, so other defects are
//!   found by `cluster/tests/machine/expiry.rs` and `redis/src/requests/watch_tests.rs`.
//! * **Repairs and comparisons:** the seeds in `sim/tests/scenarios/rot.rs`, and
//!   `cluster/tests/machine/repairs.rs`.
//! * **Old images, and copies that differ:** the seeds in `sim/tests/scenarios/images.rs`, which
//!   `simulate --images mutants` searches for.
//! * **The scrub:** `bitcask/tests/engine/mutants.rs`, and the unit tests of
//!   `node/src/scrub/schedule.rs`.
//! * **Migrations from Redis:** `tests/operations/migrations/mutants.rs`, which plants them in
//!   `kvclient` by the variable `RINGCASK_MUTANT`.
//! * **Transactions and lists:** the seeds in `sim/tests/scenarios/transactions.rs`.
//! * **Open batches:** `cluster/tests/machine/commits/open_batches.rs`; `simulate --crowds --lists
//!   mutants` searches whole clusters for them.
//! * **Listings:** the seeds in `sim/tests/scenarios/listings.rs`, and
//!   `cluster/tests/machine/commits/listings.rs`.
//! * **Pinned databases:** the seeds in `sim/tests/scenarios/placements.rs`. No transaction
//!   overlaps a change of placement there, so `cluster/tests/machine/votes.rs` covers that case.
//!   Two defects that few seeds find are in `sweeps.rs` and `large_transactions.rs` beside it, and
//!   one is in `cluster/tests/coordinator/placements.rs`.
//! * **Preferred primaries:** `sim/tests/scenarios/preferred_primaries.rs`, without faults.
//! * **Relaxed databases:** the seeds in `sim/tests/scenarios/relaxed.rs`; two defects that few
//!   seeds find, and the limits of R143, are in `cluster/tests/machine/commits/early_replies.rs`.
//! * **Applications:** the seeds in `sim/tests/scenarios/applications.rs`, which
//!   `simulate --applications mutants` searches for.
//! * **Restore points and histories:** the seeds in `sim/tests/scenarios/history.rs`, which
//!   `simulate --history mutants` searches for. No seed has a forced recovery, so `disk_loss.rs` beside
//!   it finds the defects that need a data loss. Leases, waiting moves, unverified copies and a
//!   standalone server's restart are in `cluster/tests/machine/commits/restore_points.rs`.
//! * **Blocking, messages and restores:** `sim/src/workloads/queues/tests.rs`.
//! * **The data limit:** `sim/src/limits/tests.rs`.
//! * **A standalone server:** `sim/src/standalone/tests.rs`, which tries seeds until each is found.
//! * **Rules that whole clusters rarely exercise:** tests of one state machine, in
//!   `crates/cluster/tests/machine`.
//!
//! A few defects are planted in the simulator's own hosts, such as a socket that skips a slow
//! subscriber, and `tests/` checks the real hosts. The following violations of the rules are not
//! planted, for the reasons given:
//!
//! * **Epoch unchecked in lease renewals:** they carry a map version instead, which has defects of
//!   its own.
//! * **Epoch unchecked in chunks and commit points:** their content is committed, and so stays
//!   true.
//! * **A replica reads before its new primary has reconciled:** no other server can have committed
//!   anything until then.
//! * **A restore by pages:** no client can write a page, and that rule has a defect of its own.
//! * **A blocked client pops after the closing of its application:** the simulated blocked clients
//!   have no application. In `--applications` a waiting request stands for a pop, and a
//!   confirmation before that request's end has a defect of its own.
//! * **A copy continued under another primary:** only one seed in thousands finds it, so a test of
//!   one state machine covers it.
//! * **Lease renewals while no map can be stored or no connection is accepted:** only one seed in
//!   thousands finds them, so tests of one state machine cover them.

#![cfg(test)]

mod applications;
mod caches;
mod clearings;
mod copies;
mod deaf;
mod disk_loss;
mod drills;
mod ecs_group;
mod events;
mod expiry;
mod history;
mod images;
mod listings;
mod memory;
mod outages;
mod placements;
mod planted;
mod preferred_primaries;
mod promises;
mod relaxed;
mod reserve;
mod restarts;
mod rot;
mod transactions;
mod zones;
