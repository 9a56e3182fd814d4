//! The ECS, as a server sees it.

pub(crate) mod address;
pub(crate) mod connection;
pub(crate) mod outage;
pub(crate) mod standalone;
pub(crate) mod welcome;
