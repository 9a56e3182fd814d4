//! The formats of a store's files. Each format's source file has a picture of its layout.
//!
//! | file | what it does |
//! |---|---|
//! | `record`, `data_file`, `hint_file`, `manifest/`, `sync_note` | the formats |
//! | `scan` | reads a data file from front to back, and continues after damage |
//! | `file_id`, `record_info`, `codec` | names of files, what the keydir needs of a record, and numbers |
//! | `probe` | fuzz targets: properties that the parsers must have for any input |
//!
//! **Owns** the open files, and the counts of their live and dead bytes.
//!
//! **May call** `disk/` and `rules/`. From `keydir/` it uses only a record's entry, and from
//! `merge/` only the counts of expired values.

pub(crate) mod codec;
pub(crate) mod data_file;
pub(crate) mod file_id;
pub(crate) mod hint_file;
pub(crate) mod manifest;
#[cfg(any(test, feature = "sim"))]
pub mod probe;
pub(crate) mod record;
pub(crate) mod record_info;
pub(crate) mod scan;
pub(crate) mod sync_note;
