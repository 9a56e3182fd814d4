//! The flags and the documentation group in a command's row of the command table.

/// A property of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flag {
    // Flags of Redis that have an effect here.
    ReadOnly,
    Write,
    Admin,
    NoScript,
    NoAuth,
    DenyOom,

    // Flags of Redis that only `COMMAND` shows.
    AllowBusy,
    Blocking,
    Fast,
    Loading,
    MovableKeys,
    NoMandatoryKeys,
    PubSub,
    SkipMonitor,
    SkipSlowlog,
    Stale,

    // Flags that only Ringcask has.
    /// Runs a script. Argument 2 is the number of keys.
    Script,
    /// Has subcommands, and can also be used without one.
    HasSubs,
    /// The command's name includes a subcommand.
    Sub,
    /// Needs to know only whether its keys exist. A single-key handler is given an empty value.
    Blind,
    /// Needs only the length and the expiry of a string, not its bytes.
    NoValue,
    /// The first argument is the hash of a script.
    Hashed,
    /// Executes immediately inside `MULTI`, instead of being queued.
    Unqueued,
    /// Does not wait for the connection's earlier commands to finish.
    NoWait,
    /// Accesses all keys.
    AllKeys,
    /// Ends a `MULTI` transaction, even if the command is refused.
    EndsMulti,
    /// The user must be allowed to read at least one key.
    NeedsRead,
    /// The user must be an administrator, although Redis does not flag the command as `admin`.
    NeedsAdmin,
    /// The user must be allowed to write all keys.
    NeedsFullWrite,
    /// Each key in the arguments is followed by a value.
    KeysWithValues,
    /// Available only in a cluster.
    Cluster,
    /// Argument 3 is a serialized value, which may unpack to as many elements as it has bytes.
    Unpacks,
    /// Changes part of a string or of a document.
    Edits,
    /// Changes the expiry of a string, and replies with that string.
    Renews,
    /// Deletes keys.
    Deletes,
    /// Moves an element between lists, which workers must be able to do on a full disk.
    Moves,
    /// Only the key's primary may answer the command.
    AtPrimary,
    /// Marks `TIME`.
    ShowsTime,
    /// Clears the slot whose position is in argument 2.
    Clears,
    /// The single-key handler accepts a key of any type: it may be given the head record of a
    /// collection instead of a string.
    AnyType,
    /// May use keys that are not among its arguments.
    AnyKeys,
    /// Selects the database.
    Selects,
    /// Makes its transaction fail if any command in the transaction fails.
    AbortsOnError,
    /// Watches keys for the next transaction.
    Watches,
    /// Loads the script in argument 1 into the server's cache.
    LoadsScript,
    /// Clears the server's script cache.
    FlushesScripts,
    /// Works on all databases.
    AllDatabases,
    /// Allowed on a RESP2 connection that has subscriptions.
    ForSubscribers,
    /// Cannot be part of a transaction.
    NoMulti,
    /// The command's reads do not count as uses of its keys (R94).
    NoTouch,
    /// The first argument is the name of a function.
    Function,
    /// Allowed in an application, although the command otherwise requires an administrator or
    /// access to all databases. The command then sees and changes only what belongs to the
    /// application (R122).
    Confined,
    /// A confined command that changes nothing that another connection could notice. It is
    /// therefore allowed with an application's read-only password (R161).
    Inspects,
    /// Marks `APP`, which requires a user who is not restricted by `db=`.
    ManagesApplications,
    /// The arguments may contain the digest of a password, so the slow log omits the command.
    Secret,
}

impl Flag {
    /// Returns the flag's bit in a set of flags.
    pub(crate) const fn bit(self) -> u64 {
        1 << self as u32
    }

    /// Returns the flag's name in Redis; `None` if Redis has no such flag.
    pub(crate) fn word(self) -> Option<&'static str> {
        let word = match self {
            Self::ReadOnly => "readonly",
            Self::Write => "write",
            Self::Admin => "admin",
            Self::NoScript => "noscript",
            Self::NoAuth => "no_auth",
            Self::AllowBusy => "allow_busy",
            Self::Blocking => "blocking",
            Self::DenyOom => "denyoom",
            Self::Fast => "fast",
            Self::Loading => "loading",
            Self::MovableKeys => "movablekeys",
            Self::NoMandatoryKeys => "no_mandatory_keys",
            Self::PubSub => "pubsub",
            Self::SkipMonitor => "skip_monitor",
            Self::SkipSlowlog => "skip_slowlog",
            Self::Stale => "stale",
            _ => return None,
        };
        Some(word)
    }
}

/// A group of commands in Redis's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Bitmap,
    Cluster,
    Connection,
    Generic,
    Geo,
    Hash,
    HyperLogLog,
    Json,
    List,
    PubSub,
    Scripting,
    Search,
    Server,
    Set,
    SortedSet,
    Stream,
    String,
    Transactions,
    /// Commands that only servers send to each other.
    Internal,
}

/// A command's origin in Redis: its group and its first version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) group: Group,
    /// The version of Redis that introduced the command.
    pub(crate) since: &'static str,
}

impl Origin {
    /// The origin of a command that Redis does not have.
    pub(crate) const INTERNAL: Self = Group::Internal.since("");
}

impl Group {
    pub(crate) const fn since(self, version: &'static str) -> Origin {
        Origin { group: self, since: version }
    }

    /// Returns the group's name in `COMMAND DOCS`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bitmap => "bitmap",
            Self::Cluster => "cluster",
            Self::Connection => "connection",
            Self::Generic => "generic",
            Self::Geo => "geo",
            Self::Hash => "hash",
            Self::HyperLogLog => "hyperloglog",
            Self::Json => "json",
            Self::List => "list",
            Self::PubSub => "pubsub",
            Self::Scripting => "scripting",
            Self::Search => "search",
            Self::Server => "server",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::String => "string",
            Self::Transactions => "transactions",
            Self::Internal => "",
        }
    }
}
