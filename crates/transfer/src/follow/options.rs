//! The user's options for a migration, and the advice texts that both migration methods share.

use crate::inventory::gaps::Without;

/// Advice for a migration that cannot continue. Messages print this advice after the remedy that
/// deletes nothing (R86).
pub(super) const START_OVER: &str = "--follow --start-over deletes all keys in the databases of the migration, also those that clients have written, and copies again";

/// Advice for a source that cannot be followed.
pub(super) const BY_FILE: &str = "stop the writers, get a dump.rdb from the Redis or its provider, and run `kvclient import dump.rdb`";

/// Advice for a migration by replication that has stopped at a key or a command.
pub(super) const BY_EVENTS: &str = "If that cannot be mended in Ringcask, --follow --by-events continues the migration with the keys that are copied";

/// The flags of `import --follow` and `--finish`.
#[derive(Clone, Debug)]
pub struct Options {
    /// Delete the keys of an unfinished migration, and copy again.
    pub start_over: bool,
    /// Assume that a restarted or replaced source still holds all data.
    pub trust_source: bool,
    /// Only warn of foreseeable data loss, instead of refusing.
    pub accept_risks: bool,
    /// Follow by keyspace events, even if the migration began by replication.
    pub by_events: bool,
    /// Finish with the keys that Ringcask already holds.
    pub without_source: bool,
    /// The parts of the source that the migration leaves out.
    pub without: Without,
}
