//! The two connections between this server and one peer (R12).
//!
//! Each server opens one of them, and uses it as the primary of its slots. Messages are counted. On
//! the connection that this server opened, a *mark* at a position records what the peer's
//! acknowledgement of that position proves. On the connection that the peer opened, a message with
//! an epoch that this server does not know yet waits for the map, and so do all messages after it.

use std::collections::VecDeque;

use super::window::{Credit, Window};
use crate::config::Config;
use crate::map::listed::Server as ServerInfo;
use crate::message::Message;
use crate::storage_types::Position;
use crate::types::{Incarnation, Lsn, Session, SlotId, Time};

/// How many messages of one session may wait for a newer map. If there are more, the session is
/// closed and begins again.
pub(super) const BLOCKED_COUNT_MAX: usize = 65_536;
/// How many bytes these messages may have: about four values of the greatest length.
pub(super) const BLOCKED_LEN_MAX: usize = 64 << 20;

/// The capacity that the list of marks keeps when it is empty.
const KEPT_MARK_COUNT_MAX: usize = 16_384;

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
    /// The peer's incarnation and address when it was opened.
    incarnation: Incarnation,
    address: String,
    pub(super) is_connected: bool,
    /// Whether the peer has said on it, as version 0.1.1 does, that it knows atomic batches.
    pub(super) has_legacy_groups: bool,
    /// Messages sent.
    pub(super) sent: u64,
    /// The position of the last message about a slot. Other messages are not acknowledged.
    pub(super) slot_sent: u64,
    /// Acknowledged up to here.
    pub(super) acked: u64,
    /// What the acknowledgements will prove, sorted by position.
    pub(super) marks: VecDeque<(u64, Mark)>,
    pub(super) window: Window,
}

/// What the acknowledgement of a position proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub(super) slot: SlotId,
    /// The life of the follower that the message was sent to.
    pub(super) life: u64,
    pub(super) meaning: Meaning,
}

/// What is durable at the peer when the marked message is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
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
pub(super) struct Inward {
    pub(super) session: Session,
    /// Messages received.
    pub(super) received: u64,
    /// Positions to acknowledge, and what must be durable first.
    pub(super) owed: VecDeque<(u64, Position)>,
    /// Messages that wait for a newer map, with their positions.
    blocked: VecDeque<(u64, Message)>,
    /// Their bytes.
    blocked_len: usize,
}

impl Sessions {
    /// Returns whether the session that this server opened takes messages.
    pub(crate) fn is_connected(&self) -> bool {
        self.outward.as_ref().is_some_and(|outward| outward.is_connected)
    }

    /// Returns the session that this server has opened, or is opening.
    pub(crate) fn outward_session(&self) -> Option<Session> {
        self.outward.as_ref().map(|outward| outward.session)
    }

    /// Returns when the oldest message was sent that the peer has not acknowledged.
    pub(crate) fn owes_since(&self) -> Option<Time> {
        self.outward.as_ref()?.window.oldest_sent_at()
    }

    /// Returns which writes the peer has room for (R26).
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

    /// Adds a message that must wait. Returns whether there was room.
    pub(super) fn block(&mut self, position: u64, message: Message) -> bool {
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

    /// Returns whether messages wait.
    pub(super) fn is_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Acknowledges a position later, when everything appended so far is durable.
    pub(super) fn owe(&mut self, position: u64, appended: Position) {
        match self.owed.back_mut() {
            Some((last, at)) if *at == appended => *last = position,
            _ => self.owed.push_back((position, appended)),
        }
    }

    /// Returns the highest position that can be acknowledged now, if it is a new one.
    pub(super) fn due(&mut self, durable: Position) -> Option<u64> {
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

    /// Marks the last message about a slot. Returns whether it is acknowledged already.
    pub(super) fn mark(&mut self, mark: Mark) -> bool {
        let is_reached = self.acked >= self.slot_sent;
        if !is_reached {
            self.marks.push_back((self.slot_sent, mark));
        }
        is_reached
    }

    /// Records that the peer has acknowledged everything up to a position.
    pub(super) fn acknowledge(&mut self, upto: u64) {
        self.acked = self.acked.max(upto);
    }

    /// Removes and returns the next mark that has been acknowledged.
    pub(super) fn pop_mark(&mut self) -> Option<Mark> {
        let (position, _) = self.marks.front()?;
        if *position > self.acked {
            return None;
        }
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
        let key = Bytes::from(*b"k");
        let request = None;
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
        let mut outward = Outward { sent: 3, slot_sent: 3, ..Outward::default() };
        assert!(!outward.mark(mark));
        outward.sent = 5;
        outward.slot_sent = 4;
        assert!(!outward.mark(mark));
        for upto in [3, 4] {
            outward.acknowledge(upto);
            assert_eq!((outward.pop_mark(), outward.pop_mark()), (Some(mark), None));
        }
        assert!(outward.mark(mark), "acknowledged already");
    }
}
