//! Runs scripts as commands, by connecting the Lua states of `script/` to a request's keyspace.
//!
//! | file | what it does |
//! |---|---|
//! | `run`, `shebang` | `EVAL` and `FCALL`; the flags in the first line of a script |
//! | `calls` | executes the commands that a script calls |
//!
//! **Owns** what a script may call, and the database that it has selected.
//!
//! **May call** `script/` to run Lua, `run_state/` for the commands, `base/` and `counts/`.

mod calls;
mod run;
mod shebang;

pub(crate) use run::{check, eval};
