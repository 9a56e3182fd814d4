//! What a server needs only while its cluster has servers of older releases.
//!
//! **Owns** the replies on links in their old form, and the old way of counting keys.
//!
//! **May call** `questions`, to ask the other servers; `link_replies` and `replies`.

pub(super) mod counts_by_server;
mod legacy_refusals;
pub(super) mod uncoded_replies;
