//! The flags and the group in a command's row.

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
    /// It runs a script, whose keys are counted in argument 2.
    Script,
    /// It has subcommands, and can be used without one.
    HasSubs,
    /// Its name has a subcommand.
    Sub,
    /// It needs to know only whether its keys have values. A function for one key is shown an empty one.
    Blind,
    /// It needs no more of a string than its length and its expiry.
    NoValue,
    /// Its first argument is the hash of a script.
    Hashed,
    /// It is executed at once in a transaction.
    Unqueued,
    /// It does not wait until the connection's earlier commands have ended.
    NoWait,
    /// It looks at all keys.
    AllKeys,
    /// It ends a transaction, also if it is refused.
    EndsMulti,
    /// The user must be allowed to read some key.
    NeedsRead,
    /// The user must be an administrator, although Redis does not say so.
    NeedsAdmin,
    /// The user must be allowed to write all keys.
    NeedsFullWrite,
    /// Each of the keys that its arguments announce is followed by a value.
    KeysWithValues,
    /// Only a cluster has it.
    Cluster,
    /// Argument 3 is a payload, each byte of which may be an element.
    Unpacks,
    /// It changes a part of a string or of a document.
    Edits,
    /// It changes the expiry of a string, and replies with that string.
    Renews,
    /// It deletes keys.
    Deletes,
    /// It moves an element between lists, which workers must be able to do on a full disk.
    Moves,
    /// Only the primary of its key may answer it.
    AtPrimary,
    /// It is `TIME`.
    ShowsTime,
    /// It clears the slot at the position in argument 2.
    Clears,
    /// Its function for one key also takes the head of a collection.
    AnyType,
    /// It may use keys that are not among its arguments.
    AnyKeys,
    /// It chooses the database.
    Selects,
    /// It makes its transaction fail if any command does.
    AbortsOnError,
    /// It guards the next transaction.
    Watches,
    /// It gives the server the script in argument 1.
    LoadsScript,
    /// It makes the server forget all scripts.
    FlushesScripts,
    /// It works on all databases.
    AllDatabases,
    /// A connection that has subscriptions in RESP2 may give it.
    ForSubscribers,
    /// It cannot be part of a transaction.
    NoMulti,
    /// Its reads do not count as uses of its keys (R94).
    NoTouch,
    /// Its first argument is the name of a function.
    Function,
    /// An application may give it, although it needs an administrator or all databases. It then
    /// sees and changes only what is its own (R122).
    Confined,
    /// It is confined, and changes nothing that another connection could notice. So an application's
    /// password that only reads may give it (R161).
    Inspects,
    /// It is `APP`: it needs a user whom no `db=` limits.
    ManagesApplications,
    /// Its arguments may have the digest of a password, so the slow log leaves it out.
    Secret,
}

impl Flag {
    /// Returns its bit in a set of flags.
    pub(crate) const fn bit(self) -> u64 {
        1 << self as u32
    }

    /// Returns its name in Redis, if Redis has it.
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

/// Where a command stands in Redis.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    pub(crate) group: Group,
    /// The version of Redis that first had it.
    pub(crate) since: &'static str,
}

impl Origin {
    /// That of a command which Redis does not have.
    pub(crate) const INTERNAL: Self = Group::Internal.since("");
}

impl Group {
    pub(crate) const fn since(self, version: &'static str) -> Origin {
        Origin { group: self, since: version }
    }

    /// Returns its name in `COMMAND DOCS`.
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
