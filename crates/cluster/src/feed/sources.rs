//! Finds the *gaps* in the feeds of all servers: the places where keyspace events may have been
//! lost (R70).
//!
//! A server *owes* frames from the time that any frame names it as a primary. It stops owing them
//! when one of its own frames shows a later map, because all its events as primary came before that
//! frame.
//!
//! | gap | found by |
//! |---|---|
//! | a frame was lost | the count in the next one |
//! | a primary was replaced, and still runs | its own frame |
//! | a primary has died, or is out of reach | its silence while it owes frames |
//! | this server did not know the primaries | the first frame that names them |

use std::collections::BTreeMap;
use std::time::Duration;

use super::frame::{Frame, Source};
use crate::types::{Time, Version};

/// How long a replaced primary may be silent before that counts as a gap. The primary may spend a
/// second waiting for another server's answer.
const REPLACED_SILENCE_MAX: Duration = Duration::from_secs(2);

/// How long a primary that has not been replaced may be silent. Such a primary is probably only
/// slow.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The most silence that is counted for one interval between two rounds. A longer interval means
/// that this server was paused, and was not listening.
const COUNTED_PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long a server that owes no frames may be silent before it is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

/// What to do with a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Disconnect the subscribers that the frame's [gaps](super::Gaps) affect, and deliver its
    /// events to the others.
    Deliver,
    /// Disconnect all subscribers of events.
    Gap,
    /// Ignore the frame: it comes from an abandoned link, and has already counted as a gap.
    Late,
}

/// What was heard from all servers.
#[derive(Debug, Default)]
pub(super) struct Sources {
    all: BTreeMap<Source, Heard>,
    /// The newest version of the map that any server has reported.
    newest_version: Version,
    /// How long this server has waited to learn who the primaries are. `None` unless it may have
    /// missed events.
    blind_for: Option<Duration>,
    checked_at: Time,
}

#[derive(Debug, Default)]
struct Heard {
    news_count: u64,
    /// The server has sent the events of all its terms that ended by this version of the map, or
    /// those events count as lost.
    settled_version: Version,
    /// The newest version of the map in which the server is known to be a primary.
    led_version: Option<Version>,
    silence: Duration,
}

impl Heard {
    /// Returns the last version of the map for which the server owes frames.
    fn owed_version(&self) -> Option<Version> {
        self.led_version.filter(|led| *led >= self.settled_version)
    }
}

impl Sources {
    /// Notes that the cluster may have announced events before this server listened.
    pub(super) fn note_late_start(&mut self) {
        self.blind_for = Some(Duration::ZERO);
    }

    /// Forgets which servers owe frames, because no server sends any while notifications are off.
    pub(super) fn forget_primaries(&mut self) {
        self.blind_for = None;
        for heard in self.all.values_mut() {
            heard.led_version = None;
        }
    }

    pub(super) fn hear(&mut self, frame: &Frame) -> Verdict {
        let collected = &frame.collected;
        let sender = self.all.entry(collected.source).or_default();
        if frame.count_before < sender.news_count {
            return Verdict::Late;
        }
        let has_lost = frame.count_before > sender.news_count && !mutant!("a lost frame unnoticed");
        // Events that come after this server has given up waiting for them are a gap. If they were
        // delivered now, they would come after the events of the sender's successor.
        let is_overtaken =
            collected.map_version < sender.settled_version && !collected.events.is_empty();
        sender.news_count = frame.count_after;
        sender.settled_version = sender.settled_version.max(collected.map_version);
        sender.silence = Duration::ZERO;

        self.newest_version = self.newest_version.max(collected.map_version);
        for (source, version) in &collected.primaries {
            let primary = self.all.entry(*source).or_default();
            if primary.owed_version().is_none() {
                primary.silence = Duration::ZERO;
            }
            primary.led_version = primary.led_version.max(Some(*version));
        }
        let was_blind = !collected.primaries.is_empty() && self.blind_for.take().is_some();
        if has_lost || is_overtaken || was_blind || collected.events.has_gap() {
            Verdict::Gap
        } else {
            Verdict::Deliver
        }
    }

    pub(super) fn find_silence(&mut self, now: Time) -> bool {
        let pause = now.since(self.checked_at).min(COUNTED_PAUSE_MAX);
        self.checked_at = now;
        let mut has_gap = false;
        for heard in self.all.values_mut() {
            heard.silence += pause;
            let Some(owed) = heard.owed_version() else { continue };
            if owed < self.newest_version && heard.silence >= REPLACED_SILENCE_MAX {
                heard.settled_version = owed.next();
                has_gap |= !mutant!("a dead primary's events not missed");
            } else if heard.silence >= SILENCE_MAX {
                heard.silence = Duration::ZERO;
                has_gap = true;
            }
        }
        self.all.retain(|_, heard| heard.silence < FORGOTTEN_AFTER);
        if let Some(blind_for) = &mut self.blind_for {
            *blind_for += pause;
            if *blind_for >= SILENCE_MAX {
                *blind_for = Duration::ZERO;
                has_gap = true;
            }
        }
        has_gap
    }
}
