//! The commands `import` and `export`.
//!
//! **Owns** the progress and the counts of one import or export.
//!
//! **May call** `data/` for files and for Redis, `whole/` for a consistent copy, `follow/` for its
//! options and unfinished moves, and the crate `client`.

pub(crate) mod details;
pub(crate) mod dry_run;
pub(crate) mod eviction_pause;
pub(crate) mod export;
mod export_dump;
pub(crate) mod import;
mod kept_keys;
pub(crate) mod libraries;
