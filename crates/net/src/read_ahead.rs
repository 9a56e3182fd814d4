//! Reads a client's requests while its replies wait, because some clients write a whole pipeline before they read.
//!
//! If both sides only waited to write, they would deadlock. So while the connection's thread waits
//! for a client that has *paused* (stopped reading), it buffers what that client sends. The
//! requests are executed later, in order. The thread buffers requests and not replies because their
//! size is known: a request of twenty bytes can have a reply of megabytes.
//!
//! ```text
//!   socket ──▶ [ chunk ][ chunk ][ chunk ] ──▶ input buffer ──▶ session ──▶ replies ──▶ socket
//!               └── from the input budget ┘                                      (full)
//! ```
//!
//! | the client has read nothing for | and | then |
//! |---|---|---|
//! | less than [`READ_AHEAD_AFTER`] | | it is not read, so a client that streams is slowed down |
//! | longer | there is memory (module `input_budget`) | it is read |
//! | longer | there is none | it is not read |
//! | the write time-out | it is at its own limit, and sends more | it is disconnected |
//! | the write time-out | it holds input memory, and others wait for some | it is disconnected |
//!
//! The write time-out restarts with each chunk, so writing a long pipeline may take longer than the
//! time-out.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::PollFlags;
use rustix::io::ioctl_fionread;
use rustix::net::RecvFlags;
use tls::Socket;

use crate::input_budget::{AheadClaim, AheadGrant, InputBudget};
use crate::pause::{TooSlow, next_wait, wait_for};

/// How long a client must pause before its requests are read ahead. A client that reads while it
/// writes rarely pauses this long.
pub(crate) const READ_AHEAD_AFTER: Duration = Duration::from_millis(100);

/// The pause after which a client counts as stuck waiting for the server, and may claim the second
/// half of the input budget.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// How often a connection that waits for memory asks again.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// The length of a chunk, which equals that of an ordinary read.
const CHUNK_LEN: usize = 16 * 1024;

/// A connection's requests that were received and not yet passed to its input buffer.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    /// The buffered bytes. No chunk is empty.
    chunks: VecDeque<Vec<u8>>,
    /// Bytes of the first chunk that were already taken.
    taken_len: usize,
    claim: AheadClaim,
    /// When the last chunk was added.
    grown_at: Option<Instant>,
    /// Whether the client has shut down its sending side.
    has_ended: bool,
    /// Whether the connection's input buffer holds memory of the input budget, too.
    pub(crate) has_large_input: bool,
}

impl ReadAhead {
    /// Returns an empty buffer. Without a budget, it never reads ahead.
    pub(crate) fn new(input_budget: Option<Arc<InputBudget>>) -> Self {
        Self {
            chunks: VecDeque::new(),
            taken_len: 0,
            claim: AheadClaim::new(input_budget),
            grown_at: None,
            has_ended: false,
            has_large_input: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Moves the oldest bytes into the spare capacity of `bytes`.
    pub(crate) fn take_into(&mut self, bytes: &mut Vec<u8>) {
        while let Some(chunk) = self.chunks.front() {
            let rest = chunk.get(self.taken_len..).unwrap_or_default();
            let taken = rest.get(..bytes.capacity() - bytes.len()).unwrap_or(rest);
            bytes.extend_from_slice(taken);
            self.taken_len += taken.len();
            if self.taken_len < chunk.len() {
                return;
            }
            self.chunks.pop_front();
            self.taken_len = 0;
            self.claim.shrink_to(self.chunks.len() * CHUNK_LEN);
        }
        self.clear();
    }

    /// Discards all bytes, and frees their memory.
    pub(crate) fn clear(&mut self) {
        (self.chunks, self.taken_len) = (VecDeque::new(), 0);
        self.claim.shrink_to(0);
    }

    /// Waits briefly for a client that has read nothing for `paused`, and buffers what it sends.
    /// `timeout` is the write time-out. Call [`end_wait`](Self::end_wait) after the last call.
    ///
    /// # Errors
    /// `TimedOut` if the client must be disconnected, otherwise the operating system's error.
    pub(crate) fn wait(
        &mut self,
        socket: &Socket,
        paused: Duration,
        timeout: Duration,
    ) -> io::Result<()> {
        let wait = next_wait(paused, timeout);
        if paused < READ_AHEAD_AFTER {
            self.end_wait();
            let wait = wait.min(READ_AHEAD_AFTER - paused);
            return wait_for(socket, PollFlags::OUT, wait).map(drop);
        }
        let events = if self.has_ended { PollFlags::OUT } else { PollFlags::OUT | PollFlags::IN };
        let found = wait_for(socket, events, wait)?;
        if found.contains(PollFlags::OUT) {
            return Ok(());
        }
        let mut grant = AheadGrant::Granted;
        if found.contains(PollFlags::IN) {
            grant = self.receive(socket, paused >= STUCK_AFTER)?;
        } else {
            // The client has sent everything, so stop asking for memory. No other connection should
            // wait, or be disconnected, on this client's behalf.
            self.end_wait();
        }
        if self.grown_at.map_or(paused, |at| paused.min(at.elapsed())) >= timeout {
            self.check(grant).map_err(|why| why.report(socket))?;
        }
        match grant {
            AheadGrant::Granted => Ok(()),
            AheadGrant::NotNow => wait_for(socket, PollFlags::OUT, ASK_EVERY).map(drop),
            AheadGrant::AtLimit { .. } => wait_for(socket, PollFlags::OUT, wait).map(drop),
        }
    }

    /// Stops asking for memory, because the client reads again or sends no more.
    pub(crate) fn end_wait(&mut self) {
        self.claim.stop_asking();
    }

    /// Checks whether a client that has paused for the write time-out may stay connected.
    fn check(&self, grant: AheadGrant) -> Result<(), TooSlow> {
        if let AheadGrant::AtLimit { limit } = grant {
            return Err(TooSlow::PipelineTooLong { limit });
        }
        let has_memory = self.has_large_input || !self.is_empty();
        if has_memory && self.claim.do_others_wait() { Err(TooSlow::OthersWait) } else { Ok(()) }
    }

    /// Receives from a readable socket until it is empty or there is no memory.
    fn receive(&mut self, socket: &Socket, is_stuck: bool) -> io::Result<AheadGrant> {
        // A readable socket without bytes is at the end of its stream. That needs no memory, and a
        // later read finds the end again.
        self.has_ended = ioctl_fionread(socket.tcp())? == 0;
        while !self.has_ended {
            let has_room = self.chunks.back().is_some_and(|last| last.len() < last.capacity());
            let mut chunk = match has_room.then(|| self.chunks.pop_back()).flatten() {
                Some(last) => last,
                None => match self.claim.grow_by(CHUNK_LEN, is_stuck) {
                    AheadGrant::Granted => Vec::with_capacity(CHUNK_LEN),
                    refused => return Ok(refused),
                },
            };
            let outcome = socket.recv_append(&mut chunk, RecvFlags::DONTWAIT);
            self.keep(chunk);
            match outcome {
                Ok(len) => self.has_ended = len == 0,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(AheadGrant::Granted)
    }

    /// Appends a chunk, or releases its memory if it is empty.
    fn keep(&mut self, chunk: Vec<u8>) {
        if chunk.is_empty() {
            return self.claim.shrink_to(self.chunks.len() * CHUNK_LEN);
        }
        if chunk.len() == chunk.capacity() {
            self.grown_at = Some(Instant::now());
        }
        self.chunks.push_back(chunk);
    }
}
