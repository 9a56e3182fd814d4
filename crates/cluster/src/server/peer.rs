//! The two connections between this server and one peer (R12).
//!
//! Each server opens one of them, and uses it as the primary of its slots. Messages are counted. On the connection that this server
//! opened, a *mark* at a position records what the peer's acknowledgement of that position proves. On the connection that the peer
//! opened, a message with an epoch that this server does not know yet waits for the map, and so do all messages after it.

use std::collections::VecDeque;

use crate::capabilities::{Capabilities, LEGACY_GROUPS};
use crate::config::Config;
use crate::message::Message;
use crate::server::liveness::lease::Lease;
use crate::server::liveness::peer_health::Health;
use crate::server::replication::window::{Credit, Window};
use crate::storage_types::Position;
use crate::types::{Incarnation, Lsn, Number, Session, SlotId, Time, Version};

/// How many messages of one session may wait for a newer map. If there are more, the session is closed and begins again.
pub(crate) const BLOCKED_COUNT_MAX: usize = 65_536;
/// How many bytes these messages may have: about four values of the greatest length.
pub(crate) const BLOCKED_LEN_MAX: usize = 64 << 20;

/// The capacity that the list of marks keeps when it is empty.
const KEPT_MARK_COUNT_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(crate) outward: Option<Outward>,
    pub(crate) inward: Option<Inward>,
    pub(crate) lease: Lease,
    pub(crate) health: Health,
    /// The life of the peer that `health` describes.
    pub(crate) life: Option<u64>,
    /// No new connection is opened before this time.
    pub(crate) connect_at: Time,
    pub(crate) beacon_at: Option<Time>,
    /// Whether the next beacon is sent early, because the map has changed.
    pub(crate) is_beacon_urgent: bool,
    /// The newest map version that it is known to have.
    pub(crate) version: Version,
    /// When it was last asked for a newer map.
    pub(crate) pulled_at: Option<Time>,
    /// The request for its removal, while the outcome is not known. Until then it is granted no leases (R15).
    pub(crate) accused: Option<Number>,
    /// Whether it has left records unacknowledged for too long. Then it is granted no read lease (R16, R21).
    pub(crate) is_suspect: bool,
    /// Whether its disk is full.
    pub(crate) is_full: bool,
}

/// The session that this server opened.
#[derive(Debug, Default)]
pub(crate) struct Outward {
    pub(crate) session: Session,
    /// The life and address of the peer for which it was opened.
    pub(crate) to: (Incarnation, String),
    pub(crate) is_connected: bool,
    /// Whether the peer has said on it, as version 0.1.1 does, that it knows atomic batches.
    pub(crate) has_legacy_groups: bool,
    /// Messages sent.
    pub(crate) sent: u64,
    /// The position of the last message about a slot. Other messages are not acknowledged.
    pub(crate) slot_sent: u64,
    /// Acknowledged up to here.
    pub(crate) acked: u64,
    /// What the acknowledgements will prove, sorted by position.
    pub(crate) marks: VecDeque<(u64, Mark)>,
    pub(crate) window: Window,
}

/// What the acknowledgement of a position proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) slot: SlotId,
    /// The life of the follower that the message was sent to.
    pub(crate) life: u64,
    pub(crate) meaning: Meaning,
}

/// What is durable at the peer when the marked message is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// All of the log up to this lsn.
    Upto(Lsn),
    /// The learner knows that its copy is complete, and has stored the commit point.
    Complete,
    /// A chunk of a copy, with more to follow.
    Chunk,
    /// The last chunk of a copy. With it, the peer has the whole log up to this lsn.
    LastChunk(Lsn),
}

/// The session that the peer opened.
#[derive(Debug, Default)]
pub(crate) struct Inward {
    pub(crate) session: Session,
    /// Messages received.
    pub(crate) received: u64,
    /// Positions to acknowledge, and what must be durable first.
    pub(crate) owed: VecDeque<(u64, Position)>,
    /// Messages that wait for a newer map, with their positions.
    blocked: VecDeque<(u64, Message)>,
    /// Their bytes.
    blocked_len: usize,
}

impl Peer {
    /// Returns when its newest beacon or heartbeat arrived.
    pub(crate) fn heard_at(&self) -> Option<Time> {
        self.lease.heard_at().max(self.health.heard_at())
    }

    /// Returns when this server sent the newest beacon or heartbeat that the peer has heard.
    pub(crate) fn echoed_at(&self) -> Option<Time> {
        self.lease.echoed_at().max(self.health.echoed_at)
    }

    /// Returns which writes the peer has room for (R26).
    pub(crate) fn credit(&self, config: &Config) -> Credit {
        let window = self.outward.as_ref().map(|outward| &outward.window);
        window.map_or(Credit::Any, |window| window.credit(config.window_len_min))
    }

    /// Returns what its present life has stated.
    fn stated(&self) -> Capabilities {
        self.health.terms.map(|terms| terms.capabilities).unwrap_or_default()
    }

    /// Returns whether it reads unescaped values.
    pub(crate) fn reads_unescaped(&self) -> bool {
        self.health.terms.is_some()
    }

    /// Returns whether atomic batches can be sent to it now.
    pub(crate) fn knows_groups(&self) -> bool {
        self.outward.as_ref().is_some_and(|it| it.has_legacy_groups || self.stated().has_groups)
    }

    /// Returns what it must be sent on a data connection that it has opened, if it may be old.
    pub(crate) fn legacy_greeting(&self) -> Option<Message> {
        (!self.stated().has_groups).then_some(LEGACY_GROUPS)
    }
}

impl Inward {
    pub(crate) fn new(session: Session) -> Self {
        Self { session, ..Self::default() }
    }

    /// Adds a message that must wait. Returns whether there was room.
    pub(crate) fn block(&mut self, position: u64, message: Message) -> bool {
        let len = message.byte_len();
        let has_room = self.blocked.len() < BLOCKED_COUNT_MAX
            && (self.blocked.is_empty() || self.blocked_len.saturating_add(len) <= BLOCKED_LEN_MAX);
        if has_room {
            self.blocked_len += len;
            self.blocked.push_back((position, message));
        }
        has_room
    }

    /// Removes and returns the first waiting message with its position, if `may_go` accepts it.
    pub(crate) fn unblock(
        &mut self,
        may_go: impl FnOnce(&Message) -> bool,
    ) -> Option<(u64, Message)> {
        self.blocked.front().filter(|(_, message)| may_go(message))?;
        let first = self.blocked.pop_front()?;
        self.blocked_len -= first.1.byte_len();
        Some(first)
    }

    /// Returns whether messages wait.
    pub(crate) fn is_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Acknowledges a position later, when everything appended so far is durable.
    pub(crate) fn owe(&mut self, position: u64, appended: Position) {
        match self.owed.back_mut() {
            Some((last, at)) if *at == appended => *last = position,
            _ => self.owed.push_back((position, appended)),
        }
    }

    /// Returns the highest position that can be acknowledged now, if it is a new one.
    pub(crate) fn due(&mut self, durable: Position) -> Option<u64> {
        let mut due = None;
        while let Some((position, at)) = self.owed.front().copied() {
            if at > durable {
                break;
            }
            due = Some(position);
            self.owed.pop_front();
        }
        due
    }
}

impl Outward {
    pub(crate) fn new(session: Session, to: (Incarnation, String)) -> Self {
        Self { session, to, ..Self::default() }
    }

    /// Marks the last message about a slot. Returns whether it is acknowledged already.
    pub(crate) fn mark(&mut self, mark: Mark) -> bool {
        let is_reached = self.acked >= self.slot_sent;
        if !is_reached {
            self.marks.push_back((self.slot_sent, mark));
        }
        is_reached
    }

    /// Records that the peer has acknowledged everything up to a position.
    pub(crate) fn acknowledge(&mut self, upto: u64) {
        self.acked = self.acked.max(upto);
    }

    /// Removes and returns the next mark that has been acknowledged.
    pub(crate) fn pop_mark(&mut self) -> Option<Mark> {
        self.marks.front().filter(|(position, _)| *position <= self.acked)?;
        let (_, mark) = self.marks.pop_front()?;
        if self.marks.is_empty() {
            self.marks.shrink_to(KEPT_MARK_COUNT_MAX);
        }
        Some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::SlotMessage;
    use crate::types::{Bytes, Epoch, Record};

    #[test]
    fn a_position_is_acknowledged_when_all_appended_before_it_is_durable() {
        let mut inward = Inward::new(Session::default());
        inward.owe(1, Position(10));
        inward.owe(2, Position(10));
        inward.owe(3, Position(20));
        assert_eq!(inward.due(Position(9)), None);
        assert_eq!(inward.due(Position(10)), Some(2));
        assert_eq!(inward.due(Position(10)), None);
        assert_eq!(inward.due(Position(25)), Some(3));
    }

    fn waiting(value_len: usize) -> Message {
        let value = Some(vec![0; value_len].into());
        let (key, request) = (Bytes::from(*b"k"), None);
        let record = Record { lsn: Lsn(1), key, value, expires_at_ms: None, request };
        let body = SlotMessage::Prepare { commit: None, record };
        Message::Slot { slot: SlotId::new(1).unwrap(), epoch: Epoch(2), body }
    }

    #[test]
    fn messages_wait_up_to_their_count_and_not_one_past() {
        let mut inward = Inward::new(Session::default());
        for position in 0..BLOCKED_COUNT_MAX as u64 {
            assert!(inward.block(position, waiting(0)));
        }
        assert!(!inward.block(0, waiting(0)));
    }

    #[test]
    fn messages_wait_up_to_their_bytes_and_not_one_past() {
        let mut inward = Inward::new(Session::default());
        let head_len = waiting(0).byte_len();
        assert!(inward.block(1, waiting(BLOCKED_LEN_MAX / 2 - head_len)));
        assert!(!inward.block(2, waiting(BLOCKED_LEN_MAX / 2 - head_len + 1)));
        assert!(inward.block(2, waiting(BLOCKED_LEN_MAX / 2 - head_len)));
        assert!(!inward.block(3, waiting(0)));
        assert_eq!(inward.unblock(|_| false), None);
        assert_eq!(inward.unblock(|_| true).map(|(at, _)| at), Some(1));
        assert!(inward.block(3, waiting(0)), "what went makes room");
        let mut inward = Inward::new(Session::default());
        assert!(inward.block(1, waiting(BLOCKED_LEN_MAX)), "one alone may always wait");
        assert!(!inward.block(2, waiting(0)));
    }

    #[test]
    fn a_mark_is_reached_by_the_acknowledgement_of_the_message_before_it() {
        let slot = SlotId::new(1).unwrap();
        let mark = Mark { slot, life: 1, meaning: Meaning::Chunk };
        let mut outward = Outward::new(Session::default(), Default::default());
        (outward.sent, outward.slot_sent) = (3, 3);
        assert!(!outward.mark(mark));
        (outward.sent, outward.slot_sent) = (5, 4);
        assert!(!outward.mark(mark));
        for upto in [3, 4] {
            outward.acknowledge(upto);
            assert_eq!((outward.pop_mark(), outward.pop_mark()), (Some(mark), None));
        }
        assert!(outward.mark(mark), "acknowledged already");
    }
}
