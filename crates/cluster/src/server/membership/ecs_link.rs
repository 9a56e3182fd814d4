//! Tracks the connection to the ECS, and which requests the ECS has answered. A request is
//! *settled* once this server's map shows its outcome. Until then, the server must assume that each
//! requested change may or may not have been made (R9).

use std::collections::{BTreeSet, VecDeque};

use super::load_report::Loads;
use super::wait_report::ReportedWaits;
use crate::types::{Incarnation, Number, ServerId, Time, Version};

/// What this server knows about the ECS.
#[derive(Debug, Default)]
pub(super) struct Ecs {
    pub(super) is_connected: bool,
    pub(super) incarnation: Option<Incarnation>,
    /// The incarnation that the ECS has given this server. It waits here until the map that came
    /// with it has been applied.
    pub(super) pending_incarnation: Option<Incarnation>,
    /// The version of the map with which the registration takes effect.
    pub(super) registration_version: Option<Version>,
    /// The number of the last request.
    pub(super) last_request: Number,
    /// The outcome of all requests up to this one is known.
    pub(super) settled_upto: Number,
    /// Answers whose map has not been applied yet: the request's number, and the map's version.
    pub(super) answers: VecDeque<(Number, Version)>,
    pub(super) sent_at: Option<Time>,
    /// Since when the ECS has been silent on this connection: the time of the first registration or
    /// request that was sent after the ECS's last message.
    pub(super) deaf_since: Option<Time>,
    pub(super) loads: Loads,
    pub(super) waits: ReportedWaits,
    /// When the counts of clients' writes were last collected for a report.
    pub(super) writes_reported_at: Option<Time>,
    /// The version of the map for which a closed database's key count was reported on this
    /// connection.
    pub(super) key_count_version: Option<Version>,
    /// Whether the last request said that this server is full.
    pub(super) was_full: bool,
    /// The ECS's `--min-copies`, from its latest answer.
    pub(super) min_copies: Option<usize>,
    /// The servers that every peer suspects, as gossip reports.
    pub(super) unanimous_suspects: BTreeSet<ServerId>,
}

impl Ecs {
    pub(super) fn note_closed(&mut self) {
        self.is_connected = false;
        self.deaf_since = None;
    }

    /// Records that a message is sent.
    pub(super) fn note_sent(&mut self, now: Time) {
        self.sent_at = Some(now);
        self.deaf_since.get_or_insert(now);
    }

    /// Returns whether changes can be requested now.
    pub(super) fn is_ready(&self) -> bool {
        self.is_connected && self.incarnation.is_some()
    }

    pub(super) fn next_number(&self) -> Number {
        self.last_request.next()
    }

    /// Returns whether the last request is not settled yet.
    pub(super) fn awaits_answer(&self) -> bool {
        self.settled_upto < self.last_request
    }

    /// Returns whether the outcome of a request is known.
    pub(super) fn is_settled(&self, number: Number) -> bool {
        number <= self.settled_upto
    }
}
