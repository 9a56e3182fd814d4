//! Decides which of a connection's commands may run in a [group](crate::execution_paths::batch)
//! (R68), and which reads are one snapshot (R151). Both keep the order of commands in different
//! slots without a wait for each.
//!
//! A snapshot that would need locks or a claim of memory is given up, and its reads go one after
//! the other. A read that is no use of its key (R94), such as `TTL`, takes part only behind a use
//! of that key. Otherwise a tool that inspects all keys would make them all hot.
//!
//! A pipeline joins a group only if it has under 64 commands and at most eight series for each sync
//! that it would wait for. Its connection is then read 256 KiB at a time.

use std::collections::BTreeSet;
use std::ops::Range;

use records::budget::Exit;

use super::event::{Grouping, Settings};
use super::routed::{RouteState, Routed};
use crate::event::{Refusal, Reply};
use crate::map::Map;

/// The syncs that a transaction waits for: its votes, and its commit.
const TRANSACTION_SYNC_COUNT: usize = 2;

/// Series with so many commands for each sync stay as they are. Locks and votes would cost more
/// than their syncs do.
const COMMANDS_PER_SYNC_MAX: usize = 64;

/// Series of which fewer than one in so many wait for a sync stay as they are too. The others are
/// reads, and in a group the slot of each would vote.
const SERIES_PER_SYNC_MAX: usize = 8;

/// The round trips of a snapshot: its reads, and their validation.
const SNAPSHOT_TRIP_COUNT: usize = 2;

/// With so many needless copies of strings, a pipeline saves more in a group than its locks cost.
const REWRITE_COUNT_MIN: usize = 3;

/// Commands that may run in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidates {
    /// Their positions, as in [`TryId`](super::TryId).
    pub indexes: Range<usize>,
    /// Whether they save syncs or bytes as a group, even if nobody joins them.
    pub is_group: bool,
    /// Whether they are reads that run as one snapshot. That takes no locks, and nobody joins it.
    pub is_snapshot: bool,
    /// Whether they are the try of a blocked client (R57).
    pub is_blocked: bool,
    /// The id of the group's commit, if this connection leads it (R24).
    pub request: Option<(u64, u64)>,
}

/// What has become of [`Candidates`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouped {
    /// The replies to its first commands.
    pub replies: Vec<Reply>,
    /// What happens to the others. Nothing of them was done.
    pub rest: Rest,
}

/// What happens to candidates that no group has executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// Their next round is quicker without a group.
    Ungrouped,
    /// They are candidates for the next group, at once.
    NextGroup,
    /// They are no candidates any more.
    NeverGrouped,
    /// The first needs a batch of its own, for this reason.
    Left(Exit),
    /// The first was refused, and may succeed later.
    Refused(Refusal),
    /// The first is not tried again, because its client has gone.
    Abandoned,
}

/// Returns the candidates among the commands from `first` on. The router adds what it knows of
/// their client.
pub(super) fn candidates(
    all: &[Routed],
    first: usize,
    map: &Map,
    settings: Settings,
) -> Option<Candidates> {
    let waiting = all.get(first..)?;
    let count = waiting.iter().take_while(|routed| routed.may_join && routed.is_open()).count();
    let candidates = waiting.get(..count)?;
    // Reads may be worth a snapshot, and a pipeline a group by itself. Otherwise its first series
    // may share a group with other connections. A script that has left a short write may be long,
    // and would then start a third time.
    let has_left = waiting.first()?.has_left;
    let snapshot = if has_left { None } else { snapshot_of(candidates, map, settings) };
    let group = if has_left || snapshot.is_some() { None } else { group_of(candidates, map) };
    let count = snapshot.or(group).or_else(|| shareable_series(waiting, settings))?.len();
    // Only its own primary can tell whether a lost write was done, and only until the connection
    // commits a higher number there (R24).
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
    // Votes wait for syncs, so the writes of a relaxed database share a commit only within a slot.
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
    // The route of a batch has only the slot of its first key.
    let is_pinned =
        map.placements().pinned.iter().any(|database| map.pinned_slot(database) == slot);
    commands.iter().all(|routed| routed.route.slot == slot && (is_pinned || !routed.is_batch()))
}

/// Returns how many commands edit a string that an earlier one edits too.
fn rewrite_count_of(commands: &[Routed]) -> usize {
    // Most requests come alone, and need not pay for the set.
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

/// Writes of one string share their syncs anyway, and have no pages to share.
fn gains_by_sharing(routed: &Routed) -> bool {
    routed.is_write() && routed.route.may_run_long
}

/// Gives the candidates their outcomes. Returns whether the first was refused for now.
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
        // Alone, a read needs no lock, and a replica may answer it.
        Rest::Refused(_) => next.may_join = false,
        Rest::Left(why) => {
            next.route.leave(why);
            let shape = next.route.shape;
            // Later calls of the same script would leave too, unless they meet no blocked client.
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
