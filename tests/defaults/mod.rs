//! Tests that the default settings lose no data, admit no unauthorised client, and give no wrong
//! result.

mod access;
pub(crate) mod backups;
mod exports;
mod listings;
mod logins;
mod members;
mod order;
mod transfer;
