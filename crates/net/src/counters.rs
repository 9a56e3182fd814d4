//! Counts of connections, kept by the accept loop and the connections' threads.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use client_memory::{Pool, SPARE};

/// Counts since the start, shared by all threads. Most change only a few times per connection.
#[derive(Debug, Default)]
pub struct Counters {
    pub(crate) open: AtomicU64,
    pub(crate) accepted: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) timed_out: AtomicU64,
    pub(crate) too_slow: AtomicU64,
    pub(crate) panicked: AtomicU64,
    pub(crate) starved: AtomicU64,
    pub(crate) input_held: AtomicU64,
    pub(crate) input_waiting: AtomicU64,
    pub(crate) unsent_reply_len: AtomicU64,
    /// How many connections contribute to `unsent_reply_len`.
    pub(crate) unsent_count: AtomicU64,
    pub(crate) claimed_reply_len: AtomicU64,
    pub(crate) reply_waiting: AtomicU64,
    pub(crate) accept_turns: AtomicU64,
    /// Limits on buffers and connections that follow from the process's free memory. They apply
    /// even if the settings allow more.
    pub(crate) buffer_cap: Cap,
    pub(crate) connection_cap: Cap,
    pub(crate) traffic: Traffic,
}

/// The bytes of clients' requests and replies. These counters change with each request, so they
/// have a cache line to themselves.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct Traffic {
    pub(crate) received_len: AtomicU64,
    pub(crate) sent_len: AtomicU64,
}

/// A limit that follows the free memory. It starts as unlimited.
#[derive(Debug)]
pub(crate) struct Cap(AtomicUsize);

impl Default for Cap {
    fn default() -> Self {
        Self(usize::MAX.into())
    }
}

impl Cap {
    /// Returns `setting`, or this limit if it is lower.
    pub(crate) fn apply(&self, setting: usize) -> usize {
        setting.min(self.0.load(Relaxed))
    }
}

/// A snapshot of [`Counters`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Connections being served now.
    pub open: u64,
    /// Connections accepted since the start, including refused ones.
    pub accepted: u64,
    /// Connections refused because of the limit or because no thread could be started.
    pub refused: u64,
    /// Connections closed because they were idle or a request took too long.
    pub timed_out: u64,
    /// Connections closed because the peer did not read its replies.
    pub too_slow: u64,
    /// Connections closed by a panic in their thread.
    pub panicked: u64,
    /// Connections closed because no memory became free for a large line in time.
    pub starved: u64,
    /// Bytes that connections hold now for lines that do not fit into their ordinary buffers.
    pub input_held_len: u64,
    /// Connections that are waiting for memory for a large line.
    pub input_waiting: u64,
    /// Bytes of unsent replies to slow readers now.
    pub unsent_reply_len: u64,
    /// Bytes of large replies that are being read or sent now.
    pub reply_len: u64,
    /// Connections that are waiting for memory before they read a large reply.
    pub reply_waiting: u64,
}

impl Counts {
    /// Returns the counts of two listeners together.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            open: self.open + other.open,
            accepted: self.accepted + other.accepted,
            refused: self.refused + other.refused,
            timed_out: self.timed_out + other.timed_out,
            too_slow: self.too_slow + other.too_slow,
            panicked: self.panicked + other.panicked,
            starved: self.starved + other.starved,
            input_held_len: self.input_held_len + other.input_held_len,
            input_waiting: self.input_waiting + other.input_waiting,
            unsent_reply_len: self.unsent_reply_len + other.unsent_reply_len,
            reply_len: self.reply_len + other.reply_len,
            reply_waiting: self.reply_waiting + other.reply_waiting,
        }
    }
}

impl Counters {
    /// The value of `accept_turns` after the listener was told to stop.
    pub(crate) const NO_MORE_TURNS: u64 = u64::MAX;

    /// Returns how many iterations the accept loop has made, at least ten a second. Returns `None`
    /// once the listener was told to stop. If the number stops rising, the loop hangs, has ended or
    /// has lost its socket.
    #[must_use]
    pub fn accept_turns(&self) -> Option<u64> {
        Some(self.accept_turns.load(Relaxed)).filter(|turns| *turns != Self::NO_MORE_TURNS)
    }

    /// Keeps the listener within the free memory. Each kind of buffer gets at most `buffer_len`
    /// bytes. At most `new_count` connections are accepted beyond those that are open now.
    pub fn limit_memory(&self, buffer_len: usize, new_count: usize) {
        let open_count = usize::try_from(self.open.load(Relaxed)).unwrap_or(usize::MAX);
        self.buffer_cap.0.store(buffer_len, Relaxed);
        self.connection_cap.0.store(open_count.saturating_add(new_count), Relaxed);
    }

    /// Returns the limit of a kind of buffer: its `setting`, or less while memory is short.
    #[inline]
    pub(crate) fn buffer_len_max(&self, pool: Pool, setting: usize) -> usize {
        self.buffer_cap.apply(setting).min(SPARE.left_for(pool))
    }

    /// Returns the bytes that clients have sent since the start, without TLS overhead.
    #[must_use]
    pub fn received_len(&self) -> u64 {
        self.traffic.received_len.load(Relaxed)
    }

    /// Returns the bytes that were sent to clients.
    #[must_use]
    pub fn sent_len(&self) -> u64 {
        self.traffic.sent_len.load(Relaxed)
    }

    /// Returns all counts. They are read one after the other, so they are not an atomic snapshot.
    #[must_use]
    pub fn read(&self) -> Counts {
        Counts {
            open: self.open.load(Relaxed),
            accepted: self.accepted.load(Relaxed),
            refused: self.refused.load(Relaxed),
            timed_out: self.timed_out.load(Relaxed),
            too_slow: self.too_slow.load(Relaxed),
            panicked: self.panicked.load(Relaxed),
            starved: self.starved.load(Relaxed),
            input_held_len: self.input_held.load(Relaxed),
            input_waiting: self.input_waiting.load(Relaxed),
            unsent_reply_len: self.unsent_reply_len.load(Relaxed),
            reply_len: self.claimed_reply_len.load(Relaxed),
            reply_waiting: self.reply_waiting.load(Relaxed),
        }
    }
}

pub(crate) fn count(count: &AtomicU64) {
    count.fetch_add(1, Relaxed);
}
