//! The form in which keys travel from any source to any sink.
//!
//! An [`entry`] is a string of database 0. All other keys travel as [`piece`]s.
//!
//! **Owns** a key that is being read or held back.
//!
//! **May call** `connections/` to read replies and clocks.

pub(crate) mod command_len;
pub mod entry;
pub(crate) mod held_key;
pub mod piece;
pub mod skew;
mod stream_rules;
pub mod walk;
