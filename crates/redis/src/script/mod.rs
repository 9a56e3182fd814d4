//! Runs Lua scripts. This folder knows no Redis command: `eval/` passes it a script, and executes
//! the commands that the script calls.
//!
//! ```text
//! source ─▶ a state of the pool compiles it once ─▶ runs it ─▶ its reply
//!                                                    └─ redis.call ─▶ Commands
//! ```
//!
//! Scripts are Lua 5.1 with its libraries `string`, `table` and `math`, and Redis's `cjson`,
//! `cmsgpack`, `bit` and `struct`. They have no access to files, processes or the time, and share
//! no variables. A script that exceeds its time limit, or needs more than 256 MiB, ends with an
//! error and has no effect. The time limit depends on the script's execution path (R87).
//!
//! | file | what it does |
//! |---|---|
//! | `source`, `run` | a script with its arguments; running it |
//! | `pool`, `vm`, `prelude.lua` | the Lua states and their stacks; one state; its globals |
//! | `owner`, `turns`, `overruns` | who owns a script; which scripts run at the same time; how long they may delay others |
//! | `deadline`, `heap`, `limits`, `kill` | the time limit of scripts; their memory; how the limits are enforced; `SCRIPT KILL` |
//! | `arguments`, `errors`, `values`, `tables`, `words` | what passes between Lua and Rust |
//! | `string_library`, `pattern` | Lua's own functions, in versions that can be interrupted |
//! | `cache` | the scripts that a server knows |
//! | `undo.lua` | undoes a call's changes to the variables of its library |
//! | the others | the libraries `redis`, `cjson`, `cmsgpack`, `bit` and `struct` |
//!
//! **Owns** the Lua states and the cache of scripts.
//!
//! **May call** `base/`, and the [`Commands`] that the caller provides.

mod arguments;
mod bit;
pub(crate) mod cache;
mod deadline;
mod errors;
mod heap;
mod json;
mod json_encode;
mod json_settings;
mod kill;
mod limits;
mod msgpack;
mod overruns;
pub(crate) mod owner;
mod pattern;
mod pool;
mod random;
mod redis_library;
mod run;
mod source;
mod string_library;
mod structs;
mod tables;
mod turns;
mod values;
mod vm;
mod words;

pub use deadline::TIME_MAX as SHORT_RUN_MAX;
pub(crate) use deadline::{passed_short_limit, used_time, with_extension};
pub(crate) use heap::note_memory_contention;
pub(crate) use kill::{kill_all_long_runs, kill_long_runs_of};
pub(crate) use limits::check_time;
pub(crate) use overruns::with_time;
#[cfg(feature = "mutants")]
pub use pool::skip_turns;
pub use pool::suspend_scripts;
pub(crate) use pool::{take_turn_for, try_turn};
pub(crate) use random::{index_below as random_index, seed as seed_random};
pub(crate) use redis_library::Commands;
pub use run::script_start_count;
pub(crate) use run::{check_syntax, register_functions};
pub(crate) use source::{Function, Script, sha1_hex, split_shebang};
pub(crate) use vm::Stop;
