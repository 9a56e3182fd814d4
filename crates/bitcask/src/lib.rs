//! An embedded key-value store: a persistent map from keys to values, in a folder of its own.
//!
//! ```
//! use bitcask::Database;
//!
//! # let folder = tempfile::tempdir().unwrap();
//! let db = Database::open(&folder)?;
//! db.put("apple", "red")?;
//! assert_eq!(db.get("apple")?, Some(b"red".to_vec()));
//!
//! db.delete("apple")?;
//! for entry in db.iter() {
//!     let (key, value) = entry?;
//!     println!("{key:?}: {value:?}");
//! }
//! # Ok::<(), bitcask::Error>(())
//! ```
//!
//! * **Durable.** A write is on the disk when [`put`](Database::put) returns. Threads that write at the same time share one sync.
//! * **Fast reads.** All keys are in memory, so a [`get`](Database::get) reads the disk once at most.
//! * **Crash-safe.** After a crash or a power cut, the next opening finds every finished write.
//! * **Honest about damage.** Every record has checksums. A damaged value is an error and never an older value.
//! * **No `unsafe` code** and no other process.
//!
//! Left out: keys in sorted order, transactions over several keys, and data sets whose keys do not fit into memory. A key takes
//! about 35 bytes and its own length.
//!
//! # What survives
//!
//! | [`Config::sync`] | a crash of the process | a power cut |
//! |---|---|---|
//! | [`SyncPolicy::Always`], the default | every finished write | every finished write |
//! | [`SyncPolicy::Interval`] | every finished write | all but the writes of the last interval |
//! | [`SyncPolicy::Never`] | every finished write | what the operating system has written |
//!
//! # For servers
//!
//! [`Store`] is the interface below [`Database`]. Ringcask's servers use it to replicate data.
//!
//! * Keys live in [slots](SlotId): up to [`SLOT_COUNT`] separate key spaces, each created and dropped as a whole.
//! * Each write has a log sequence number, its [`Lsn`], which the caller gives. **The highest lsn of a key wins**, in whatever order records arrive.
//! * Writing has three steps: [append](Store::append) to the log, [sync](Store::sync), and [publish](Store::publish) to readers.
//! * Records can wait as [pending](Store::keep_pending) until every server has them. A slot's
//!   [commit point](Store::set_commit_points) tells the next opening which records were committed.
//! * The newest [request](Store::request) of each client is kept, so that a server recognises a repeated request.
//!
//! # How it works
//!
//! ```text
//!            append ──▶ | growing data file |        one write; one sync for all who wait
//!                             │ full
//!                             ▼
//!  get ──▶ keydir ──▶ | sealed | sealed | sealed | ──▶ merge ──▶ | sealed |
//!          key → place
//! ```
//!
//! The log is a row of data files. Only the newest one grows. The *keydir*, a table in memory, knows where the newest record of
//! each key is. Overwritten and deleted records stay in their files as dead bytes, until a [merge](Store::merge) copies the live
//! records to a new file and removes the old ones.
//!
//! | files | what they do |
//! |---|---|
//! | `database`, `store/` | the two interfaces |
//! | `write`, `found`, `slot_id`, `lsn`, `entry`, `file_id`, `record_info`, `reserved` | the types that the others share |
//! | `record`, `data_file`, `hint_file`, `manifest/` | the file formats |
//! | `disk/` | the disk behind two traits, so that tests can make it fail |
//! | `keydir/` | where each key's newest record is; pending records; requests; a cache of records |
//! | `batch`, `log`, `durability`, `commit_point_writer` | appending, changing files, syncing |
//! | `publish` | making records visible |
//! | `recovery`, `survey`, `scan` | opening a store, and finding damage |
//! | `merge`, `merge_choice`, `merge_copy`, `merge_trigger`, `mass_deletes`, `rate_limit`, `data_file_writer` | removing dead bytes |
//! | `sweep`, `expiry` | tombstones that nobody needs, and values that expire |
//! | `trim` | giving back memory, and sharing the cache's among the slots |
//! | `slot_records`, `backup`, `verify`, `stats` | reading a slot, copying a store, checking one, counting |
//! | `engine`, `threads`, `maintain`, `background` | the parts of an open store, and its background work |
//! | `rules/` | the rules that the engine keeps, each as a small function |
//! | `file_table`, `folder_lock`, `health`, `clock`, `codec` | smaller parts |
//!
//! The design follows Sheehy and Smith, *Bitcask: A Log-Structured Hash Table for Fast Key/Value Data*, 2010.

#[macro_use]
extern crate mutant;

mod background;
mod backup;
mod batch;
mod clock;
mod codec;
mod commit_point_writer;
mod config;
mod data_file;
mod data_file_writer;
mod database;
mod disk;
mod durability;
mod engine;
mod entry;
mod error;
mod expiry;
mod file_id;
mod file_table;
mod folder_lock;
mod found;
mod health;
mod hint_file;
mod keydir;
mod log;
mod lsn;
mod maintain;
mod manifest;
mod mass_deletes;
mod merge;
mod merge_choice;
mod merge_copy;
mod merge_trigger;
#[cfg(feature = "mutants")]
mod mutants;
#[cfg(any(test, feature = "sim"))]
pub mod probe;
mod publish;
mod rate_limit;
mod record;
mod record_info;
mod recovery;
#[doc(hidden)]
pub mod reserved;
mod rules;
mod scan;
mod slot_id;
mod slot_records;
mod stats;
mod store;
mod survey;
mod sweep;
mod threads;
mod trim;
mod verify;
mod write;

pub use backup::{BackupReport, OpenBackup, SealedFiles, renew_server_id};
pub use batch::{Appended, Prepared};
pub use clock::Clock;
pub use config::{Config, MergeConfig, SyncPolicy};
pub use database::{Database, Entries};
#[doc(hidden)]
pub use disk::ReadOnlyDisk;
#[cfg(any(test, feature = "sim"))]
pub use disk::{CrashMode, Fault, FaultKind, Operation, SimDisk, SimWorld, Traced};
pub use disk::{Disk, DiskFile, DiskLock, RealDisk};
#[doc(hidden)]
pub use disk::{SyncObserver, observe_syncs};
pub use durability::Position;
pub use entry::EntryInfo;
pub use error::{Error, Result};
pub use found::Found;
pub use keydir::Intent;
pub use lsn::Lsn;
pub use merge::MergeReport;
#[cfg(feature = "mutants")]
pub use mutants::{MUTANTS, Planted};
pub use recovery::Recovery;
pub use slot_id::{SLOT_COUNT, SlotId};
pub use slot_records::{Page, Record, Records};
pub use stats::{KeyCounts, SlotStats, Stats};
pub use store::{PendingInfo, Store};
pub use survey::Damage;
pub use verify::{Progress, VerifyReport, verify, verify_on};
pub use write::{Op, Request, Write};
