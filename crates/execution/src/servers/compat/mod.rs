//! How keys are counted while a cluster has servers of older releases.
//!
//! **Owns** nothing.
//!
//! **May call** `questions`, to ask the other servers.

pub(super) mod counts_by_server;
