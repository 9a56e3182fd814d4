//! Opens a store, and finds damage.
//!
//! | file | what it does |
//! |---|---|
//! | `open` | builds the keydir from the files in a folder |
//! | `passes` | splits the loading into passes that fit a memory limit |
//! | `loader` | puts one file's records into the keydir |
//! | `survey` | checks a data file, and tells damage from a torn tail |
//! | `losses` | finds synced bytes that are gone |
//! | `verify` | checks a store that is not open, without changing it |
//!
//! **Owns** nothing once the store is open.
//!
//! **May call** `disk/`, `format/`, `keydir/` and `rules/`. It also uses `append/` to begin the log
//! and to record what is synced, `merge/` to copy records and sweep tombstones, and `damage/` to
//! list what cannot be read.

mod loader;
mod losses;
pub(crate) mod open;
pub(crate) mod passes;
pub(crate) mod survey;
pub(crate) mod verify;
