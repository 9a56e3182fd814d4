//! Recognizes *drains*: the requests that work off a backlog, which a server with a full disk still
//! accepts (R65).
//!
//! | a request | is a drain if |
//! |---|---|
//! | a command | Redis allows it at `maxmemory`, or it moves an element between lists |
//! | a script | its first write is a drain. Setting a lock before that write does not count |
//! | a `MULTI` | all its commands and scripts that write are drains |
//!
//! A primary also accepts other requests if they do not grow the data. The primary checks that
//! itself, not this module.

use std::cell::Cell;

use crate::base::flag::Flag;
use crate::call::Call;

/// An expiring value of up to this length is treated as a lock. It is enough for a UUID and a
/// number.
const LOCK_LEN_MAX: usize = 64;

/// Tracks whether the commands of one run form a drain.
#[derive(Debug, Default)]
pub(crate) struct DrainCheck {
    has_drained: Cell<bool>,
    has_added: Cell<bool>,
    /// Whether the current script has made its first write.
    has_script_written: Cell<bool>,
}

impl Call<'_> {
    /// Returns whether the call may add data, and is not needed to work off a backlog.
    pub(crate) fn may_add(&self) -> bool {
        self.command.is(Flag::DenyOom) && !self.command.is(Flag::Moves)
    }

    /// Returns whether the call sets a lock. BullMQ's check for stalled jobs begins with such a
    /// write.
    fn sets_lock(&self) -> bool {
        matches!(self.as_put(), Some((value, Some(_))) if value.len() <= LOCK_LEN_MAX)
    }
}

impl DrainCheck {
    /// Records a command or a script that the client has sent, before it is executed.
    pub(crate) fn note_call(&self, call: &Call<'_>) {
        self.has_script_written.set(false);
        if call.command.is(Flag::Write) {
            self.note_write(call);
        }
    }

    /// Records a command that a script calls.
    pub(crate) fn note_script_call(&self, call: &Call<'_>) {
        if !self.has_script_written.get() && call.command.is(Flag::Write) && !call.sets_lock() {
            self.has_script_written.set(true);
            self.note_write(call);
        }
    }

    fn note_write(&self, call: &Call<'_>) {
        let noted = if call.may_add() { &self.has_added } else { &self.has_drained };
        noted.set(true);
    }

    /// Records that the run adds data, although its command usually does not.
    pub(crate) fn note_addition(&self) {
        self.has_added.set(true);
    }

    pub(crate) fn is_drain(&self) -> bool {
        self.has_drained.get() && !self.has_added.get()
    }
}
