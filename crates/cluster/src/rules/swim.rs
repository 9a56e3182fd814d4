//! Gossip: how servers find out which members are alive.
//!
//! Most rules are those of SWIM (Das, Gupta and Motivala, 2002) and of Lifeguard (Dadgar, Phillips and Currey, 2018).

use std::time::Duration;

/// Returns whether a server refutes a rumour about itself. In SWIM, a suspect that is alive
/// announces that it is. `is_mine` means that the rumour is about the server's current incarnation,
/// and has not been refuted yet.
pub(crate) fn must_refute(is_mine: bool) -> bool {
    is_mine && !mutant!("no refutation")
}

/// Returns whether a message to a suspect begins with the rumour about that suspect. In Lifeguard,
/// the suspect is told first, so that it can refute the rumour.
pub(crate) fn tells_suspect(is_suspect: bool) -> bool {
    is_suspect && !mutant!("a suspect not told so")
}

/// Returns whether the rumour that a member is alive ends a suspicion. In SWIM only the member's
/// own refutation ends it, which carries a later `Life`.
pub(crate) fn ends_suspicion(is_later_life: bool) -> bool {
    is_later_life || mutant!("alive of the same life ends a suspicion")
}

/// Returns how long a suspicion lasts. In SWIM, a suspect that stays silent for this long is dead.
pub(crate) fn suspicion_len(len: Duration) -> Duration {
    if mutant!("a suspicion without an end") { Duration::MAX } else { len }
}

/// Returns how many other servers confirm a suspicion. In Lifeguard, a suspicion with fewer
/// confirmations lasts longer. `expected` is the number of confirmations that makes it shortest.
pub(crate) fn confirmation_count(confirmed: usize, expected: usize) -> usize {
    if mutant!("a suspicion as short as if all shared it") { expected } else { confirmed }
}

/// Returns whether a suspect may be declared dead. The suspect must first have been pinged one last
/// time.
pub(crate) fn had_last_ping(was_asked: bool) -> bool {
    was_asked || mutant!("no last word")
}

/// Returns the health score that lengthens a server's timeouts. In Lifeguard, a server that has
/// signs of being slow itself waits longer for others.
pub(crate) fn counted_health(health: u32) -> u32 {
    if mutant!("own health ignored") { 0 } else { health }
}

/// Returns whether a server's step came on time. A late step means that the server was paused. The
/// server then postpones its deadlines, because the answers that it missed are waiting to be read.
pub(crate) fn is_on_time(late: Duration, late_max: Duration) -> bool {
    late <= late_max || mutant!("own lateness held against others")
}

/// Returns whether a rumour is sent again. It is, until it has been sent `count_max` times.
pub(crate) fn is_sent_again(count: u32, count_max: u32) -> bool {
    count < count_max || mutant!("rumours told for ever")
}

/// Returns whether a report is newer than the last known report. Each report has a higher `beat`
/// than the one before.
pub(crate) fn is_newer_report(beat: u64, known: u64) -> bool {
    beat > known || mutant!("an older report taken for a newer")
}

/// Returns whether a member is forgotten. That happens when the map no longer lists it.
pub(crate) fn is_forgotten(has_gone: bool) -> bool {
    has_gone && !mutant!("gone for good and remembered")
}

/// Returns how long to wait for a newer map from one peer, before another is asked.
pub(crate) fn pull_timeout(timeout: Duration) -> Duration {
    if mutant!("a pull that fails not tried elsewhere") { Duration::MAX } else { timeout }
}

/// Returns whether a new map is announced to others at once. Every map is, except this server's
/// first.
pub(crate) fn announces_map(had_map: bool) -> bool {
    had_map && !mutant!("a newer map kept to oneself")
}
