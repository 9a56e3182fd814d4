//! Decides which writes of a connection are first tried as reads (R87).
//!
//! Many writes change nothing: a `DEL` of missing keys, a `SETNX` of a taken lock, an `LPOP` of an
//! empty list. Such a write is really a read, so any member of the slot with a read permit may
//! answer it, without a message or a lock. Only a trial run shows whether a write changes nothing,
//! and that run is wasted if the write does change something. So each command backs off
//! exponentially while its tries fail.

/// Number of backoff states. They are indexed by a request's *shape*, a number that identifies its
/// commands. Few connections send more kinds of commands than this.
const COMMAND_COUNT: usize = 11;

/// Maximum number of a command's writes that are skipped between two tries.
const PAUSE_MAX: u8 = 63;

/// The backoff state of one command.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    /// How many writes are skipped before the next try.
    pause: u8,
    /// How many writes are still to be skipped.
    left_count: u8,
}

/// The backoff state of each of a connection's commands.
#[derive(Debug, Default)]
pub(super) struct NoOpWrites([Backoff; COMMAND_COUNT]);

impl NoOpWrites {
    fn backoff_of(&mut self, shape: u64) -> &mut Backoff {
        let index = usize::try_from(shape % COMMAND_COUNT as u64).unwrap_or_default();
        self.0.get_mut(index).unwrap_or_else(|| unreachable!("it is a remainder"))
    }

    /// Counts a write of this shape, and returns whether it is tried as a read.
    pub(super) fn begin(&mut self, shape: u64) -> bool {
        let backoff = self.backoff_of(shape);
        let is_due = backoff.left_count == 0;
        backoff.left_count = backoff.left_count.saturating_sub(1);
        is_due
    }

    /// Records whether a write that was tried as a read was answered as one.
    pub(super) fn end(&mut self, shape: u64, is_answered: bool) {
        let backoff = self.backoff_of(shape);
        let pause = if is_answered { 0 } else { (2 * backoff.pause + 1).min(PAUSE_MAX) };
        *backoff = Backoff { pause, left_count: pause };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_backs_off_exponentially_until_a_try_succeeds() {
        let mut writes = NoOpWrites::default();
        let mut tried = Vec::new();
        for number in 0..258 {
            assert!(writes.begin(2), "another command has its own state");
            if writes.begin(1) {
                tried.push(number);
                writes.end(1, number > 200);
            }
        }
        assert_eq!(tried, [0, 2, 6, 14, 30, 62, 126, 190, 254, 255, 256, 257]);
    }
}
