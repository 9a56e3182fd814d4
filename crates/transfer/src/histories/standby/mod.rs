//! Maintains a standby folder, which is a data folder that follows a history, and promotes it to a
//! server's store (R205 to R209).
//!
//! | where | what it does |
//! |---|---|
//! | `following` | runs `history::follower`, with its clocks and a thread for each job |
//! | `origin` | the history that is followed: a folder or a remote |
//! | `folder` | the standby folder's lock, state and paths |
//! | `store` | applies the follower's steps to a Bitcask |
//! | `capacity` | refuses data that does not fit into the machine |
//! | `promotion` | makes that Bitcask a server's store |
//!
//! **Owns** the standby folder.
//!
//! **May call** the other files of `histories/`, and `formats/` and `sources/`.

mod capacity;
mod folder;
mod following;
mod origin;
mod promotion;
mod store;

pub use folder::{StandbyFolder, State};
pub use following::{Following, Observation};
pub use origin::Origin;
pub use promotion::{promote, resume_promotion};
pub use store::StandbyStore;
