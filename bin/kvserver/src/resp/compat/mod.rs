//! What a server needs only while its cluster has servers of older releases.
//!
//! **Owns** the refusals in their old form, and the old way of counting keys.
//!
//! **May call** `questions`, to ask the other servers.

pub(super) mod counts_by_server;
pub(super) mod legacy_refusals;
