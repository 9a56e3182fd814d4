//! `APP`: adds, changes, removes and describes applications (R116 to R127).
//!
//! | file | what it does |
//! |---|---|
//! | `commands` | the rows, and the changes of the stored settings |
//! | `remove`, `addresses`, `reports` | the longer subcommands |
//! | `work` | closes, opens and swaps applications, and begins and ends the tasks that require these steps |
//! | `site` | closes and opens the whole site |
//! | `confirmation` | waits until all servers have applied a change |
//!
//! **Owns** the arguments and replies of `APP`.
//!
//! **May call** `applications/`, `cache/` to change the stored settings, `functions/`, and `peers/`
//! to count.

mod addresses;
pub(crate) mod commands;
pub(super) mod confirmation;
mod remove;
mod reports;
mod site;
mod work;
