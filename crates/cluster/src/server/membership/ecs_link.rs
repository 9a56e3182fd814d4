//! The connection to the ECS, and which requests it has answered (R9).

use std::collections::{BTreeSet, VecDeque};

use super::load_report::Loads;
use super::wait_report::ReportedWaits;
use crate::types::{Incarnation, Number, ServerId, Time, Version};

/// What this server knows about the ECS.
#[derive(Debug, Default)]
pub(super) struct Ecs {
    pub(super) is_connected: bool,
    pub(super) incarnation: Option<Incarnation>,
    /// The incarnation that the ECS has given this server, while its map is not applied yet.
    pub(super) registering: Option<Incarnation>,
    /// The version of the map with which the registration takes effect.
    pub(super) registered_at: Option<Version>,
    /// The number of the last request.
    pub(super) last: Number,
    /// The outcome of all requests up to this one is known.
    pub(super) settled: Number,
    /// Answers whose map has not been applied yet.
    pub(super) answers: VecDeque<(Number, Version)>,
    pub(super) sent_at: Option<Time>,
    /// When this server first sent a message after the last one that arrived on this connection.
    pub(super) deaf_since: Option<Time>,
    pub(super) loads: Loads,
    pub(super) waits: ReportedWaits,
    /// The map for which the keys of a closed database were reported on this connection.
    pub(super) counted_at: Option<Version>,
    /// Whether the last request said that this server is full.
    pub(super) was_full: bool,
    /// How many complete copies a write must be on, as the ECS last said.
    pub(super) min_copies: usize,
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
        self.last.next()
    }

    /// Returns whether an answer is still missing.
    pub(super) fn owes_answer(&self) -> bool {
        self.settled < self.last
    }

    /// Returns whether the outcome of a request is known.
    pub(super) fn is_settled(&self, number: Number) -> bool {
        number <= self.settled
    }
}
