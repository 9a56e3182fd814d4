//! Replication of slots.

pub(crate) mod atomic_batches;
pub(crate) mod catch_up;
pub(crate) mod floors;
pub(crate) mod follower;
pub(crate) mod follower_progress;
pub(crate) mod pending;
pub(crate) mod primary;
pub(crate) mod sessions;
pub(crate) mod transfer;
pub(crate) mod window;
