//! Progress: when a server that still sends heartbeats counts as stalled, and when it is only slow
//! (R16, R28).

use std::time::Duration;

use crate::config::Config;
use crate::message::SyncTimes;

/// A peer's sync may take this many times as long as this server's slowest sync.
const OWN_SYNC_COUNT: u32 = 4;

/// How many syncs an answer may have to wait for: the running sync, the answer's own, and the syncs
/// of a new data file and of a new map.
const ANSWER_SYNC_COUNT: u32 = 8;

/// How many syncs a join or a hand-over may have to wait for.
const MOVE_SYNC_COUNT: u32 = 3;

/// Returns whether a heartbeat counts as a sign of life. Lease renewals alone are not enough,
/// because they need a step of the state machine at both ends (R16).
pub(crate) fn are_heartbeats_heard() -> bool {
    !mutant!("heartbeats not counted as signs of life")
}

/// Returns how long one sync of a peer may take. The limit is higher if this server's disk is slow
/// too, because the two may share their storage (R28).
pub(crate) fn sync_max(config: &Config, own: SyncTimes) -> Duration {
    if mutant!("a slow sync taken for a stall") {
        return Duration::from_millis(300);
    }
    let shared = own.longest().saturating_mul(OWN_SYNC_COUNT);
    if mutant!("the accuser's own disk ignored") { config.stall } else { config.stall.max(shared) }
}

/// Returns how long a server may make no progress before it counts as stalled. `its` holds that
/// server's sync times (R28).
pub(crate) fn answer_max(sync_max: Duration, its: SyncTimes) -> Duration {
    sync_max.saturating_add(its.longest().saturating_mul(ANSWER_SYNC_COUNT))
}

/// Returns whether a peer's disk hangs: one sync has lasted beyond the limit (R16).
pub(crate) fn is_disk_hung(is_sync_overdue: bool) -> bool {
    is_sync_overdue && !mutant!("a hung disk not accused")
}

/// Returns whether a peer's state machine is stuck: it has sent no lease renewal within the limit (R16).
pub(crate) fn is_stuck(is_renewal_overdue: bool) -> bool {
    is_renewal_overdue && !mutant!("a stuck server not accused")
}

/// Returns whether a secondary's data connection is dead: it owes answers and gives none (R16).
pub(crate) fn is_unanswered(is_answer_overdue: bool) -> bool {
    is_answer_overdue && !mutant!("a dead data connection not accused")
}

/// Returns whether a peer that cannot answer yet has made progress. It has if more of a large value
/// has arrived, or if its state machine waits for syncs and those keep completing (R16).
pub(crate) fn has_advanced(has_count_changed: bool) -> bool {
    has_count_changed && !mutant!("a value on its way taken for a stall")
}

/// Returns whether a learner is barred from becoming a member for now. A server that has stalled
/// recently is barred, unless the slot lacks the copies that writes need (R28).
pub(crate) fn is_barred(is_quarantined: bool, lacks_copies: bool) -> bool {
    is_quarantined && !lacks_copies && !mutant!("a stalled server promoted at once")
}

/// Returns how long a join or a hand-over may hold up writes: longer on slow disks (R28).
pub(crate) fn move_max(usual: Duration, slowest_sync: Duration) -> Duration {
    if mutant!("no time for slow disks to join") {
        return usual;
    }
    usual.saturating_add(slowest_sync.saturating_mul(MOVE_SYNC_COUNT))
}
