//! What each format level allows (R48). Other code asks for a feature, and never compares levels.

use super::level::Level;

/// Something that servers may use only when all of them know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Transactions over several slots, recorded replies, and clearing a slot.
    Transactions,
    /// Databases, collections and pub/sub.
    Collections,
    /// Placement by zones.
    Zones,
    /// The mark of a server that is stopping.
    StopMarks,
    /// Steps return a value that has expired since the time of the run (R40).
    ReadsAtRunTime,
    /// Transactions with any number of keys, prolonged locks, and staged or detached pages.
    LargeRequests,
    /// Several requests share one transaction (R66).
    GroupCommit,
    /// Pops may use the reserve of a full disk (R65).
    FullDiskDrains,
    /// Keyspace notifications.
    Notifications,
    /// The commands of Redis 7.4, expiring fields among them.
    Redis74Commands,
    /// Servers ask each other about clients, subscribers, key counts and Sentinel's master.
    PeerQuestions,
    /// Repairs of single records, and comparisons of copies.
    Repairs,
    /// `WATCH` notes deadlines (R45).
    WatchedDeadlines,
    /// `DBSIZE` adds up slots, not servers (R77).
    CountsBySlot,
    /// A primary sends a script back that lists keys or counts subscribers (R88).
    ScriptsThatAsk,
    /// Votes, commits and grants carry the time that scripts have shown (R89).
    RisingTime,
    /// Primaries know what blocked clients wait for (R90).
    KnownWaits,
    /// A large string that is edited lies in pages (R91).
    PagedStrings,
    /// The head of a long list has its outermost elements (R97).
    ListBuffers,
    /// A step may ask for the outlines of long strings, in place of their values.
    Outlines,
    /// Short values travel unescaped. An older server would report each as progress on a large one (R16).
    ShortUnescapedValues,
    /// Primaries tell which of their slots have no keys (R98).
    EmptySlots,
    /// Geo commands, and those that both Redis 8 and Valkey 9 have added.
    NewerCommands,
    /// Numbers have their shortest form, and scripts may give blocking commands, as in Redis 7.4.
    Redis74Replies,
    /// One record clears a slot in any database (R50).
    DatabaseClearings,
    /// Limits of data, and eviction (R93).
    Eviction,
    /// The host names of servers.
    Names,
    /// The map marks copies that are absent, ahead or different (R100 to R103).
    CopyMarks,
    /// Messages and subscriptions have a database, which may have channels of its own.
    OwnChannels,
    /// All keys of a database may lie in one slot (R105).
    PinnedDatabases,
    /// A forwarded script brings its user's rights, and may use any keys of its slot (R107).
    ForwardedRights,
    /// Scans go by scan hashes, a large copy reports its progress, and a vote may have parts (R108
    /// to R110).
    LargeSlots,
    /// The commands that delete or set on a condition, such as `DELEX` and `XACKDEL`.
    Conditions,
    /// An update announces more classes of events than are on, and its primary chooses (R70).
    WideAnnouncements,
    /// A reply tells how many commands its transaction or script has executed.
    CommandCounts,
    /// A finished copy proves that by its commit point, and a copy that loses against another history
    /// is set aside (R101, R103).
    Verdicts,
    /// Servers tell the ECS which of their copies wait (R100, R101).
    WaitReports,
    /// Applications, and the databases above 15 (R116, R120).
    Applications,
    /// Moments, and the requests of a recorder (R128 to R133).
    History,
    /// Writes to a database may be answered before their syncs (R137 to R146).
    RelaxedDatabases,
    /// Clients get cursors below 10^14, which older servers would misread (R152).
    ShortCursors,
    /// Servers tell each other which masters they name to Sentinel clients (R125).
    SharedMasters,
    /// Primaries tell how many copies their slots have, for `WAIT` (R145).
    CopyCounts,
    /// Replicas and the folders of a backup can be read at a moment, and servers check such folders
    /// (R154).
    CopiesAtMoments,
    /// The map says whether a write needs two copies (R150).
    TwoCopies,
    /// The ECS lets a server leave at its own request only if enough others remain (R149).
    GuardedLeaves,
}

impl Feature {
    /// Returns what a cluster needs to change the form of a database.
    #[must_use]
    pub fn of_pinning(database: u8) -> Self {
        if database < names::DATABASE_COUNT { Self::PinnedDatabases } else { Self::Applications }
    }
}

impl Level {
    /// Returns whether a cluster of this level may use a feature.
    #[must_use]
    #[inline]
    pub fn allows(self, feature: Feature) -> bool {
        self >= Self::needed_for(feature)
    }

    /// Returns the lowest level that allows a feature.
    #[must_use]
    #[inline]
    pub fn needed_for(feature: Feature) -> Self {
        match feature {
            Feature::Transactions => Self::TRANSACTIONS,
            Feature::Collections => Self::COLLECTIONS,
            Feature::Zones | Feature::StopMarks | Feature::ReadsAtRunTime => Self::ZONES,
            Feature::LargeRequests | Feature::GroupCommit | Feature::FullDiskDrains => {
                Self::BACKLOGS
            }
            Feature::Notifications | Feature::Redis74Commands | Feature::PeerQuestions => {
                Self::EVENTS
            }
            Feature::Repairs
            | Feature::WatchedDeadlines
            | Feature::CountsBySlot
            | Feature::ScriptsThatAsk
            | Feature::RisingTime
            | Feature::KnownWaits
            | Feature::PagedStrings
            | Feature::ListBuffers
            | Feature::Outlines
            | Feature::ShortUnescapedValues
            | Feature::EmptySlots
            | Feature::NewerCommands
            | Feature::Redis74Replies
            | Feature::DatabaseClearings
            | Feature::Eviction
            | Feature::Names => Self::REPAIRS,
            Feature::CopyMarks
            | Feature::OwnChannels
            | Feature::PinnedDatabases
            | Feature::ForwardedRights
            | Feature::LargeSlots
            | Feature::Conditions => Self::COPY_MARKS,
            Feature::CommandCounts
            | Feature::Verdicts
            | Feature::WaitReports
            | Feature::WideAnnouncements
            | Feature::Applications
            | Feature::History
            | Feature::RelaxedDatabases => Self::VERDICTS,
            Feature::ShortCursors
            | Feature::SharedMasters
            | Feature::CopyCounts
            | Feature::CopiesAtMoments
            | Feature::TwoCopies
            | Feature::GuardedLeaves => Self::SAFE_DEFAULTS,
        }
    }
}
