//! Handles damage in an open store: finds it, repairs single records, and removes the damaged
//! files.
//!
//! ```text
//! a read, a merge or a scrub fails ──▶ the file is inspected ──▶ its damaged records are listed
//!                                                                        │
//!    the file is merged away ◀── none is left ◀── each is repaired, or its key is written again
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `ledger` | lists the damaged records, and the reports to be logged |
//! | `check` | reads a file, and finds corrupted bytes |
//! | `replacement` | replaces a damaged record with a good copy |
//! | `removal` | inspects damaged files, and merges them away |
//! | `acceptance` | lets an operator accept unnamed damage |
//!
//! Damage is *unnamed* if recovery found it and no hint file says which records were there. Any key
//! may then have an older value or none. The file stays until the caller has compared the store
//! with another copy (R81), or has accepted the loss.
//!
//! **Owns** the list of damaged records.
//!
//! **May call** `append/`, `disk/`, `format/`, `keydir/`, `merge/` and `rules/`.

pub(crate) mod acceptance;
pub(crate) mod check;
pub(crate) mod ledger;
pub(crate) mod removal;
pub(crate) mod replacement;
