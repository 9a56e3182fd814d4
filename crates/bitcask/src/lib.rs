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
//! * **Crash-safe.** After a crash or a power cut, recovery finds every finished write.
//! * **Detects damage.** Every record has checksums. Reading a damaged value returns an error,
//!   never an older value.
//! * **No `unsafe` code** and no other process.
//!
//! Not supported: keys in sorted order, transactions over several keys, and data sets whose keys do
//! not fit into memory. A key takes about 35 bytes of memory plus its own length.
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
//! * The caller gives each write a log sequence number, its [`Lsn`]. **The highest lsn of a key
//!   wins**, in whatever order records arrive.
//! * Writing has three steps: [append](Store::append) to the log, [sync](Store::sync), and [publish](Store::publish) to readers.
//! * Records can wait as [pending](Store::keep_pending) until every server has them. A slot's
//!   [commit point](Store::set_commit_points) tells recovery which records were committed.
//! * The newest [request](Store::request) of each client is kept, so that a server recognises a repeated request.
//!
//! # How it works
//!
//! ```text
//!            append ──▶ | active data file  |        one write; one sync for all who wait
//!                             │ full
//!                             ▼
//!  get ──▶ keydir ──▶ | sealed | sealed | sealed | ──▶ merge ──▶ | sealed |
//!          key → place
//! ```
//!
//! The log is a sequence of data files, of which only the newest grows. The *keydir*, a table in
//! memory, maps each key to its newest record. Overwritten and deleted records stay in their files
//! as dead bytes, until a [merge](Store::merge) copies the live records to a new file and removes
//! the old files.
//!
//! | where | what it does |
//! |---|---|
//! | `database`, `store/` | the two interfaces |
//! | `engine`, `file_table`, `health` | the parts of an open store |
//! | `append/` | appends, syncs and publishes records |
//! | `keydir/` | knows where each key's newest record is, and caches records |
//! | `merge/` | removes dead bytes |
//! | `recovery/` | opens a store, and finds damage |
//! | `damage/` | scrubs files, repairs records, and removes damaged files |
//! | `background/` | the threads, and their recurring work |
//! | `format/` | the file formats |
//! | `disk/` | the disk behind two traits, so that tests can make it fail |
//! | `rules/` | the rules that the engine keeps, each as a small function |
//! | `slot_records`, `backup`, `snapshot`, `stats` | read a slot, copy a store, and count |
//! | `observer` | tells a store's user which keys change |
//! | the other files | the types that all share |
//!
//! The design follows Sheehy and Smith, *Bitcask: A Log-Structured Hash Table for Fast Key/Value Data*, 2010.

#[macro_use]
extern crate mutant;

mod append;
mod background;
mod backup;
mod clock;
mod config;
mod damage;
mod database;
mod disk;
mod engine;
mod error;
mod file_table;
mod format;
mod found;
mod health;
mod keydir;
mod lsn;
mod merge;
#[cfg(feature = "mutants")]
mod mutants;
mod observer;
mod recovery;
pub mod reserved;
mod rules;
mod slot_id;
mod slot_records;
mod snapshot;
mod stats;
mod store;
mod write;

pub use append::batch::{Appended, Prepared};
pub use append::durability::Position;
pub use backup::{BackupReport, OpenBackup, SealedFiles, renew_server_id};
pub use clock::Clock;
pub use config::{Config, MergeConfig, SyncPolicy};
pub use database::{Database, Entries};
#[cfg(any(test, feature = "sim"))]
pub use disk::{CrashMode, Fault, FaultKind, Operation, SimDisk, SimWorld, Traced};
pub use disk::{Disk, DiskFile, DiskLock, RealDisk};
pub use error::{Error, Result};
#[cfg(any(test, feature = "sim"))]
pub use format::probe;
pub use found::Found;
pub use keydir::Intent;
pub use keydir::entry::EntryInfo;
#[cfg(any(test, feature = "sim"))]
pub use keydir::limit_parts;
pub use lsn::Lsn;
pub use merge::compaction::CompactionStatus;
pub use merge::run::MergeReport;
#[cfg(feature = "mutants")]
pub use mutants::{MUTANTS, Planted};
pub use observer::Observer;
pub use recovery::open::Recovery;
pub use recovery::survey::Damage;
pub use recovery::verify::{Progress, VerifyReport, verify, verify_on};
pub use slot_id::{SLOT_COUNT, SlotId};
pub use slot_records::{Page, Record, Records};
pub use snapshot::Snapshot;
pub use stats::{KeyCounts, SlotStats, Stats};
pub use store::{PendingInfo, Store};
pub use write::{Op, Request, Write};

pub use self::{
    append::free_space::Share,
    append::kept::KeptRange,
    backup::LinkedFile,
    damage::acceptance::LossId,
    damage::ledger::{DamageCounts, Finding, RecordName},
    disk::ReadOnlyDisk,
    disk::{SyncObserver, observe_syncs},
    keydir::{CACHED_LEN_MAX, HeadSummary, Sampled, ScanHash, Usage, UsageSums},
    store::history::{Chosen, Wanted},
    store::{FileInfo, Listed, MemoryPressure, counting_uses},
};
