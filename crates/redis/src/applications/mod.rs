//! Gives each application (tenant) an isolated Redis inside this server (R116 to R127).
//!
//! The crate `applications` makes the decisions, and this folder executes them. A connection that
//! logs in with an application's password gets that application's database numbering, scripts and
//! functions. Its commands cannot reach those of any other application.
//!
//! | file | what it does |
//! |---|---|
//! | `directory` | the applications as this server has last read them, and their connections |
//! | `local` | this server's state for one application |
//! | `login` | lets a connection enter and leave an application |
//! | `waiting` | lets a connection wait until a closed application reopens |
//! | `visits` | refuses all clients access to the data of a closed site |
//! | `endings` | ends the connections whose application or site is no longer available |
//! | `selection` | keeps a connection out of the databases that it has not asked for |
//! | `quotas` | enforces an application's quotas of connections, disk and memory |
//!
//! **Owns** this server's copy of the applications, and the record of each connection's
//! application.
//!
//! **May call** `connection/` for the session, `functions/`, `pubsub/` and `script/` for each
//! application's private state, and `base/`. Waits go through `host/`.

mod directory;
mod endings;
mod local;
mod login;
mod quotas;
mod selection;
mod visits;
mod waiting;

pub use directory::Directory;
pub(crate) use directory::Known;
pub use local::LocalApplication;
pub(crate) use login::Membership;
pub(crate) use selection::Selection;
pub use visits::{SITE_CLOSED, Visit};
pub(crate) use waiting::AwaitedOpening;
