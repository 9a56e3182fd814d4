//! Tests one server's state machine against scripted peers and a scripted coordinator. These cases
//! are too rare in a whole simulated cluster, or cannot be observed there.

#![cfg(test)]
#![allow(
    clippy::cast_possible_truncation,
    unreachable_pub,
    missing_docs,
    dead_code,
    reason = "the whole crate is a test, and a test says what it expects by failing"
)]

mod accusing;
mod bounds;
mod clearings;
mod clocks;
mod commits;
mod credit;
mod damage;
mod deferred;
mod execution_paths;
mod expiry;
mod full_disks;
mod group_commit;
mod groups;
mod heard;
mod large_slots;
mod large_transactions;
mod lineage;
mod lives;
mod moves;
mod pauses;
mod permits;
mod reads;
mod repairs;
mod rounds;
mod routing;
mod stalls;
mod sweeps;
mod transactions;
mod updates;
mod votes;
mod walks;

use sim::one_server::host;
