//! Sends this server's keyspace events to all servers, and receives theirs, because a subscriber
//! may be connected to any server. A *frame* carries the events of one round, and the sender's
//! notification setting. These questions are broadcast:
//!
//! | words | the answer |
//! |---|---|
//! | `feed <frame>` | the receiver's id and setting |
//! | `setting <setting>` | the same |

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use cluster::ServerId;
use cluster::feed::{Feed, Frame, Setting, Verdict};
use cluster::txn::Wire as _;
use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use records::questions::NodeQuestion;

use crate::clock;
use crate::node::Node;

/// Pause between two checks of the setting while notifications are off.
const IDLE_PAUSE: Duration = Duration::from_millis(100);

impl Node {
    /// The loop of the thread `feed`.
    pub(crate) fn run_feed(self: &Arc<Self>, stopped: &Receiver<()>) {
        let pause = || if self.event_classes().is_empty() { IDLE_PAUSE } else { Feed::ROUND };
        while stopped.recv_timeout(pause()) == Err(RecvTimeoutError::Timeout) {
            self.send_events();
        }
    }

    /// Sends the events that were collected since the last round, if notifications are on.
    pub(crate) fn send_events(self: &Arc<Self>) {
        if self.event_classes().is_empty() {
            return;
        }
        let _round = self.notifications.round.lock().unwrap_or_else(PoisonError::into_inner);
        // A standalone server sends events only after their writes are synced (R70).
        let (mut collected, position) = self.with_core(|core| core.take_events());
        if !collected.events.is_empty() && !self.await_sync_or_end(position) {
            collected.events.lose();
        }
        // Build the frame. If a server has fallen silent, subscribers may miss its events, so
        // disconnect them.
        let mut feed = self.notifications.feed();
        let frame = feed.frame_of(clock::now(), collected);
        if feed.find_silence(clock::now())
            && let Some(subscribers) = self.notifications.subscribers.get()
        {
            subscribers.disconnect(feed.setting().letters);
        }
        drop(feed);
        // Deliver the frame here, and then to the other servers.
        let Some(frame) = frame else { return };
        self.receive_frame(&frame);
        if !self.is_standalone() {
            self.broadcast_feed(NodeQuestion::Frame, &frame.to_bytes());
            self.with_core(|core| core.note_events_sent());
        }
    }

    /// Waits for a standalone server's sync, and returns whether that has succeeded. A full disk
    /// may delay the sync without limit, so this returns `false` when the server stops.
    fn await_sync_or_end(&self, position: u64) -> bool {
        let (sender, synced) = bounded(1);
        self.when_synced(Some(position), move |is_synced| _ = sender.send(is_synced));
        loop {
            match synced.recv_timeout(IDLE_PAUSE) {
                Err(RecvTimeoutError::Timeout) if !self.is_ending() => {}
                outcome => return outcome == Ok(true),
            }
        }
    }

    /// Broadcasts a question, and returns the settings of the servers that answer. A newer setting
    /// among them is adopted.
    pub(super) fn broadcast_feed(
        self: &Arc<Self>,
        question: NodeQuestion,
        bytes: &[u8],
    ) -> Vec<(ServerId, Setting)> {
        // Frames are numbered, so their receivers detect a loss themselves. A lost frame therefore
        // need not be reported as a gap in the messages of other subscribers (R56).
        let mut answers = Vec::new();
        for answer in self.ask_others(&[question.word(), bytes]) {
            if let Some((id, setting)) = <(ServerId, Setting)>::from_bytes(&answer) {
                self.adopt_setting(setting);
                answers.push((id, setting));
            }
        }
        answers
    }

    /// Handles another server's frame. Returns the answer, or `None` if the frame is malformed.
    pub fn hear_frame(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.receive_frame(&Frame::from_bytes(bytes)?);
        Some((self.id, self.notification_setting()).to_bytes())
    }

    /// Handles another server's setting. Returns the answer, or `None` if the setting is malformed.
    pub fn hear_setting(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        self.adopt_setting(Setting::from_bytes(bytes)?);
        Some((self.id, self.notification_setting()).to_bytes())
    }

    fn receive_frame(&self, frame: &Frame) {
        self.adopt_setting(frame.setting);
        // The lock keeps the order of frames that arrive on an old and a new link.
        let mut feed = self.notifications.feed();
        let verdict = feed.hear(frame);
        let Some(subscribers) = self.notifications.subscribers.get() else { return };
        match verdict {
            Verdict::Deliver => subscribers.deliver(&frame.collected.events, frame.setting.letters),
            Verdict::Gap => subscribers.disconnect(feed.setting().letters),
            Verdict::Late => {}
        }
    }
}
