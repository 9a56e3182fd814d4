//! One connection to a server. It sends bytes and returns lines, each with a deadline, and knows which requests the server may have
//! received.
//!
//! ```text
//!   queue ──▶ output ──send, never blocking──▶ socket
//!                        │ would block: poll for both directions
//!   line  ◀── input  ◀───┴─────────────────── socket
//! ```
//!
//! If client and server both only write, they deadlock once the socket buffers are full. So the
//! client sends without blocking. When the socket accepts no more, the client reads what has
//! arrived. When everything is sent, a blocking read waits for the replies. So the usual request
//! costs one `send` and one `recv`.
//!
//! **What was sent** is counted in bytes since the connection was opened. A server executes only
//! complete lines. So a request whose LF was never given to the socket has certainly not been
//! executed. For any other request, the outcome is unknown once the connection is lost.
//!
//! **The server's dialect**, which is its variant of the line protocol, is known from its first
//! line. A greeting is not a reply, and is skipped.
//!
//! Limits: a reply line may have [`Config::reply_len_max`] bytes. The input buffer grows to little
//! more than one such line, and shrinks when it is empty. After any fault the connection cannot be used again, because replies
//! would be out of step.

use std::io::{self, IoSlice};
use std::time::Duration;

use protocol::{AUTH_SUCCESS, Dialect, Reply};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags};
use tls::Socket;

use crate::deadline::Deadline;
use crate::{Config, Error, Interrupt};

/// The bytes requested in one read. They hold some hundreds of short replies.
const READ_LEN: usize = 64 * 1024;
const _: () = assert!(READ_LEN >= tls::RECEIVED_LEN_MAX, "`poll` would miss decrypted bytes");

/// The capacity that empty input and output buffers keep. A larger buffer is freed when it is empty.
const KEEP_LEN_MAX: usize = 1024 * 1024;

/// The socket's time-out is not updated while it exceeds the remaining time by at most this much.
/// Such a small difference is not worth a system call.
const TIMEOUT_SLACK: Duration = Duration::from_millis(10);

/// Why a connection is unusable.
#[derive(Debug)]
pub(crate) enum Fault {
    /// The server closed it.
    Closed,
    /// The operating system reported an error.
    Io(io::Error),
    /// The deadline passed.
    Late,
    /// A reply line is longer than allowed.
    ReplyTooLong,
}

impl Fault {
    /// Converts the fault into the error of an operation with the time limit `limit`.
    pub(crate) fn into_error(self, server: String, config: &Config, limit: Duration) -> Error {
        let is_interrupted = config.interrupt.as_ref().is_some_and(Interrupt::is_raised);
        match self {
            Self::Closed => Error::Broken { server, source: None },
            Self::Io(source) => Error::Broken { server, source: Some(source) },
            Self::Late if is_interrupted => Error::Interrupted { server },
            Self::Late => Error::Late { server, limit },
            Self::ReplyTooLong => Error::ReplyTooLong { server, len_max: config.reply_len_max },
        }
    }
}

/// A received line, without its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line<'l> {
    pub(crate) dialect: Dialect,
    pub(crate) text: &'l [u8],
}

impl<'l> Line<'l> {
    /// Returns the line as a reply to a request about `key`, or `None` if it is not a reply.
    pub(crate) fn reply(self, key: &[u8]) -> Option<Reply<'l>> {
        Reply::parse_in(self.dialect, self.text, key).ok()
    }

    /// Returns the server's complaint, if this line refuses the connection. The server has then
    /// executed nothing that was sent on it.
    pub(crate) fn refusal(self, server: &str) -> Option<Error> {
        match self.reply(&[]) {
            Some(Reply::Error { what }) => {
                let error = Error::Complaint { server: server.to_owned(), what: what.into_owned() };
                Some(error).filter(Error::is_not_taken)
            }
            _ => None,
        }
    }
}

/// A connection to one server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Socket,
    /// Received bytes. Those from `input_start` to `input_end` have not been used yet.
    input: Vec<u8>,
    input_start: usize,
    input_end: usize,
    /// How many bytes from `input_start` on are known to contain no LF.
    input_searched: usize,
    output: Vec<u8>,
    /// How many bytes of `output` were given to the socket.
    output_sent: usize,
    /// An error from sending. Nothing more is sent after it.
    output_fault: Option<io::Error>,
    /// The total bytes queued, and the total given to the socket.
    queued_total: u64,
    sent_total: u64,
    /// How many bytes were ever received.
    received_total: u64,
    reply_len_max: usize,
    /// The server's dialect, once it has sent a line.
    dialect: Option<Dialect>,
    /// The socket's current time-out.
    socket_timeout: Option<Duration>,
}

impl Connection {
    pub(crate) fn new(stream: Socket, reply_len_max: usize) -> Self {
        Self {
            stream,
            input: Vec::new(),
            input_start: 0,
            input_end: 0,
            input_searched: 0,
            output: Vec::new(),
            output_sent: 0,
            output_fault: None,
            queued_total: 0,
            sent_total: 0,
            received_total: 0,
            reply_len_max,
            dialect: None,
            socket_timeout: None,
        }
    }

    /// Returns whether the server has closed this idle connection, or has sent something
    /// unrequested other than its greeting. Call this only if no reply is outstanding.
    ///
    /// The check matters because a request that is sent on a stale connection would have an unknown
    /// outcome.
    pub(crate) fn is_stale(&mut self) -> bool {
        // `find_line` skips a greeting, so a greeting alone does not make the connection stale.
        self.fill_without_waiting().is_err()
            || !matches!(self.find_line(), Ok(None))
            || self.input_start != self.input_end
    }

    /// Lets `write` append a request to the output. Returns the offset of the request's
    /// [end](Self::is_handed_over) in the stream.
    pub(crate) fn queue(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> u64 {
        let len_before = self.output.len();
        write(&mut self.output);
        let added = self.output.len().saturating_sub(len_before);
        self.queued_total = self.queued_total.saturating_add(added as u64);
        self.queued_total
    }

    /// Returns how many bytes are queued and not given to the socket yet.
    pub(crate) fn unsent_len(&self) -> usize {
        self.output.len().saturating_sub(self.output_sent)
    }

    /// Returns whether the whole request that ends at `end` was given to the socket, so that the server may have executed it.
    pub(crate) fn is_handed_over(&self, end: u64) -> bool {
        self.sent_total >= end
    }

    /// Returns the server's dialect, if it has sent anything on this connection.
    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.dialect
    }

    /// Returns a number that rises with every byte that is sent or received.
    pub(crate) fn moved_total(&self) -> u64 {
        self.sent_total.saturating_add(self.received_total)
    }

    /// Returns the socket and the events to wait for.
    pub(crate) fn poll_fd(&self) -> PollFd<'_> {
        let is_all_sent = self.unsent_len() == 0;
        let flags = if is_all_sent { PollFlags::IN } else { PollFlags::IN | PollFlags::OUT };
        PollFd::new(self.stream.tcp(), flags)
    }

    /// Gives queued bytes to the socket, as many as it accepts without waiting.
    pub(crate) fn push(&mut self) {
        while self.unsent_len() > 0 {
            let unsent = self.output.get(self.output_sent..).unwrap_or_default();
            match self.stream.send(&[IoSlice::new(unsent)], SendFlags::DONTWAIT) {
                Ok(len) => {
                    self.output_sent = self.output_sent.saturating_add(len);
                    self.sent_total = self.sent_total.saturating_add(len as u64);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    // Keep the error for later. The server may already have sent a reply that
                    // explains it.
                    self.output_fault = Some(error);
                    break;
                }
            }
        }
        self.output.clear();
        self.output.shrink_to(KEEP_LEN_MAX);
        self.output_sent = 0;
    }

    /// Waits until the socket accepts more, and reads meanwhile.
    fn wait_for_room(&mut self, deadline: &Deadline) -> Result<(), Fault> {
        let piece = deadline.piece().ok_or(Fault::Late)?;
        let timeout =
            Timespec::try_from(piece).map_err(|error| Fault::Io(io::Error::other(error)))?;
        let both = PollFlags::IN | PollFlags::OUT;
        let mut ready = [PollFd::new(self.stream.tcp(), both)];
        match poll(&mut ready, Some(&timeout)) {
            // A time-out or an interruption is no error here: the deadline is checked before the
            // next wait.
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(Fault::Io(errno.into())),
        }
        let has_input = ready.iter().any(|fd| fd.revents().contains(PollFlags::IN));
        if has_input { self.fill_without_waiting() } else { Ok(()) }
    }

    /// Reads what has arrived.
    pub(crate) fn fill_without_waiting(&mut self) -> Result<(), Fault> {
        self.receive(RecvFlags::DONTWAIT)
    }

    /// Waits for the next line and returns it without its line end. Sends what is queued meanwhile.
    ///
    /// Reads from the socket only if no whole line has arrived, so that the buffer holds little more than one line.
    pub(crate) fn line(&mut self, deadline: &Deadline) -> Result<Line<'_>, Fault> {
        let len = loop {
            if let Some(len) = self.find_line()? {
                break len;
            }
            self.push();
            if self.unsent_len() > 0 {
                self.wait_for_room(deadline)?;
            } else {
                self.fill(deadline)?;
            }
        };
        Ok(self.take_line(len))
    }

    /// Returns the next line without its line end, if all of it has arrived.
    pub(crate) fn buffered_line(&mut self) -> Result<Option<Line<'_>>, Fault> {
        Ok(self.find_line()?.map(|len| self.take_line(len)))
    }

    /// Returns the first received line, which has `len` bytes before its LF.
    fn take_line(&mut self, len: usize) -> Line<'_> {
        let start = self.input_start;
        // The LF is removed with the line.
        self.input_start = start.saturating_add(len).saturating_add(1);
        self.input_searched = 0;
        let line = self.input.get(start..start.saturating_add(len)).unwrap_or_default();
        let text = line.strip_suffix(b"\r").unwrap_or(line);
        Line { dialect: self.dialect.unwrap_or_default(), text }
    }

    /// Skips greetings. Returns the length of the first other line, up to its LF.
    fn find_line(&mut self) -> Result<Option<usize>, Fault> {
        let mut found = self.find_any_line()?;
        if let (Some(len), None) = (found, self.dialect) {
            let unused = self.input.get(self.input_start..self.input_end).unwrap_or_default();
            let line = unused.get(..len).unwrap_or_default();
            // The reply to a login is the same in all dialects, so it does not identify the
            // dialect.
            let is_login = line.starts_with(AUTH_SUCCESS.as_bytes());
            self.dialect = (!is_login).then(|| Dialect::of_line(line));
            if Dialect::is_greeting(line) {
                self.take_line(len);
                found = self.find_any_line()?;
            }
        }
        Ok(found)
    }

    fn find_any_line(&mut self) -> Result<Option<usize>, Fault> {
        let unused = self.input.get(self.input_start..self.input_end).unwrap_or_default();
        let unsearched = unused.get(self.input_searched..).unwrap_or_default();
        let found = memchr::memchr(b'\n', unsearched)
            .map(|offset| offset.saturating_add(self.input_searched));
        // Allow one byte more than the limit, because the CR is not counted.
        let len_max = self.reply_len_max.saturating_add(1);
        if found.unwrap_or(unused.len()) > len_max {
            return Err(Fault::ReplyTooLong);
        }
        if found.is_none() {
            self.input_searched = unused.len();
        }
        Ok(found)
    }

    /// Waits for bytes and reads them.
    fn fill(&mut self, deadline: &Deadline) -> Result<(), Fault> {
        self.set_socket_timeout(deadline)?;
        self.receive(RecvFlags::empty())
    }

    fn receive(&mut self, flags: RecvFlags) -> Result<(), Fault> {
        let room = make_room(&mut self.input, &mut self.input_start, &mut self.input_end);
        match self.stream.recv(room, flags) {
            Ok(0) => Err(self.closed()),
            Ok(len) => {
                self.input_end = self.input_end.saturating_add(len);
                self.received_total = self.received_total.saturating_add(len as u64);
                Ok(())
            }
            Err(error) => match error.kind() {
                // A time-out or an interruption is no error here: the deadline is checked before
                // the next wait.
                io::ErrorKind::WouldBlock
                | io::ErrorKind::TimedOut
                | io::ErrorKind::Interrupted => Ok(()),
                _ => Err(Fault::Io(error)),
            },
        }
    }

    /// Returns why the stream ended: because of an earlier error in sending, if there was one.
    fn closed(&mut self) -> Fault {
        self.output_fault.take().map_or(Fault::Closed, Fault::Io)
    }

    /// Sets the socket's read time-out so that it ends with the deadline.
    fn set_socket_timeout(&mut self, deadline: &Deadline) -> Result<(), Fault> {
        let remaining = deadline.piece().ok_or(Fault::Late)?;
        let is_close = self
            .socket_timeout
            .is_some_and(|set| set >= remaining && set.saturating_sub(remaining) <= TIMEOUT_SLACK);
        if is_close {
            return Ok(());
        }
        self.stream.tcp().set_read_timeout(Some(remaining)).map_err(Fault::Io)?;
        self.socket_timeout = Some(remaining);
        Ok(())
    }
}

/// Returns the free end of the buffer, at least [`READ_LEN`] bytes. Moves the unused bytes to the front first, if needed.
fn make_room<'b>(input: &'b mut Vec<u8>, start: &mut usize, end: &mut usize) -> &'b mut [u8] {
    if *start == *end {
        *start = 0;
        *end = 0;
        if input.len() > KEEP_LEN_MAX {
            input.truncate(READ_LEN);
            input.shrink_to(READ_LEN);
        }
    }
    if input.len().saturating_sub(*end) < READ_LEN {
        // Bytes are moved only if the front half is free. This keeps the cost of moving below that of receiving.
        if *start > input.len() / 2 {
            input.copy_within(*start..*end, 0);
            *end = end.saturating_sub(*start);
            *start = 0;
        }
        let len = end.saturating_add(READ_LEN);
        if len > input.len() {
            input.resize(len, 0);
        }
    }
    input.get_mut(*end..).unwrap_or_default()
}
