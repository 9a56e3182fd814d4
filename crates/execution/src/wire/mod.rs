//! The wire format of errors for Redis clients, and of the requests and replies that servers
//! forward.
//!
//! | file | what it does |
//! |---|---|
//! | `errors` | converts the node's replies into replies for a Redis client |
//! | `link_requests` | encodes and decodes a forwarded request |
//! | `link_reply` | the possible meanings of the reply to a forwarded request |
//! | `reply_codes` | encodes and decodes that reply |
//!
//! **Owns** these formats.
//!
//! **May call** no other folder.

pub(crate) mod errors;
pub(crate) mod link_reply;
pub(crate) mod link_requests;
pub(crate) mod reply_codes;
