//! Divides a connection's commands into *series*. Only the commands of one series are sent
//! together, and a series begins when the previous one has ended (R30).
//!
//! All commands of a series are in one slot, whose primary executes them in order. A series
//! consists of repetitions of one command, each of which may be followed by other commands on the
//! same key. All reads count as the same command. A read has no request id, so a primary orders a
//! read with a write only if they have the same key.
//!
//! | pipeline | series, if all keys have one slot |
//! |---|---|
//! | `SET a`, `EXPIRE a`, `SET b`, `EXPIRE b` | one |
//! | `GET a`, `HGET b` | one |
//! | `SET n`, `DEL lock` | two, which may share a group |
//! | `SET a`, `GET a`, `SET b` | two: the write could pass the read |
//!
//! A transaction over several slots is a series of its own.

use records::budget::ExecutionPath;

use super::event::{Access, Order, Route, Settings};
use crate::rules::pipelines;

/// The series that the last command belongs to.
#[derive(Debug, Default)]
pub(super) struct Series {
    number: u64,
    /// The shape of the series' first command.
    shape: Shape,
    /// The series' last command, or `None` if no command may follow it in this series.
    last: Option<Route>,
    has_write: bool,
    /// Whether the series contains a script that only reads. Such a script may have to run again as
    /// a transaction, and has no request number by which the writes behind it could be held back.
    has_reading_script: bool,
}

/// Decides whether two commands count as the same command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Shape {
    #[default]
    Read,
    Write(u64),
}

impl Shape {
    fn of(command: &Route) -> Self {
        match command.access {
            Access::Write => Self::Write(command.shape),
            Access::Read | Access::Inspect => Self::Read,
        }
    }
}

impl Series {
    /// Makes the next command begin a series.
    pub(super) fn end(&mut self) {
        self.last = None;
    }

    /// Adds the next command, and returns the number of its series.
    pub(super) fn add(&mut self, command: &Route, order: Order, settings: Settings) -> u64 {
        if settings.is_standalone {
            self.number += u64::from(order == Order::OneByOne);
            return self.number;
        }
        let shape = Shape::of(command);
        if !self.takes(command, order) {
            let number = self.number + u64::from(pipelines::waits_for_earlier_series());
            *self = Self { number, shape, ..Self::default() };
        }
        self.last = if command.path == ExecutionPath::Batch { None } else { Some(*command) };
        self.has_write |= shape != Shape::Read;
        self.has_reading_script |= command.may_run_long && shape == Shape::Read;
        self.number
    }

    /// Returns whether a command may be sent together with the commands of the series.
    fn takes(&self, command: &Route, order: Order) -> bool {
        let Some(last) = &self.last else { return false };
        let is_write = command.access == Access::Write;
        if command.path == ExecutionPath::Batch || self.has_reading_script && is_write {
            return false;
        }
        if command.key.is_some() && command.key == last.key {
            return true;
        }
        // A primary keeps writes in order by their request ids, and reads in order of arrival.
        let stays_behind = if is_write { last.access == Access::Write } else { !self.has_write };
        let may_overlap = order == Order::BySlot || pipelines::may_overlap(command.slot, last.slot);
        Shape::of(command) == self.shape && stays_behind && may_overlap
    }
}
