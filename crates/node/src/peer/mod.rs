//! The connections with other servers.

pub(crate) mod accept;
#[doc(hidden)]
pub mod audience;
pub(crate) mod broadcast;
pub(crate) mod forwarding;
pub(crate) mod gossip;
pub(crate) mod heartbeats;
pub(crate) mod replication;
pub(crate) mod step_link;
pub(crate) mod unreachable;
