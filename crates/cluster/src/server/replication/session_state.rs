//! Keeps track of the messages between this server and one peer, so that none is acknowledged too
//! early or handled out of order (R12).
//!
//! Two servers have two data connections. Each server opens one, and uses it for the slots of which
//! it is primary. Both ends count the messages, and a message's number is its *position*.
//!
//! On the connection that this server opened, this server notes what the peer's acknowledgement of
//! each position will prove. On the connection that the peer opened, a message with an epoch that
//! this server does not know yet waits for the map, and so do all messages after it.

use std::collections::VecDeque;
use std::ops::Range;

use super::window::{Credit, Window};
use crate::config::Config;
use crate::map::listed::Server as ServerInfo;
use crate::message::Message;
use crate::storage_types::Position;
use crate::types::{Incarnation, Lsn, Session, SlotId, Time};

/// How many messages of one session may wait for a newer map. If there are more, the session is
/// closed, and the peer opens a new one.
pub(super) const BLOCKED_COUNT_MAX: usize = 65_536;
/// How many bytes the waiting messages may have: about four values of the maximum length.
pub(super) const BLOCKED_LEN_MAX: usize = 64 << 20;

/// The capacity that the list of awaited acknowledgements keeps when it is empty.
const KEPT_AWAITED_COUNT_MAX: usize = 16_384;

/// The data connections to one peer.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    pub(super) outward: Option<Outward>,
    pub(super) inward: Option<Inward>,
    /// No new connection is opened before this time.
    pub(super) connect_at: Time,
    /// When the peer was last asked for a newer map.
    pub(super) pulled_at: Option<Time>,
}

/// The session that this server opened.
#[derive(Debug, Default)]
pub(super) struct Outward {
    pub(super) session: Session,
    /// The peer's incarnation and address when the session was opened.
    incarnation: Incarnation,
    address: String,
    pub(super) is_connected: bool,
    /// How many messages were sent, which is the position of the last one.
    pub(super) sent: u64,
    /// The position of the last message about a slot. Other messages are not acknowledged.
    pub(super) slot_sent: u64,
    /// The position up to which the peer has acknowledged all messages.
    pub(super) acked: u64,
    /// The position up to which the peer has written all records to its kernel.
    written: u64,
    /// Whether relaxed records were sent since the peer was last asked what it has written.
    pub(super) must_ask_written: bool,
    /// The position of the last message whose acknowledgement must not be delayed (R170).
    urgent_upto: u64,
    /// The position of the last message whose sync the peer may delay, or 0.
    pub(super) delayed_upto: u64,
    /// What the acknowledgements will prove, sorted by position.
    pub(super) awaited_acks: VecDeque<(u64, AwaitedAck)>,
    pub(super) window: Window,
}

/// An acknowledgement that a primary waits for, and what it will prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AwaitedAck {
    pub(super) slot: SlotId,
    /// The secondary's serial number when the message was sent.
    pub(super) serial: u64,
    pub(super) milestone: Milestone,
}

/// What is durable at the peer when a message is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Milestone {
    /// All of the log up to this lsn.
    LogUpto(Lsn),
    /// The learner knows that its copy is complete, and has stored the commit point.
    CopyComplete,
    /// A chunk of a copy, with more to follow.
    Chunk,
    /// The last chunk of a copy. With it, the peer has the whole log up to this lsn.
    LastChunk(Lsn),
}

/// The session that the peer opened.
#[derive(Debug, Default)]
pub(super) struct Inward {
    pub(super) session: Session,
    /// How many messages were received, which is the position of the last one.
    pub(super) received: u64,
    /// Positions to acknowledge, each with the storage position that must be durable first.
    pub(super) unsent_acks: VecDeque<(u64, Position)>,
    /// The position of the last unanswered `AskWritten`, and the storage position that must be
    /// written before the answer.
    pub(super) asked_written: Option<(u64, Position)>,
    /// The position up to which the peer allows this server to delay its sync, or 0 (R170).
    pub(super) delayed_upto: u64,
    /// Messages that wait for a newer map, with their positions.
    blocked: VecDeque<(u64, Message)>,
    /// The bytes of the messages in `blocked`.
    blocked_len: usize,
}

impl Sessions {
    /// Returns whether the session that this server opened is connected, so that messages can be
    /// sent.
    pub(crate) fn is_connected(&self) -> bool {
        self.outward.as_ref().is_some_and(|outward| outward.is_connected)
    }

    /// Returns the session that this server has opened, or is opening.
    pub(crate) fn outward_session(&self) -> Option<Session> {
        self.outward.as_ref().map(|outward| outward.session)
    }

    /// Returns when the oldest unacknowledged message about a slot was sent.
    pub(crate) fn unacked_since(&self) -> Option<Time> {
        self.outward.as_ref()?.window.oldest_sent_at()
    }

    /// Returns which writes the peer has credit for (R26).
    pub(crate) fn credit(&self, config: &Config) -> Credit {
        match &self.outward {
            Some(outward) => outward.window.credit(config.window_len_min),
            None => Credit::Any,
        }
    }
}

impl Inward {
    pub(super) fn new(session: Session) -> Self {
        Self { session, ..Self::default() }
    }

    /// Queues a message that must wait for a newer map. Returns `false` if too many messages are
    /// waiting already.
    pub(super) fn block(&mut self, position: u64, message: Message) -> bool {
        let len = message.byte_len();
        let has_capacity = self.blocked.len() < BLOCKED_COUNT_MAX
            && (self.blocked.is_empty() || self.blocked_len.saturating_add(len) <= BLOCKED_LEN_MAX);
        if has_capacity {
            self.blocked_len += len;
            self.blocked.push_back((position, message));
        }
        has_capacity
    }

    /// Removes and returns the first waiting message with its position, if `may_go` accepts it.
    pub(super) fn unblock(
        &mut self,
        may_go: impl FnOnce(&Message) -> bool,
    ) -> Option<(u64, Message)> {
        let (_, first) = self.blocked.front()?;
        if !may_go(first) {
            return None;
        }
        self.blocked_len -= first.byte_len();
        self.blocked.pop_front()
    }

    /// Returns whether any message waits for a newer map.
    pub(super) fn is_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Schedules the acknowledgement of `position` for when everything appended so far is durable.
    pub(super) fn queue_ack(&mut self, position: u64, appended: Position) {
        match self.unsent_acks.back_mut() {
            Some((last, at)) if *at == appended => *last = position,
            _ => self.unsent_acks.push_back((position, appended)),
        }
    }

    /// Returns the storage position that must be synced at once, because the peer waits for an
    /// acknowledgement.
    pub(super) fn urgent_upto(&self) -> Option<Position> {
        let (position, appended) = *self.unsent_acks.back()?;
        (position > self.delayed_upto).then_some(appended)
    }

    /// Returns the highest position that can be acknowledged now, unless it has been acknowledged
    /// already.
    pub(super) fn pop_due_ack(&mut self, durable: Position) -> Option<u64> {
        let mut due = None;
        while let Some((position, at)) = self.unsent_acks.front().copied() {
            if at > durable {
                break;
            }
            due = Some(position);
            self.unsent_acks.pop_front();
        }
        due
    }
}

impl Outward {
    pub(super) fn new(session: Session, to: &ServerInfo) -> Self {
        Self {
            session,
            incarnation: to.incarnation,
            address: to.address.clone(),
            ..Self::default()
        }
    }

    /// Returns whether the peer has neither restarted nor moved since the session was opened.
    pub(super) fn leads_to(&self, server: &ServerInfo) -> bool {
        self.incarnation == server.incarnation && self.address == server.address
    }

    /// Queues `awaited` until the last message about a slot is acknowledged. Returns `true`, and
    /// queues nothing, if that acknowledgement has arrived already.
    pub(super) fn await_ack(&mut self, awaited: AwaitedAck) -> bool {
        let is_acknowledged = self.acked >= self.slot_sent;
        if !is_acknowledged {
            self.awaited_acks.push_back((self.slot_sent, awaited));
        }
        // Any other milestone is urgent, because a transfer continues only after its
        // acknowledgement.
        if !matches!(awaited.milestone, Milestone::LogUpto(_)) {
            self.urgent_upto = self.slot_sent;
        }
        is_acknowledged
    }

    /// Makes all messages so far urgent, so that the peer syncs them at once. The peer must be told
    /// only if it may still be delaying its sync: any later message about a slot has already ended
    /// that delay.
    pub(super) fn hurry(&mut self) {
        self.urgent_upto = self.slot_sent;
        self.must_ask_written |= self.delayed_upto == self.slot_sent && self.acked < self.slot_sent;
    }

    /// Returns whether an urgent message is not acknowledged yet.
    pub(super) fn is_urgent(&self) -> bool {
        self.acked < self.urgent_upto
    }

    /// Records that the peer has acknowledged everything up to a position.
    pub(super) fn acknowledge(&mut self, upto: u64) {
        self.acked = self.acked.max(upto);
    }

    /// Records that the peer has written everything up to a position. Returns the indexes in
    /// `awaited_acks` of the messages that were not known to be written before.
    pub(super) fn note_written(&mut self, upto: u64) -> Range<usize> {
        let index_after = |position| self.awaited_acks.partition_point(|(at, _)| *at <= position);
        let indexes = index_after(self.written)..index_after(upto);
        self.written = self.written.max(upto);
        indexes
    }

    /// Removes and returns the first awaited acknowledgement, if it has arrived.
    pub(super) fn pop_acknowledged(&mut self) -> Option<AwaitedAck> {
        let (position, _) = self.awaited_acks.front()?;
        if *position > self.acked {
            return None;
        }
        let (_, awaited) = self.awaited_acks.pop_front()?;
        if self.awaited_acks.is_empty() {
            self.awaited_acks.shrink_to(KEPT_AWAITED_COUNT_MAX);
        }
        Some(awaited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::SlotMessage;
    use crate::types::{Bytes, Epoch, Record};

    #[test]
    fn a_message_is_acknowledged_when_all_records_appended_before_it_are_durable() {
        let mut inward = Inward::new(Session::default());
        inward.queue_ack(1, Position(10));
        inward.queue_ack(2, Position(10));
        inward.queue_ack(3, Position(20));
        assert_eq!(inward.pop_due_ack(Position(9)), None);
        assert_eq!(inward.pop_due_ack(Position(10)), Some(2));
        assert_eq!(inward.pop_due_ack(Position(10)), None);
        assert_eq!(inward.pop_due_ack(Position(25)), Some(3));
    }

    fn waiting(value_len: usize) -> Message {
        let value = Some(vec![0; value_len].into());
        let key = Bytes::from(*b"k");
        let request = None;
        let record = Record { lsn: Lsn(1), key, value, expires_at_ms: None, request };
        let body = SlotMessage::Prepare { commit: None, record };
        Message::Slot { slot: SlotId::new(1).unwrap(), epoch: Epoch(2), body }
    }

    #[test]
    fn the_number_of_blocked_messages_is_limited_exactly() {
        let mut inward = Inward::new(Session::default());
        for position in 0..BLOCKED_COUNT_MAX as u64 {
            assert!(inward.block(position, waiting(0)));
        }
        assert!(!inward.block(0, waiting(0)));
    }

    #[test]
    fn the_bytes_of_blocked_messages_are_limited_exactly() {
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
    fn an_acknowledgement_is_awaited_for_the_last_message_about_a_slot() {
        let slot = SlotId::new(1).unwrap();
        let awaited = AwaitedAck { slot, serial: 1, milestone: Milestone::Chunk };
        let mut outward = Outward { sent: 3, slot_sent: 3, ..Outward::default() };
        assert!(!outward.await_ack(awaited));
        outward.sent = 5;
        outward.slot_sent = 4;
        assert!(!outward.await_ack(awaited));
        for upto in [3, 4] {
            outward.acknowledge(upto);
            assert_eq!(
                (outward.pop_acknowledged(), outward.pop_acknowledged()),
                (Some(awaited), None)
            );
        }
        assert!(outward.await_ack(awaited), "acknowledged already");
    }
}
