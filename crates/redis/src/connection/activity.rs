//! Tracks a connection's latest activity, for `CLIENT LIST`. Every command updates it, so it uses
//! atomics instead of a lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, UNIX_EPOCH};

use crate::command::Command;
use crate::table::Table;

/// The last command of a connection. Each field is 0 while it has no value.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// When the command arrived, in milliseconds since 1970.
    arrived_at_ms: AtomicU64,
    /// The position of the command's row in the table, counted from 1.
    command_number: AtomicUsize,
    /// The number of commands queued in an open transaction, plus one, so that 0 means no
    /// transaction.
    queue_number: AtomicUsize,
}

impl Activity {
    /// Records that a command has arrived.
    #[inline]
    pub(crate) fn note_arrival(&self, now_ms: u64) {
        self.arrived_at_ms.store(now_ms, Relaxed);
    }

    /// Records a command that differs from the previous one.
    pub(crate) fn note_command(&self, command: &Command, table: &Table) {
        let position = table.position_of(command);
        self.command_number.store(position.map_or(0, |position| position + 1), Relaxed);
    }

    /// Records how many commands wait for `EXEC`, if a transaction is open.
    #[inline]
    pub(crate) fn note_queued_count(&self, count: Option<usize>) {
        self.queue_number.store(count.map_or(0, |count| count + 1), Relaxed);
    }

    /// Returns the time since the last command, if there was one.
    pub(crate) fn idle_time(&self) -> Option<Duration> {
        let at_ms = self.arrived_at_ms.load(Relaxed);
        if at_ms == 0 {
            return None;
        }
        Some((UNIX_EPOCH + Duration::from_millis(at_ms)).elapsed().unwrap_or_default())
    }

    /// Returns the name of the last command, if there was one.
    pub(crate) fn command_name(&self, table: &Table) -> Option<&'static str> {
        let position = self.command_number.load(Relaxed).checked_sub(1)?;
        table.all().get(position).map(|command| command.name)
    }

    /// Returns how many commands wait for `EXEC`, if a transaction is open.
    pub(crate) fn queued_count(&self) -> Option<usize> {
        self.queue_number.load(Relaxed).checked_sub(1)
    }
}
