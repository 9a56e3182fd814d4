//! The path of a client's request: to its primary, here or at another server, and back.

pub(crate) mod batch;
pub(crate) mod key_pages;
pub(crate) mod local;
pub(crate) mod multi_key;
pub(crate) mod operations;
pub(crate) mod permitted_reads;
pub(crate) mod pipeline;
pub(crate) mod pool;
pub(crate) mod transactions;
