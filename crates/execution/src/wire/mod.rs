//! The bytes of errors for Redis clients, and of the requests and replies that servers forward.
//!
//! | file | what it does |
//! |---|---|
//! | `errors` | words the node's replies for a Redis client |
//! | `link_requests` | writes and reads a forwarded request |
//! | `link_reply` | what the reply to such a request can mean |
//! | `reply_codes` | writes and reads that reply |
//!
//! **Owns** these forms.
//!
//! **May call** no other folder.

pub(crate) mod errors;
pub(crate) mod link_reply;
pub(crate) mod link_requests;
pub(crate) mod reply_codes;
