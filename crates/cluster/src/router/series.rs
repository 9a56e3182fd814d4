//! Divides a connection's commands into *series*. A series begins when the one before it has ended,
//! and only commands of one series overlap (R30).
//!
//! A series repeats a pattern: a command, and follow-ups on the key of the command before them. All
//! reads count as the same command.
//!
//! | pipeline | series |
//! |---|---|
//! | `SET a`, `EXPIRE a`, `SET b`, `EXPIRE b` | one |
//! | `SET n`, `DEL lock` | two |
//! | `MSET a b`, `MSET c d` | two: a transaction over several slots is a series of its own |
//! | `GET n`, `SET n`, `GET lock`, `DEL lock` | two: the follow-ups differ |

use budget::Way;

use super::event::{Access, Route, Settings};
use crate::rules::pipelines;

/// The series that the last command belongs to.
#[derive(Debug, Default)]
pub(super) struct Series {
    number: u64,
    /// The shapes of its first command and of the follow-ups.
    pattern: Vec<Shape>,
    /// The last command's position in the pattern, and its key.
    position: usize,
    key: Option<u64>,
    /// Whether it has a script that only reads. That may have to run again as a transaction, and
    /// has no number by which the writes behind it could be held back.
    has_reading_script: bool,
}

/// What makes two commands the same in a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Read,
    Write(u64),
}

impl Series {
    /// Makes the next command begin a series.
    pub(super) fn end(&mut self) {
        self.pattern.clear();
    }

    /// Returns the number of the next command's series.
    pub(super) fn add(&mut self, command: &Route, settings: Settings) -> u64 {
        if settings.is_standalone {
            return self.number;
        }
        let shape = match command.access {
            Access::Write => Shape::Write(command.shape),
            Access::Read | Access::Inspect => Shape::Read,
        };
        let is_follow_up = command.key.is_some() && command.key == self.key;
        self.key = command.key;
        let repeats = self.pattern.first() == Some(&shape) && (is_follow_up || !settings.is_strict);
        let fits = self.pattern.get(self.position + 1).is_none_or(|next| *next == shape);
        let follows = is_follow_up && !self.pattern.is_empty() && (fits || settings.is_strict);
        let is_apart = command.way == Way::Batch || self.has_reading_script && shape != Shape::Read;
        if repeats && !is_apart {
            self.position = 0;
        } else if follows && !is_apart {
            self.position += 1;
            if self.position == self.pattern.len() {
                self.pattern.push(shape);
            }
        } else {
            if pipelines::waits_for_earlier_series() {
                self.number += 1;
            }
            self.position = 0;
            self.pattern.clear();
            // No command can join a series that has no pattern.
            if command.way != Way::Batch {
                self.pattern.push(shape);
            }
            self.has_reading_script = false;
        }
        self.has_reading_script |= command.may_run_long && shape == Shape::Read;
        self.number
    }
}
