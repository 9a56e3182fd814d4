//! Why an application cannot be added or changed.

use record_names::DATABASE_COUNT;

use crate::changes::PASSWORD_COUNT_MAX;
use crate::options::NAME_LEN_MAX;

/// A refused change. `Display` gives the text for the operator, which never contains a password or
/// digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The name is not well-formed.
    #[error(
        "an application's name has 1 to {NAME_LEN_MAX} small letters, digits, `-` and `_`, and \
         begins with a letter or a digit"
    )]
    InvalidName,
    /// The name is reserved, because it means something else to clients.
    #[error("no application can be called {0}, because that is the name of {1}")]
    ReservedName(String, &'static str),
    /// There is no application with this name.
    #[error("there is no application {0}")]
    Unknown(String),
    /// The application is being removed.
    #[error("{0} is being removed; `kvclient app remove {0}` finishes that")]
    BeingRemoved(String),
    /// The site was opened while it was being closed.
    #[error("another command has opened the site meanwhile")]
    SiteOpened,
    /// A new application has neither a kind nor adopted databases.
    #[error("a new application needs a kind: queue, store or cache")]
    NoKind,
    /// The number of databases is out of range.
    #[error("an application has 1 to {DATABASE_COUNT} databases")]
    DatabaseCount,
    /// Too few databases are free.
    #[error(
        "only {free_count} of the databases for applications are free and empty, and this needs \
         {needed_count}; remove an application, or lower the --databases of one"
    )]
    NoFreeDatabases {
        /// How many are free.
        free_count: usize,
        /// How many the change needs.
        needed_count: usize,
    },
    /// Too few databases are free. This database has no owner, and would be free if it were empty.
    #[error(
        "too few of the databases for applications are free and empty. Database {0} has keys or \
         indexes, and no owner; `kvclient app add NAME --adopt {0}` gives it one, which can be removed"
    )]
    Ownerless(u8),
    /// A database to adopt is named twice, or it is not a shared database and has neither keys nor
    /// indexes.
    #[error(
        "cannot adopt database {0}: expected different numbers from 0 to 15, or those of databases \
         that have keys or indexes and no owner"
    )]
    NotAdoptable(u8),
    /// A database to adopt has an owner.
    #[error("database {0} belongs to the application {1} already")]
    Adopted(u8, String),
    /// An existing application was asked to adopt databases other than the ones it has.
    #[error("{0} has other databases, and adopts none after it was added")]
    OtherDatabases(String),
    /// More databases are asked for than were reserved.
    #[error("{0} has too few reserved databases; send APP RESERVE first")]
    NotReserved(String),
    /// A database that is to be given up has keys.
    #[error("database {number} of {name} has keys; flush it first")]
    HasKeys {
        /// The application.
        name: String,
        /// The database's number as the application's clients see it.
        number: usize,
    },
    /// A database that is to be given up has search indexes.
    #[error("database {number} of {name} has indexes; drop them first, or flush it")]
    HasIndexes {
        /// The application.
        name: String,
        /// The database's number as the application's clients see it.
        number: usize,
    },
    /// A digest is not well-formed.
    #[error("a password's digest has 64 hexadecimal digits")]
    InvalidDigest,
    /// Another application has the password.
    #[error("the application {0} has this password already")]
    PasswordInUse(String),
    /// There would be too many passwords, or none.
    #[error(
        "{0} can have 1 to {PASSWORD_COUNT_MAX} passwords; `kvclient app password {0} --drop-old` \
         ends the older one"
    )]
    PasswordCount(String),
    /// The application already has a read-only password.
    #[error(
        "{0} has a password that only reads; `kvclient app password {0} --drop-read-only` ends it"
    )]
    HasReadOnlyPassword(String),
    /// The databases to adopt have different policies.
    #[error(
        "these databases have different policies, and an application has one; adopt them as two \
         applications, or choose the policy of all with --policy"
    )]
    PoliciesDiffer,
    /// The change needs one rule for all databases of the application.
    #[error(
        "the databases of {0} have different policies; first choose one for all with \
         `kvclient app set {0} --policy`"
    )]
    NoCommonRule(String),
    /// The application is only partly added.
    #[error("{0} is half added")]
    HalfAdded(String),
    /// An application is to be swapped with itself.
    #[error("a swap needs two applications")]
    SameApplication,
    /// Another task is in progress.
    #[error(
        "a {task} of {name} is under way; if its command has ended, the same command finishes it, \
         and `kvclient app open {name}` ends it"
    )]
    Busy {
        /// The application whose entry records the work.
        name: String,
        /// The name of the task.
        task: &'static str,
    },
    /// The work no longer belongs to the command that sent the request.
    #[error("another command has taken over or ended the work on {0}")]
    TakenOver(String),
    /// A connection expects the application as it was before a closing or a swap.
    #[error("{0} has been closed, swapped or replaced since this command began")]
    Replaced(String),
    /// The target application of a restore gained keys before it was closed.
    #[error("the application {0} has data")]
    NotEmpty(String),
}
