//! Keeps backups and histories at a *remote*: a folder in object storage, which is accessed through
//! `rclone` (R166 to R169).
//!
//! This crate is internal to `kvclient`, and has no stable API.
//!
//! ```text
//!   a history's folder ──▶ Shipping ──┐                          ┌──▶ RemoteFolder, fetch
//!                                     ├─ zstd, age ─▶ Remote ────┤
//!   a backup ──────────────▶ Upload ──┘                          └──▶ Download
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `call` | runs `rclone` once |
//! | `transport` | lists, stores, reads and deletes a remote's files; a partial file never gets its final name |
//! | `encryption` | the keys, and the format `.zst.age` |
//! | `key_change` | detects that a history's key has changed |
//! | `markers` | records which store's history a remote holds |
//! | `shipper` | the state machine that decides which files of a history are sent and deleted |
//! | `shipping` | runs the shipper, on separate threads |
//! | `remote_folder` | reads a history at a remote |
//! | `followed` | reads such a history for a standby site, without listings |
//! | `backups` | the names of backups, and their retention |
//! | `owners` | which store owns a backup, and who may replace it |

pub mod backups;
mod call;
mod encryption;
mod followed;
mod key_change;
mod markers;
pub mod owners;
mod remote_folder;
mod shipper;
mod shipping;
mod transport;

pub use encryption::{ENDING, Identities, Recipient, new_key_file, public_keys_in};
pub use followed::FollowedRemote;
pub use key_change::last_chain_of_other_key;
pub use remote_folder::RemoteFolder;
pub use shipper::Report;
pub use shipping::{Destination, Shipping, Source};
pub use transport::{Download, Listed, Remote, Upload};
