//! Gives each application a Redis of its own inside this server (R116 to R127).
//!
//! The crate `applications` decides, and this folder runs it. A connection that has logged in with
//! an application's password gets its numbering of databases, its scripts and its functions. The
//! commands then keep to those.
//!
//! | file | what it does |
//! |---|---|
//! | `directory` | the applications as this server has last read them, and their connections |
//! | `local` | what this server keeps for one application |
//! | `login` | lets a connection enter and leave an application |
//! | `waiting` | lets a connection wait for the opening of a closed application |
//! | `visits` | keeps all clients away from the data of a closed site |
//! | `endings` | ends the connections that have lost their application, or their site |
//! | `selection` | keeps a connection out of the databases that it has not asked for |
//! | `shares` | holds an application to its shares of connections, disk and memory |
//!
//! **Owns** this server's copy of the applications, and which connection belongs to which.
//!
//! **May call** `connection/` for the session, `functions/`, `pubsub/` and `script/` for what each
//! application has of its own, and `base/`. It waits through `host/`.

mod directory;
mod endings;
mod local;
mod login;
mod selection;
mod shares;
mod visits;
mod waiting;

pub use directory::Directory;
pub(crate) use directory::Known;
pub use local::LocalApplication;
pub(crate) use login::Membership;
pub(crate) use selection::Selection;
pub use visits::{SITE_CLOSED, Visit};
pub(crate) use waiting::AwaitedOpening;
