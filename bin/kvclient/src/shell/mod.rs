//! The interactive shell: commands that are typed at the prompt or read from a pipe.
//!
//! **Owns** the prompt's history, and the commands of an open transaction.
//!
//! **May call** `cluster/`, `data/`, `inside/` and the crate `transfer` for their commands, and the
//! session for the others.

pub(crate) mod command;
pub(crate) mod contents;
pub(crate) mod foreign_commands;
pub(crate) mod help;
pub(crate) mod pipe;
pub(crate) mod prompt;
pub(crate) mod transaction;
