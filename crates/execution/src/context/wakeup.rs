//! Lets other threads end a thread's pause early.

use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};

/// Wakes one sleeping thread. A wake-up that comes while the thread works ends its next pause.
#[derive(Debug)]
pub(crate) struct Wakeup {
    wake: Sender<()>,
    woken: Receiver<()>,
}

impl Default for Wakeup {
    fn default() -> Self {
        let (wake, woken) = bounded(1);
        Self { wake, woken }
    }
}

impl Wakeup {
    pub(crate) fn wake(&self) {
        // A full channel means that a wake-up is already pending.
        self.wake.try_send(()).unwrap_or_default();
    }

    pub(crate) fn sleep(&self, pause: Duration) {
        self.woken.recv_timeout(pause).unwrap_or_default();
    }
}
