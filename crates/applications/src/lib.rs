//! Multi-tenancy: lets one cluster replace many Redis instances. An *application* is a tenant. It
//! is a named entry in the settings that all servers share, with its own passwords, data limit and
//! databases (R116 to R127).
//!
//! This crate makes the decisions, and does no I/O. `redis/src/applications/` runs it in a server.
//!
//! ```text
//! APP … ─▶ changes ─▶ the stored Settings ─▶ each server's Logins ─▶ connections that must end
//!                                                   └─▶ the revision that the server confirms
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `settings/` | the stored form: applications, and the rules of shared databases |
//! | `options`, `description` | the settings that an operator requests, and those that are shown |
//! | `changes` | adds and changes entries, and chooses their databases |
//! | `logins` | tracks a server's connections of applications, and decides which must end |
//! | `confirmation` | which servers must confirm a change, and when the others are shut out |
//! | `removal` | the steps of a removal |
//! | `closing` | the steps by which a server closes and swaps applications |
//! | `work` | the steps of a swap, a rewind, a change of placement and a restore, which survive a crash |
//! | `site` | how a whole site is closed, and which connections must end then |
//! | `siblings` | how many databases a sibling gets, and which of them a swap exchanges |
//! | `quotas` | quotas: how much of a server one application may hold |

#[macro_use]
extern crate mutant;

pub mod changes;
mod closing;
mod confirmation;
mod description;
mod error;
mod logins;
mod options;
mod quotas;
mod removal;
mod settings;
pub mod siblings;
pub mod site;
pub mod work;

pub use closing::{Closing, ClosingChange, ClosingStep};
pub use confirmation::{Confirmation, Needed, raise_fence};
pub use description::Description;
pub use error::Error;
pub use logins::{ConnectionId, Grant, Logins};
pub use options::{LEN_MAX_DEFAULT, NAME_LEN_MAX, Options, Restored, check_name};
pub use quotas::{DISK_FOR_COPY, KeyQuotas, KeySpaces, MEMORY_FOR_COPY, Quota, Quotas, SpaceQuota};
pub use removal::{Removal, RemovalStep};
pub use settings::{
    Application, Durability, Kind, LEASE, Milestone, RestorePoint, Settings,
    SharedDatabaseSettings, Site, Stage, Task, Work,
};

/// The first word of the error for a change that is stored, but that not all servers have confirmed.
pub const UNCONFIRMED: &str = "UNCONFIRMED";
