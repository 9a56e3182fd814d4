//! Keeps backups and histories at a *remote*: a folder in object storage, which `rclone` reaches
//! (R166 to R169).
//!
//! This crate is internal to `kvclient`, and promises nothing.
//!
//! ```text
//!   a history's folder ──▶ Shipping ──┐                          ┌──▶ RemoteFolder, fetch
//!                                     ├─ zstd, age ─▶ Remote ────┤
//!   a backup ──────────────▶ Upload ──┘                          └──▶ Download
//! ```
//!
//! | file | what it has |
//! |---|---|
//! | `call` | one run of `rclone` |
//! | `transport` | lists, stores, reads and deletes a remote's files; half a file never gets its name |
//! | `encryption` | the keys, and the form `.zst.age` |
//! | `key_change` | notices that a history gets another key |
//! | `markers` | whose history a remote has |
//! | `shipper` | the state machine that decides which files of a history are sent and deleted |
//! | `shipping` | its host, on threads of its own |
//! | `remote_folder` | reads a history at a remote |
//! | `followed` | reads it for a standby site, without listings |
//! | `backups` | the names of backups, and their retention |
//! | `owners` | whose backup a file is, and who may replace it |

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
