//! The loop of one connection's thread. It reads once, answers every complete line, writes once,
//! and repeats.
//!
//! The kernel's receive time-out (`SO_RCVTIMEO`) limits how long the thread waits for the peer. The
//! time-out is set only when the connection changes its state, so a busy connection needs no system
//! call for that:
//!
//! | state | waits at most | then |
//! |---|---|---|
//! | no line begun, buffers small | the idle time-out | closes, unless replies are outstanding |
//! | no line begun, buffers large | [`QUIET_AFTER`] | frees memory, and is idle |
//! | a line begun | the rest of the request time-out | refuses the request and closes |
//!
//! In the third state, the thread first tries a non-blocking read, because the rest of a fast
//! sender's line has usually arrived. Bytes that were read ahead (module `read_ahead`) come before
//! those in the socket.
//!
//! To close, the thread sends all outstanding replies, shuts down the write side, and briefly
//! discards further input (module `ending`). When the server stops, the thread answers what has
//! arrived, in at most [`LAST_READ_COUNT_MAX`] reads, and closes.

use std::io::ErrorKind;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::net::RecvFlags;
use tls::Socket;

use crate::config::Config;
use crate::counters::{Counters, count};
use crate::ending::{Ending, linger, wait_until_sent};
use crate::input::{Input, START_LEN};
use crate::input_budget::{Grant, InputBudget, InputClaim};
use crate::outbox::Outbox;
use crate::read_ahead::ReadAhead;
use crate::refusal::Refusal;
use crate::replies::Replies;
use crate::reply_budget::ReplyBudget;
use crate::sender::Sender;
use crate::service::{Next, Peer, Service, Session};

/// How long a connection with a large buffer may be quiet before the memory is freed.
const QUIET_AFTER: Duration = Duration::from_secs(1);

/// The most reads that a stopping server still makes from a peer that keeps sending.
const LAST_READ_COUNT_MAX: u32 = 64;

/// How long a stopping server keeps starting new reads. On a slow disk, their requests would
/// otherwise outlast the stop's deadline.
const LAST_READS_MAX: Duration = Duration::from_secs(1);

/// One accepted connection, before and while it is served.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) socket: Arc<Socket>,
    pub(crate) peer: Peer,
    pub(crate) config: Config,
    pub(crate) counters: Arc<Counters>,
    pub(crate) ending: Arc<Ending>,
    /// The shared memory limit for large lines. `None` exempts the connection from it.
    pub(crate) input_budget: Option<Arc<InputBudget>>,
    pub(crate) reply_budget: Arc<ReplyBudget>,
}

/// The outcome of a read.
enum Read {
    Bytes,
    End,
    Quiet,
    TooLate,
    /// No memory became free for the rest of the line before the request timed out.
    Starved,
}

/// Why a connection ends.
enum End {
    /// The peer is gone or the socket failed, so nothing more is sent.
    Gone,
    /// Close in an orderly way: everything is answered, but the peer may still be sending.
    Close,
    Refuse(Refusal),
}

/// The state of a connection's thread.
pub(crate) struct Loop<'a> {
    connection: &'a Connection,
    input: Input,
    replies: Replies,
    /// The socket's current receive time-out.
    receive_timeout: Option<Duration>,
    /// The deadline for the line that has begun to arrive.
    request_due_at: Option<Instant>,
    last_read_count: u32,
    /// When the thread made its first read after it was told to stop.
    stopping_since: Option<Instant>,
    /// Whether the connection holds memory that it does not need when idle.
    is_large: bool,
}

impl<'a> Loop<'a> {
    pub(crate) fn new(connection: &'a Connection) -> Self {
        let Connection { socket, counters, config, reply_budget, .. } = connection;
        let outbox = Outbox::new(Arc::clone(socket), Arc::clone(counters), reply_budget, config);
        let ahead = ReadAhead::new(connection.input_budget.clone());
        let sender = Sender::new(Arc::clone(socket), Arc::clone(counters), config.queue_len_max);
        let claim = InputClaim::new(connection.input_budget.clone());
        let ending = Arc::clone(&connection.ending);
        Self {
            connection,
            input: Input::new(config.line_len_max),
            replies: Replies::new(outbox, sender, ahead, claim, ending, config),
            receive_timeout: None,
            request_due_at: None,
            last_read_count: 0,
            stopping_since: None,
            is_large: false,
        }
    }

    /// Waits for the first line, and returns whether it arrived in time and `is_right` accepts it.
    /// The line is answered later.
    pub(crate) fn await_valid_first_line(
        &mut self,
        wait: Duration,
        is_right: impl FnOnce(&[u8]) -> bool,
    ) -> bool {
        self.request_due_at = Some(Instant::now() + wait);
        while self.input.lines().is_empty() {
            if self.input.consume(0) || !matches!(self.read(), Ok(Read::Bytes)) {
                return false;
            }
        }
        self.request_due_at = None;
        is_right(self.input.lines().split(|byte| *byte == b'\n').next().unwrap_or_default())
    }

    /// Returns the first byte that has arrived and is not answered.
    pub(crate) fn first_byte(&self) -> Option<u8> {
        self.input.bytes().first().copied()
    }

    /// Serves the connection to its end. The session is dropped before the connection waits for its peer to close.
    pub(crate) fn serve<S: Service>(mut self, service: &S) {
        let is_encrypted = self.connection.socket.is_encrypted();
        let mut session =
            service.open(&Peer { is_encrypted, ..self.connection.peer }, &mut self.replies);
        self.replies.flush_all();
        let end = self.answer(&mut session).unwrap_or_else(|| self.run(&mut session));
        // Free the input buffer now, because no more requests are read, and the peer may take long
        // to close.
        self.input = Input::new(0);
        self.replies.input_claim.shrink_to(0);
        self.replies.input_claim.end_turn();
        self.replies.ahead.clear();
        self.replies.ahead.has_large_input = false;
        match end {
            End::Gone => {
                self.replies.end_sender();
                drop(session);
                self.replies.wait_idle();
            }
            End::Close => {
                drop(session);
                self.close();
            }
            End::Refuse(refusal) => {
                let own = session.refusal(refusal);
                drop(session);
                log::debug!("{}: {refusal}", self.connection.peer.remote);
                self.replies.push_last(&own.unwrap_or_else(|| service.refusal(refusal)));
                self.close();
            }
        }
    }
}

impl Loop<'_> {
    fn run(&mut self, session: &mut impl Session) -> End {
        loop {
            match self.read() {
                Ok(Read::Bytes) => {
                    if std::mem::take(&mut self.replies.wanted_read_len) > 0
                        && self.replies.ahead.is_empty()
                    {
                        self.input.top_up(&self.connection.socket);
                    }
                    if let Some(end) = self.answer(session) {
                        return end;
                    }
                }
                Ok(Read::Quiet) if self.is_large => {
                    self.is_large = false;
                    self.free_input_memory();
                    self.replies.rest();
                    session.rest();
                }
                Ok(Read::Quiet) if !self.replies.is_settled() => {}
                Ok(Read::Quiet) => {
                    count(&self.connection.counters.timed_out);
                    return End::Close;
                }
                Ok(Read::TooLate) => {
                    count(&self.connection.counters.timed_out);
                    let limit = self.connection.config.request_timeout;
                    return End::Refuse(Refusal::RequestTimedOut { limit });
                }
                Ok(Read::Starved) => {
                    count(&self.connection.counters.starved);
                    let limit =
                        self.connection.input_budget.as_ref().map_or(0, |all| all.len_max());
                    return End::Refuse(Refusal::TooMuchInput { limit });
                }
                Ok(Read::End) | Err(_) if self.is_stopping() => return End::Close,
                Ok(Read::End) | Err(_) => return End::Gone,
            }
        }
    }

    /// Answers the complete lines that have arrived, or passes all bytes to a session that does its
    /// own framing. Returns why the connection ends, if it does.
    fn answer(&mut self, session: &mut impl Session) -> Option<End> {
        let input = if self.replies.is_unframed { self.input.bytes() } else { self.input.lines() };
        let input_len = input.len();
        self.replies.ahead.has_large_input = self.input.is_large();
        let next =
            if input_len == 0 { Next::Continue } else { session.handle(input, &mut self.replies) };
        self.replies.flush_all();
        self.input.limit_lines(self.replies.line_len_max());
        let rest_len = std::mem::take(&mut self.replies.rest_len);
        let len = input_len.saturating_sub(rest_len);
        let is_line_too_long = match self.replies.is_unframed {
            true => self.input.consume_front(len),
            false => self.input.consume(len),
        };
        if next == Next::Close {
            return Some(End::Close);
        }
        if is_line_too_long {
            return Some(End::Refuse(self.replies.line_too_long()));
        }
        if self.replies.is_exempt {
            self.replies.input_claim.exempt();
        } else if len > 0 && self.input.is_large() {
            if self.replies.input_claim.end_turn() {
                self.input.shrink();
            }
            // The answered requests no longer need their memory for parsing.
            self.replies.input_claim.shrink_to(self.input.extra_len());
        }
        if self.input.is_large() && self.replies.input_claim.is_too_large(self.input.bytes().len())
        {
            return Some(End::Refuse(Refusal::NoMemory));
        }
        let extra_len = self.replies.wanted_read_len.saturating_sub(START_LEN);
        if extra_len > self.input.extra_len()
            && self.replies.input_claim.grow_if_plentiful(extra_len)
        {
            self.input.widen(extra_len);
        }
        self.is_large = self.input.is_large() || self.replies.is_large() || session.is_large();
        let waiting_since = (len == 0 && !self.replies.is_idle()).then(Instant::now);
        self.replies.wait_for_room();
        // Set the deadline of an unfinished line. Time in which the connection was not being read
        // is added, because that is not the peer's fault.
        if !self.input.has_begun_line() {
            self.request_due_at = None;
        } else if len > 0 || self.request_due_at.is_none() {
            self.request_due_at = Some(Instant::now() + self.connection.config.request_timeout);
        } else if let (Some(due_at), Some(since)) = (&mut self.request_due_at, waiting_since) {
            *due_at += since.elapsed();
        }
        None
    }

    /// Reads once, with the time-out from the module's table.
    fn read(&mut self) -> std::io::Result<Read> {
        let socket = &self.connection.socket;
        let is_stopping = self.is_stopping();
        if is_stopping {
            self.last_read_count += 1;
            let since = self.stopping_since.get_or_insert_with(Instant::now);
            if self.last_read_count > LAST_READ_COUNT_MAX || since.elapsed() > LAST_READS_MAX {
                return Ok(Read::End);
            }
        }
        let mut receive_timeout = self.replies.idle_timeout();
        if let Some(due_at) = self.request_due_at {
            let left = due_at.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(Read::TooLate);
            }
            receive_timeout = Some(left);
        } else if self.is_large {
            receive_timeout = Some(QUIET_AFTER.min(receive_timeout.unwrap_or(QUIET_AFTER)));
        }
        // Claim memory for a larger buffer if necessary, which may mean waiting. Only an unfinished
        // line can fill the buffer, so the request time-out always limits that wait.
        let parsed_len = if self.input.is_large() { self.replies.parsed_len } else { 0 };
        let wanted_len = self.input.wanted_len().max(self.input.extra_len()) + parsed_len;
        if wanted_len > self.input.extra_len() {
            let asked_at = Instant::now();
            match self.replies.input_claim.grow_to(wanted_len, self.request_due_at) {
                Grant::Granted => {}
                Grant::Late => return Ok(Read::Starved),
                Grant::Over => return Ok(Read::End),
            }
            // Extend the deadline by the wait, during which the connection was not being read.
            if let Some(due_at) = &mut self.request_due_at {
                *due_at += asked_at.elapsed();
            }
        }
        if !self.replies.ahead.is_empty() {
            // Skip the remaining requests if their replies cannot be sent.
            if self.replies.is_dead() {
                return Ok(Read::End);
            }
            self.input.take(&mut self.replies.ahead);
            return Ok(Read::Bytes);
        }
        if is_stopping || self.request_due_at.is_some() {
            match read_outcome(self.input.read(socket, RecvFlags::DONTWAIT))? {
                Read::Quiet if is_stopping => return Ok(Read::End),
                Read::Quiet => {}
                read => return Ok(read),
            }
        }
        if receive_timeout != self.receive_timeout {
            socket.tcp().set_read_timeout(receive_timeout)?;
            self.receive_timeout = receive_timeout;
        }
        self.connection.ending.set_busy(false);
        let outcome = self.input.read(socket, RecvFlags::empty());
        self.connection.ending.set_busy(true);
        match read_outcome(outcome)? {
            Read::Quiet if self.request_due_at.is_some() => Ok(Read::TooLate),
            read => Ok(read),
        }
    }

    /// Frees unused input memory.
    fn free_input_memory(&mut self) {
        self.input.shrink();
        self.replies.input_claim.shrink_to(self.input.extra_len());
    }

    /// Sends all outstanding replies, then closes in a way that lets the peer read them.
    fn close(&mut self) {
        self.replies.finish();
        if self.is_stopping() && !self.connection.ending.is_privileged() {
            wait_until_sent(&self.connection.socket);
        }
        if self.connection.socket.shutdown(Shutdown::Write).is_ok() {
            linger(self.connection.socket.tcp());
        }
    }

    fn is_stopping(&self) -> bool {
        self.connection.ending.is_due()
    }
}

fn read_outcome(outcome: std::io::Result<usize>) -> std::io::Result<Read> {
    match outcome {
        Ok(0) => Ok(Read::End),
        Ok(_) => Ok(Read::Bytes),
        // An interrupted read counts as a read of no bytes, and is repeated.
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(Read::Bytes),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Read::Quiet),
        Err(error) => Err(error),
    }
}
