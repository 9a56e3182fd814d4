//! Locks and votes.

pub(crate) mod backup_cuts;
pub(crate) mod lock_table;
pub(crate) mod locks;
pub(crate) mod votes;
