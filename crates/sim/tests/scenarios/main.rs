//! Tests of whole simulated clusters, with chosen seeds and plans, and the seeds that find planted
//! defects. As unit tests, they would make the compiler optimize the whole simulator twice.

#![cfg(test)]

mod applications;
mod caches;
mod clearings;
mod copies;
mod deaf;
mod drills;
mod ecs_group;
mod events;
mod expiry;
mod forms;
mod history;
mod images;
mod memory;
mod outages;
mod planted;
mod promises;
mod relaxed;
mod reserve;
mod restarts;
mod rot;
mod ruin;
mod transactions;
mod zones;
