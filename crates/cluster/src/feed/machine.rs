//! One server's end of the feed: its setting, the frames that it sends, and those that it hears.
//!
//! In each round the host takes what the server has [collected](crate::Server::take_events), and
//! sends the [frame](Feed::frame_of) to all servers. Nothing is sent twice: a lost frame is a gap.

use std::time::Duration;

use super::frame::{Collected, Frame};
use super::setting::Setting;
use super::sources::{Sources, Verdict};
use crate::types::{Time, Version};

/// How often a server without news shows that it lives.
const HEARTBEAT_EVERY: Duration = Duration::from_millis(250);

/// One server's end of the feed.
#[derive(Debug)]
pub struct Feed {
    setting: Setting,
    /// How many frames with news it has made, and the time and the map of its last frame.
    news_count: u64,
    sent_at: Option<Time>,
    sent_version: Version,
    sources: Sources,
}

impl Feed {
    /// The time between two rounds. The events of all writes in it share a frame.
    pub const ROUND: Duration = Duration::from_millis(10);

    /// Returns that of a server which has just started with this setting.
    #[must_use]
    pub fn new(setting: Setting) -> Self {
        let mut sources = Sources::default();
        if !setting.classes().is_empty() {
            sources.note_late_start();
        }
        Self { setting, news_count: 0, sent_at: None, sent_version: Version(0), sources }
    }

    /// Returns the newest setting that it knows.
    #[must_use]
    pub fn setting(&self) -> Setting {
        self.setting
    }

    /// Takes a setting if it is newer, and returns whether it is. The host must then store it, and
    /// give it to the server, which has the map of this version.
    pub fn adopt(&mut self, setting: Setting, map_version: Version) -> bool {
        if setting <= self.setting {
            return false;
        }
        if self.setting.classes().is_empty() {
            self.sources.forget_primaries();
            if map_version != setting.map_version {
                self.sources.note_late_start();
            }
        }
        self.setting = setting;
        true
    }

    /// Returns the frame of a round, unless none is due.
    pub fn frame_of(&mut self, now: Time, collected: Collected) -> Option<Frame> {
        // A primary that has come and gone since the last frame is named in no later one.
        let has_news = !collected.events.is_empty()
            || collected.primaries.iter().any(|(_, version)| *version < collected.map_version);
        let is_due = self.sent_at.is_none_or(|at| now.since(at) >= HEARTBEAT_EVERY);
        if !has_news && !is_due && collected.map_version == self.sent_version {
            return None;
        }
        let count_before = self.news_count;
        self.news_count += u64::from(has_news);
        self.sent_at = Some(now);
        self.sent_version = collected.map_version;
        Some(Frame { setting: self.setting, count_before, count_after: self.news_count, collected })
    }

    /// Takes a frame of any server, after its setting was [offered](Self::adopt).
    pub fn hear(&mut self, frame: &Frame) -> Verdict {
        self.sources.hear(frame)
    }

    /// Returns whether a silent server has left a gap. The host asks in each round.
    pub fn find_silence(&mut self, now: Time) -> bool {
        self.sources.find_silence(now)
    }
}
