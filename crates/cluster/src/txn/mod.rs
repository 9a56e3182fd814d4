//! Transactions: updates over keys of any slots that are atomic, isolated and executed only once.
//!
//! The server that receives the client's request is the transaction's *coordinator*. Each *attempt*
//! is a two-phase commit. Its decision is a replicated record in one slot, the *home*, so the
//! outcome never has to wait for a failed server to come back.
//!
//! ```text
//! lock ───▶ all slots of its keys: locks in memory, and the values                  one round trip
//!           run the update; lock the keys that it has guessed, and run it again if one was wrong
//! stage ──▶ the pages of large new collections, if there are any                    a sync for each MiB
//! vote ───▶ each slot that it has used but the home: its locks and changes          one sync
//! commit ─▶ the home, if its locks still stand: its changes, and a commit record    one sync; the reply
//! resolve ▶ the other slots apply their votes, and the home forgets the commit      in the background
//! ```
//!
//! An update that changes nothing waits until the values it read are committed, checks that it
//! still holds all its locks, and replies. A read-only update takes no locks: it reads all keys
//! twice, and equal versions prove that the values form a snapshot (R45).
//!
//! | file | what it does |
//! |---|---|
//! | `event` | requests, events and actions |
//! | `machine` | the coordinator: attempts, phases and time limits |
//! | `reading`, `committing` | the two halves of an attempt |
//! | `gathering` | the beginning of a group's attempt |
//! | `run`, `page_cache` | runs the update, which waits for what it lacks |
//! | `keys` | what an attempt knows of its keys |
//! | `listings` | locks the keys that a run lists or counts |
//! | `round`, `staging`, `vote_parts`, `limits` | cut large work into pieces |
//! | `steps` | what a coordinator asks of a primary, and the answers |
//! | `settlement` | resolves the votes after the client is answered |
//! | `ledger` | the records of votes, commits and replies |
//! | `stored_votes` | what open votes mean for a tool that reads a folder |
//! | `sync_pace` | lets the records of transactions share their syncs |
//! | `codec` | the bytes of steps and records |
//!
//! The primaries' side is in `server/txn/`. [`Settlement`] cleans up after an attempt.
//!
//! **Owns** a coordinator's attempts, and the formats of steps and of their records.
//!
//! **May call** `feed/`, `map/` and `rules/`; `router/` for time limits and the outcome of a try.

pub(crate) mod codec;
mod committing;
mod event;
mod gathering;
mod keys;
pub(crate) mod ledger;
mod limits;
mod listings;
mod machine;
mod page_cache;
mod reading;
mod round;
mod run;
pub(crate) mod settlement;
mod staging;
pub(crate) mod steps;
mod stored_votes;
mod sync_pace;
pub(crate) mod vote_parts;

pub use codec::Wire;
pub use event::{Names, Need, Plan, StepId, Supply, TxnAction, TxnEvent, TxnView};
pub use gathering::Gathered;
pub use ledger::{FIRST_VOTE, is_reply};
pub use listings::Pattern;
pub use machine::Transaction;
pub use run::{CopyCheck, HeadLock, Ran, RunHost, Runner};
pub use settlement::Settlement;
pub use steps::{
    Answer, CHANGES_LEN_MAX, Commit, Edit, Found, Grant, KEY_COUNT_MAX, ListingLock, Lock, Name,
    READ_LEN_MAX, Read, Step, VotePart, WaitReport,
};
pub use stored_votes::committed_edits;
pub use sync_pace::{SyncPace, Urgency};
