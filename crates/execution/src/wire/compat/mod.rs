//! The replies on links in the form of older releases.
//!
//! **Owns** that form.
//!
//! **May call** `link_reply` and `errors`.

mod legacy_refusals;
pub(super) mod uncoded_replies;
