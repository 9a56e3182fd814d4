//! What the user allows a move to do, and the advice that both ways give.

use crate::inventory::gaps::Without;

/// Advice for a move that cannot continue. It follows the way that deletes nothing (R86).
pub(super) const START_OVER: &str = "--follow --start-over deletes all keys in the databases of the move, also those that clients have written, and copies again";

/// Advice for a source that cannot be followed.
pub(super) const BY_FILE: &str = "stop the writers, get a dump.rdb from the Redis or its provider, and run `kvclient import dump.rdb`";

/// Advice for a replica's move that a key or a command has stopped.
pub(super) const BY_EVENTS: &str = "If that cannot be mended in Ringcask, --follow --by-events continues the move with the keys that are copied";

/// The flags of `import --follow` and `--finish`.
#[derive(Clone, Debug)]
pub struct Options {
    /// Delete the keys of an unfinished move, and copy again.
    pub start_over: bool,
    /// A source that has restarted or been replaced has all data.
    pub trust_source: bool,
    /// Only warn of the losses that are foreseen.
    pub accept_risks: bool,
    /// Follow by keyspace events, also where a replica has begun the move.
    pub by_events: bool,
    /// Finish with the keys that Ringcask has.
    pub without_source: bool,
    /// The parts of the source that stay behind.
    pub without: Without,
}
