//! Decides which of a connection's commands may run in a [group](crate::execution_paths::batch),
//! which shares one commit (R68), and which reads run as one snapshot (R151). Normally the commands
//! of a pipeline are sent in *series*, one slot at a time, and each series waits for the previous
//! one. Groups and snapshots keep the order without those waits.
//!
//! A snapshot is given up if it would need locks or a claim of memory, and its reads then run one
//! after the other. Some reads, such as `TTL`, do not count as a use of their key for eviction
//! (R94). Such a read joins a snapshot only next to a real use of that key. Otherwise a tool that
//! inspects all keys would make them all look recently used.
//!
//! A pipeline forms a group only if it has under 64 commands and at most eight series for each sync
//! that it would otherwise wait for. Its connection is then read 256 KiB at a time.

use std::collections::BTreeSet;
use std::ops::Range;

use records::budget::Exit;

use super::event::{Grouping, Settings};
use super::routed::{RouteState, Routed};
use crate::event::{Refusal, Reply};
use crate::map::Map;

/// The syncs that a transaction waits for: its votes, and its commit.
const TRANSACTION_SYNC_COUNT: usize = 2;

/// A pipeline with at least this many commands for each sync is not grouped, because locks and
/// votes would cost more than its syncs do.
const COMMANDS_PER_SYNC_MAX: usize = 64;

/// A pipeline with more than this many series for each sync is not grouped either. Most of its
/// series are reads, and in a group the slot of each read would have to vote.
const SERIES_PER_SYNC_MAX: usize = 8;

/// The round trips of a snapshot: its reads, and their validation.
const SNAPSHOT_TRIP_COUNT: usize = 2;

/// A pipeline that rewrites strings at least this many times needlessly is grouped, because it
/// saves more than the locks cost.
const REWRITE_COUNT_MIN: usize = 3;

/// Commands that may run in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidates {
    /// The commands' positions, as in [`TryId`](super::TryId).
    pub indexes: Range<usize>,
    /// Whether the commands save syncs or bytes as a group, even if no other connection joins them.
    pub is_group: bool,
    /// Whether the commands are reads that run as one snapshot. A snapshot takes no locks, and no
    /// other connection joins it.
    pub is_snapshot: bool,
    /// Whether the commands are the retry of a blocked client (R57).
    pub is_blocked: bool,
    /// The id of the group's commit, if this connection leads it (R24).
    pub request: Option<(u64, u64)>,
}

/// The outcome of [`Candidates`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouped {
    /// The replies to the first candidates, which were executed.
    pub replies: Vec<Reply>,
    /// What happens to the remaining candidates. None of them was executed.
    pub rest: Rest,
}

/// What happens to candidates that no group has executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// The commands run without a group in their next round, because that is quicker.
    Ungrouped,
    /// The commands are candidates for the next group, at once.
    NextGroup,
    /// The commands are no longer candidates for any group.
    NeverGrouped,
    /// The first command needs a batch of its own, for this reason.
    Left(Exit),
    /// The first command was refused, and may succeed later.
    Refused(Refusal),
    /// The first command is not tried again, because its client has gone.
    Abandoned,
}

/// Returns the candidates among the commands from `first` on. The router then fills in `is_blocked`
/// and `request`.
pub(super) fn candidates(
    all: &[Routed],
    first: usize,
    map: &Map,
    settings: Settings,
) -> Option<Candidates> {
    let waiting = all.get(first..)?;
    let count = waiting.iter().take_while(|routed| routed.may_join && routed.is_open()).count();
    let candidates = waiting.get(..count)?;
    // Try three options in turn: a snapshot of reads, a group of this pipeline alone, and a group
    // that the first series shares with other connections. A script that has already had to leave
    // the short-write path skips the first two. It may be long, and would then have to start a
    // third time.
    let has_left = waiting.first()?.has_left;
    let snapshot = if has_left { None } else { snapshot_of(candidates, map, settings) };
    let group = if has_left || snapshot.is_some() { None } else { group_of(candidates, map) };
    let count = snapshot.or(group).or_else(|| shareable_series(waiting, settings))?.len();
    // Form no group while a write's outcome is unknown. Only that write's primary can tell whether
    // it was executed, and only until the connection commits a higher request number there (R24).
    let has_lost =
        waiting.iter().any(|routed| routed.is_lost) && !mutant!("a lost write in a group");
    if has_lost || count > candidates.len() {
        return None;
    }
    Some(Candidates {
        indexes: first..first + count,
        is_group: group.is_some(),
        is_snapshot: snapshot.is_some(),
        is_blocked: false,
        request: None,
    })
}

fn series_of(commands: &[Routed]) -> impl Iterator<Item = &[Routed]> {
    commands.chunk_by(|a, b| a.series == b.series)
}

/// Returns the first commands, if they are reads that need fewer round trips as a snapshot.
fn snapshot_of<'r>(commands: &'r [Routed], map: &Map, settings: Settings) -> Option<&'r [Routed]> {
    if settings.is_standalone {
        return None;
    }
    // A snapshot counts as a use of its keys, so a peek takes part only beside a use of its key.
    let mut used_key = None;
    let may_take_part = |&(index, routed): &(usize, &Routed)| {
        let key = routed.route.key;
        if routed.grouping == Grouping::Peek {
            let is_use = |next: &Routed| next.grouping != Grouping::Peek && next.route.key == key;
            return key.is_some()
                && (key == used_key || commands.get(index + 1).is_some_and(is_use));
        }
        used_key = key;
        !routed.is_write()
    };
    let reads = commands.get(..commands.iter().enumerate().take_while(may_take_part).count())?;
    let trip_count_of = |first: &Routed| {
        let has_copy = map.slot(first.route.slot).is_member(settings.own);
        usize::from(first.is_batch() || !has_copy)
    };
    let trip_count: usize = series_of(reads).filter_map(<[_]>::first).map(trip_count_of).sum();
    if trip_count > SNAPSHOT_TRIP_COUNT { Some(reads) } else { None }
}

/// Returns the first commands, if they save syncs or bytes as a group.
fn group_of<'r>(commands: &'r [Routed], map: &Map) -> Option<&'r [Routed]> {
    // If all writes are relaxed, group only the commands of the first slot. A group over several
    // slots needs votes, and votes wait for syncs.
    let slot = commands.first()?.route.slot;
    let commands = if commands.iter().any(Routed::waits_for_sync) {
        commands
    } else {
        commands.get(..commands.iter().take_while(|routed| routed.route.slot == slot).count())?
    };
    let sync_count: usize = series_of(commands).map(sync_count_of).sum();
    let is_longer =
        sync_count > TRANSACTION_SYNC_COUNT || sync_count > 1 && have_one_slot(commands, map);
    let saves_syncs = is_longer
        && commands.len() < sync_count * COMMANDS_PER_SYNC_MAX
        && series_of(commands).count() <= sync_count * SERIES_PER_SYNC_MAX;
    if saves_syncs || rewrite_count_of(commands) >= REWRITE_COUNT_MIN {
        Some(commands)
    } else {
        None
    }
}

/// Returns whether all keys of the commands lie in one slot. Their group needs no vote, so it waits
/// for one sync.
fn have_one_slot(commands: &[Routed], map: &Map) -> bool {
    let Some(slot) = commands.first().map(|routed| routed.route.slot) else { return true };
    // The route of a batch names only the slot of its first key. So a batch is known to stay in one
    // slot only in a pinned database.
    let is_pinned =
        map.placements().pinned.iter().any(|database| map.pinned_slot(database) == slot);
    commands.iter().all(|routed| routed.route.slot == slot && (is_pinned || !routed.is_batch()))
}

/// Returns how many commands edit a string that an earlier command edits too.
fn rewrite_count_of(commands: &[Routed]) -> usize {
    // Most requests come alone, so avoid building the set for them.
    if commands.len() < 2 {
        return 0;
    }
    let mut keys = BTreeSet::new();
    commands
        .iter()
        .filter(|routed| routed.grouping == Grouping::Edit && !keys.insert(routed.route.key))
        .count()
}

/// Returns how many syncs a series waits for, one after the other.
fn sync_count_of(series: &[Routed]) -> usize {
    let writes = || series.iter().filter(|routed| routed.is_write());
    let transaction_count = writes().filter(|routed| routed.is_batch()).count();
    let has_others = writes().any(|routed| !routed.is_batch());
    transaction_count * TRANSACTION_SYNC_COUNT + usize::from(has_others)
}

/// Returns the first series, if it gains by sharing a commit with other connections.
fn shareable_series(waiting: &[Routed], settings: Settings) -> Option<&[Routed]> {
    let first = waiting.first()?;
    if !gains_by_sharing(first) {
        return None;
    }
    if first.is_batch() {
        return waiting.get(..1);
    }
    // In a cluster, short writes share their commit at the primary (R197).
    if !settings.is_standalone {
        return None;
    }
    let series = series_of(waiting).next()?;
    let has_one_slot = series.iter().all(|routed| routed.route.slot == first.route.slot);
    if has_one_slot { Some(series) } else { None }
}

/// Returns whether a command gains by sharing a commit with other connections. A write of one
/// string does not: it shares its sync anyway, and has no pages to share.
fn gains_by_sharing(routed: &Routed) -> bool {
    routed.is_write() && routed.route.may_run_long
}

/// Gives the candidates their outcomes. Returns whether the first candidate was refused, and may be
/// retried.
pub(super) fn apply(candidates: &mut [Routed], Grouped { replies, rest }: Grouped) -> bool {
    let (executed, left) = candidates.split_at_mut(replies.len());
    for (routed, reply) in executed.iter_mut().zip(replies) {
        routed.state = RouteState::Ended(reply);
    }
    let Some(next) = left.first_mut() else { return false };
    match rest {
        Rest::Ungrouped | Rest::NextGroup => {}
        Rest::Abandoned => next.give_up(),
        Rest::Refused(refusal) if next.is_write() => {
            next.state = RouteState::Open(refusal);
            return executed.is_empty();
        }
        // Retry a refused read outside a group. There it needs no lock, and a replica may answer
        // it.
        Rest::Refused(_) => next.may_join = false,
        Rest::Left(why) => {
            next.route.leave(why);
            let shape = next.route.shape;
            // Keep later calls of the same script out of groups, because they would have to leave
            // too. The exception is a call that left for a blocked client, which later calls may
            // not meet.
            let count = if why == Exit::Held { 1 } else { left.len() };
            for routed in left.iter_mut().take(count).filter(|it| it.route.shape == shape) {
                routed.may_join = false;
            }
        }
        Rest::NeverGrouped => {
            for routed in left {
                routed.may_join = false;
            }
        }
    }
    false
}
