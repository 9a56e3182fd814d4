//! One server's end of the feed: its setting, the frames that it sends, and the frames that it
//! receives.
//!
//! In each round the host takes what the server has [collected](crate::Server::take_events), and
//! sends the [frame](Feed::frame_of) to all servers. Nothing is retransmitted: a lost frame is a
//! *gap*, and the subscribers who may have missed events are disconnected.

use std::time::Duration;

use super::frame::{Collected, Frame};
use super::setting::Setting;
use super::sources::{Sources, Verdict};
use crate::types::{Time, Version};

/// How often a server without news sends a frame as a heartbeat.
const HEARTBEAT_EVERY: Duration = Duration::from_millis(250);

/// One server's end of the feed.
#[derive(Debug)]
pub struct Feed {
    setting: Setting,
    /// How many frames with news this server has made. The next two fields are the time and the map
    /// version of its last frame.
    news_count: u64,
    sent_at: Option<Time>,
    sent_version: Version,
    sources: Sources,
}

impl Feed {
    /// The time between two rounds. The events of all writes in one round share a frame.
    pub const ROUND: Duration = Duration::from_millis(10);

    /// Returns the feed of a server that has just started with `setting`.
    #[must_use]
    pub fn new(setting: Setting) -> Self {
        let mut sources = Sources::default();
        if !setting.classes().is_empty() {
            sources.note_late_start();
        }
        Self { setting, news_count: 0, sent_at: None, sent_version: Version(0), sources }
    }

    /// Returns the newest setting that this server knows.
    #[must_use]
    pub fn setting(&self) -> Setting {
        self.setting
    }

    /// Adopts `setting` if it is newer, and returns whether it was adopted. The host must then
    /// store the setting, and pass it to the server. `map_version` is the version of the server's
    /// map.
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

    /// Returns this round's frame, or `None` if no frame is due.
    pub fn frame_of(&mut self, now: Time, collected: Collected) -> Option<Frame> {
        // A primary that has come and gone since the last frame counts as news, because no later
        // frame would name it.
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

    /// Handles a frame from any server. The frame's setting must have been [offered](Self::adopt)
    /// first.
    pub fn hear(&mut self, frame: &Frame) -> Verdict {
        self.sources.hear(frame)
    }

    /// Returns whether a silent server has left a gap. The host calls this in each round.
    pub fn find_silence(&mut self, now: Time) -> bool {
        self.sources.find_silence(now)
    }
}
