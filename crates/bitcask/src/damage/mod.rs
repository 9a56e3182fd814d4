//! Damage of an open store: finding it, repairing single records, and removing the damaged files.
//!
//! ```text
//! a read, a merge or a scrub fails ──▶ the file is inspected ──▶ its damaged records are listed
//!                                                                        │
//!    the file is merged away ◀── none is left ◀── each is repaired, or its key is written again
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `ledger` | lists the damaged records, and what there is to log |
//! | `check` | reads a file, and finds the bytes that are not what was written |
//! | `replacement` | puts a good copy of a record in the place of a damaged one |
//! | `removal` | inspects damaged files, and merges them away |
//! | `acceptance` | lets an operator accept unnamed damage |
//!
//! Damage is *unnamed* if an opening has met it and no hint file says which records were there. Any
//! key may then have an older value or none. The file stays until the caller has compared the
//! store with another copy (R81), or has accepted the loss.
//!
//! **Owns** the list of damaged records.
//!
//! **May call** `append/`, `disk/`, `format/`, `keydir/`, `merge/` and `rules/`.

pub(crate) mod acceptance;
pub(crate) mod check;
pub(crate) mod ledger;
pub(crate) mod removal;
pub(crate) mod replacement;
