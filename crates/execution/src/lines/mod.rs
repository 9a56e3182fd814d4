//! The front end for Ringcask's own line protocol, whose clients route their requests themselves.
//!
//! | file | what it does |
//! |---|---|
//! | `session` | a connection: parses requests, and keeps them in order |
//! | `requests` | passes reads and writes to the node, and encodes their replies |
//! | `read_replies`, `scan`, `backups` | replies to reads under a permit, to `scan` and to `backup` |
//! | `info` | the reply to `info` |
//! | `pulls` | sends the keys of a backup that a client pulls |
//! | `history` | answers a recorder |
//! | `audit` | logs who scans, pulls, records, exports and restores |
//! | `compaction` | starts a compaction, and reports its progress |
//! | `multi_key` | finds `txn` and `snapshot`, which the node executes |
//! | `permissions` | what each request needs, and `auth` |
//! | `visit` | refuses requests for keys at a closed site |
//! | `unsettled_keys` | lets a connection see its own writes |
//!
//! **Owns** the connections of these clients, and the order and wording of their replies.
//!
//! **May call** `activity/` for reports, the crates `protocol` and `node`, and `context/`.

mod audit;
mod backups;
mod compaction;
mod history;
pub mod info;
mod multi_key;
mod permissions;
mod pulls;
mod read_replies;
mod requests;
mod scan;
pub(crate) mod session;
mod unsettled_keys;
mod visit;
