//! The common representation in which keys pass from any source to any sink.
//!
//! An [`entry`] is a string in database 0. All other keys are split into [`piece`]s.
//!
//! **Owns** a key while it is being read or buffered.
//!
//! **May call** `connections/` to read replies and clocks.

pub(crate) mod command_len;
pub mod entry;
pub(crate) mod held_key;
pub mod piece;
pub mod skew;
mod stream_rules;
pub mod walk;
