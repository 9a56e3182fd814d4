//! How a connection is told to end, and how it closes without losing its last replies.
//!
//! The kernel resets a socket that is closed with unread bytes, or that receives bytes when both
//! its sides are shut down. A reset discards unsent replies, and many clients also drop the replies
//! that they have not read yet. So a busy connection is not shut down from outside: it ends by
//! itself when it sees the stop flag. Only a connection that is waiting for its peer is woken from
//! outside, by shutting down its read side.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::PollFlags;
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use tls::Socket;

use crate::input::START_LEN;
use crate::pause::wait_for;

/// How long a refused peer may go on sending before its socket is closed.
const LINGER_MAX: Duration = Duration::from_secs(1);

/// The most bytes that a refused peer may still send. Some programs read the refusal only after
/// they have sent everything.
const LINGER_LEN_MAX: usize = 128 * 1024 * 1024;

/// How often a closing connection checks whether its replies were sent. It cannot wait for input,
/// because a socket whose read side is shut down is always readable.
const SENT_CHECK_EVERY: Duration = Duration::from_millis(5);

/// What a connection's thread shares with the thread that stops the listener.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    is_due: AtomicBool,
    is_busy: AtomicBool,
    is_privileged: AtomicBool,
}

impl Ending {
    /// Tells the connection to answer what has arrived, and to close.
    pub(crate) fn set_due(&self) {
        self.is_due.store(true, Relaxed);
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due.load(Relaxed)
    }

    /// Sets whether the thread is busy, so that it will check [`is_due`](Self::is_due) without
    /// being woken.
    pub(crate) fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Relaxed);
    }

    pub(crate) fn must_be_woken(&self) -> bool {
        self.is_due() && !self.is_busy.load(Relaxed)
    }

    pub(crate) fn set_privileged(&self) {
        self.is_privileged.store(true, Relaxed);
    }

    /// Returns whether the connection is privileged, so that it stays open while clients are
    /// drained.
    pub(crate) fn is_privileged(&self) -> bool {
        self.is_privileged.load(Relaxed)
    }
}

/// Waits until the kernel has sent all replies, or the socket has failed or is shut down. Discards
/// input meanwhile, because some clients read only after they have sent everything.
pub(crate) fn wait_until_sent(socket: &Socket) {
    // With this option a socket is writable only when nothing is left to send.
    #[cfg(target_os = "linux")]
    if socket2::SockRef::from(socket.tcp()).set_tcp_notsent_lowat(1).is_err() {
        return;
    }
    let mut scrap = Vec::with_capacity(START_LEN);
    while wait_for(socket, PollFlags::OUT, Duration::ZERO).is_ok_and(|found| found.is_empty()) {
        scrap.clear();
        let received = recv(socket.tcp(), spare_capacity(&mut scrap), RecvFlags::DONTWAIT);
        if !matches!(received, Ok((_, 1..))) {
            thread::sleep(SENT_CHECK_EVERY);
        }
    }
}

/// Reads and discards what the peer still sends, for a limited time.
pub(crate) fn linger(socket: &TcpStream) {
    let until = Instant::now() + LINGER_MAX;
    let mut left_len = LINGER_LEN_MAX;
    let mut scrap = Vec::with_capacity(START_LEN);
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() || socket.set_read_timeout(Some(left)).is_err() {
            return;
        }
        scrap.clear();
        match recv(socket, spare_capacity(&mut scrap), RecvFlags::empty()) {
            Ok((_, len @ 1..)) if len <= left_len => left_len -= len,
            Err(Errno::INTR) => {}
            Ok(_) | Err(_) => return,
        }
    }
}
