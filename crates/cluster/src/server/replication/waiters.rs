//! Holds back a primary's replies until their records are committed. Records commit in order, so
//! the replies are kept in that order too.

use std::collections::VecDeque;

use super::local_slot::Primary;
use crate::event::{OpId, Reply};
use crate::types::Lsn;

/// The capacity that a slot's list of waiting operations keeps when it is empty.
const KEPT_WAITER_COUNT_MAX: usize = 64;

/// An operation that waits for a record to be committed, and the reply that it then gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Waiter {
    pub(super) op: OpId,
    pub(super) reply: Reply,
    /// The slot's newest record when the reply was made.
    pub(super) newest: Lsn,
}

/// Which point must reach a waiter's record before the reply is sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum Awaiting {
    /// The reply point, which is the commit point unless relaxed writes have been answered early.
    ReplyPoint,
    Commit,
}

/// Waiting operations, ordered by the records that they wait for, and then by arrival.
#[derive(Debug, Default)]
pub(super) struct Waiters(VecDeque<(Lsn, Waiter)>);

impl Primary {
    pub(super) fn waiters_for(&mut self, awaiting: Awaiting) -> &mut Waiters {
        match awaiting {
            Awaiting::ReplyPoint => &mut self.waiters,
            Awaiting::Commit => &mut self.early_replies.commit_waiters,
        }
    }
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an operation that waits for a record, which is nearly always the newest one.
    pub(super) fn push(&mut self, lsn: Lsn, waiter: Waiter) {
        let is_last = self.0.back().is_none_or(|(last, _)| *last <= lsn);
        let place =
            if is_last { self.0.len() } else { self.0.partition_point(|(at, _)| *at <= lsn) };
        self.0.insert(place, (lsn, waiter));
    }

    /// Returns whether any reply for a record up to `upto` only reports what is stored.
    pub(super) fn has_reading_reply(&self, upto: Lsn) -> bool {
        let mut first = self.0.iter().take_while(|(at, _)| *at <= upto);
        first.any(|(_, waiter)| waiter.reply.is_reading())
    }

    /// Removes and returns the first operation, if its record is not above `upto`.
    pub(super) fn pop_upto(&mut self, upto: Lsn) -> Option<Waiter> {
        let (first, _) = self.0.front()?;
        if *first > upto {
            return None;
        }
        let (_, waiter) = self.0.pop_front()?;
        if self.0.is_empty() {
            self.0.shrink_to(KEPT_WAITER_COUNT_MAX);
        }
        Some(waiter)
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Waiter> {
        self.0.into_iter().map(|(_, waiter)| waiter)
    }
}
