//! Default settings lose nothing, let nobody in, and give no wrong result.

mod access;
pub(crate) mod backups;
mod exports;
mod listings;
mod logins;
mod members;
mod order;
mod transfer;
