//! Operations of clients.

pub(crate) mod credit;
pub(crate) mod credit_queue;
pub(crate) mod defer;
pub(crate) mod execute;
pub(crate) mod lease_waits;
pub(crate) mod packed_reply;
pub(crate) mod unreplicated;
pub(crate) mod wait_queue;
pub(crate) mod writes;
