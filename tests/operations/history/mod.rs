//! Tests of histories: restore points, the recorder, and point-in-time restores.

mod clocks;
mod crashes;
mod expiry;
mod former_caches;
mod left_out_note;
mod limits;
mod neighbours;
mod one_file;
mod past_jobs;
mod recorder;
mod renewals;
pub(super) mod site;
mod source;
mod standby;
mod stores;
pub(crate) mod watching;
