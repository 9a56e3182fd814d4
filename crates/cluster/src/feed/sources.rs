//! Finds the gaps in the feeds of all servers (R70).
//!
//! A server *owes* frames from when any frame names it as a primary, until one of its own shows a
//! later map. All its events came before that one.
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

/// How long a former primary may be silent. It may wait a second for another server's answer.
const REPLACED_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The same for one that has not been replaced, and so probably is only slow.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A longer time between two rounds counts as this much, because this server was not listening.
const COUNTED_PAUSE_MAX: Duration = Duration::from_millis(100);

/// When a silent server that owes nothing is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

/// What to do with a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Disconnect the subscribers that its [gaps](super::Gaps) concern, and give its events to the
    /// others.
    Deliver,
    /// Disconnect all subscribers of events.
    Gap,
    /// Nothing: it comes from a link that was given up, and has already counted as a gap.
    Late,
}

/// What was heard from all servers.
#[derive(Debug, Default)]
pub(super) struct Sources {
    all: BTreeMap<Source, Heard>,
    /// The newest map that any of them has had.
    newest_version: Version,
    /// How long this server has waited to learn the primaries, if events may have passed it by.
    blind_for: Option<Duration>,
    checked_at: Time,
}

#[derive(Debug, Default)]
struct Heard {
    news_count: u64,
    /// It has sent the events of all its terms that ended by this map, or they count as lost.
    settled_version: Version,
    /// The newest map in which it is known as a primary.
    led_version: Option<Version>,
    silence: Duration,
}

impl Heard {
    /// Returns the last map for which it owes frames.
    fn owed_version(&self) -> Option<Version> {
        self.led_version.filter(|led| *led >= self.settled_version)
    }
}

impl Sources {
    /// Notes that the cluster may have announced events before this server listened.
    pub(super) fn note_late_start(&mut self) {
        self.blind_for = Some(Duration::ZERO);
    }

    /// Forgets who owes frames. Nobody sends any while notifications are off.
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
        // Its events were given up. They would come behind those of its successor.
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
