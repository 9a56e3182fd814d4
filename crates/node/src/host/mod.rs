//! The host of the state machine ([`cluster::Server`]): gives it events, and executes its actions.

pub(crate) mod accept_watch;
pub(crate) mod inbox;
pub(crate) mod lock;
pub(crate) mod machine;
pub(crate) mod submit;
pub(crate) mod threads;
pub(crate) mod turns;
