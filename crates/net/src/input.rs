//! The input buffer of a connection. It receives bytes and returns complete lines.
//!
//! ```text
//!   bytes:  [ lines handed over by `lines` | begun line ......... | spare capacity ]
//!           0                        lines_len                 len            capacity
//! ```
//!
//! The buffer starts at [`START_LEN`] and doubles only if a legal line does not fit. So it grows with received bytes,
//! never with an announced length. A session may also widen it for a pipeline that is arriving.
//! Each byte is searched for an LF once. Lines may still end in a carriage return.

use rustix::net::RecvFlags;
use tls::Socket;

use crate::read_ahead::ReadAhead;

/// Initial size of a buffer: enough for a hundred ordinary requests, and small for thousands of connections.
pub(crate) const START_LEN: usize = 16 * 1024;

/// The received bytes of one connection that are not answered yet.
#[derive(Debug)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    /// Length of the complete lines at the front.
    lines_len: usize,
    /// Longest line in bytes, without its LF.
    line_len_max: usize,
}

impl Input {
    pub(crate) fn new(line_len_max: usize) -> Self {
        Self { bytes: Vec::with_capacity(START_LEN), lines_len: 0, line_len_max }
    }

    /// Returns by how much the buffer will exceed its initial size once it has grown for the next
    /// read.
    pub(crate) fn wanted_len(&self) -> usize {
        self.wanted_capacity().saturating_sub(START_LEN)
    }

    /// Returns by how much the buffer exceeds its initial size.
    pub(crate) fn extra_len(&self) -> usize {
        self.bytes.capacity().saturating_sub(START_LEN)
    }

    fn wanted_capacity(&self) -> usize {
        if self.bytes.len() < self.bytes.capacity() {
            return self.bytes.capacity();
        }
        // One byte more than the longest legal line is enough to see that a line is too long.
        let len_max = self.line_len_max.saturating_add(1).max(START_LEN);
        let more = self.bytes.len().min(len_max.saturating_sub(self.bytes.len())).max(1);
        self.bytes.len() + more
    }

    /// Reads once and returns the number of bytes; 0 is the end of the stream.
    ///
    /// # Errors
    /// The operating system's error.
    pub(crate) fn read(&mut self, socket: &Socket, flags: RecvFlags) -> std::io::Result<usize> {
        let searched = self.make_room();
        let count = socket.recv_append(&mut self.bytes, flags)?;
        self.find_lines(searched);
        Ok(count)
    }

    /// Fills the buffer with the bytes that have arrived, because a read through TLS returns only
    /// about one record. An error or the end of the stream is left for the next read to find.
    pub(crate) fn top_up(&mut self, socket: &Socket) {
        while self.bytes.len() < self.bytes.capacity() {
            match self.read(socket, RecvFlags::DONTWAIT) {
                Ok(1..) => {}
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return,
            }
        }
    }

    /// Takes bytes that were read ahead, as many as one read would.
    pub(crate) fn take(&mut self, ahead: &mut ReadAhead) {
        let searched = self.make_room();
        ahead.take_into(&mut self.bytes);
        self.find_lines(searched);
    }

    /// Grows the buffer if it is full, and returns how many bytes it contains.
    fn make_room(&mut self) -> usize {
        self.bytes.reserve_exact(self.wanted_capacity() - self.bytes.len());
        self.bytes.len()
    }

    /// Finds the last LF after the first `searched` bytes, and updates `lines_len`.
    fn find_lines(&mut self, searched: usize) {
        let fresh = self.bytes.get(searched..).unwrap_or_default();
        if let Some(index) = memchr::memrchr(b'\n', fresh) {
            self.lines_len = searched + index + 1;
        }
    }

    /// Returns the complete lines that have arrived, up to the first one that is too long. The
    /// result may be empty.
    pub(crate) fn lines(&self) -> &[u8] {
        let lines = self.bytes.get(..self.lines_len).unwrap_or_default();
        if lines.len() <= self.line_len_max.saturating_add(1) {
            return lines;
        }
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', lines) {
            if end - start > self.line_len_max {
                return lines.get(..start).unwrap_or_default();
            }
            start = end + 1;
        }
        lines
    }

    /// Removes all complete lines, of which the first `len` bytes were answered.
    ///
    /// Returns whether an unanswered line, or the unfinished line, is too long.
    pub(crate) fn consume(&mut self, len: usize) -> bool {
        let is_line_too_long = len < self.lines_len;
        let lines_len = std::mem::take(&mut self.lines_len);
        if lines_len == self.bytes.len() {
            self.bytes.clear();
        } else {
            self.bytes.drain(..lines_len);
        }
        is_line_too_long || self.bytes.len() > self.line_len_max
    }

    /// Returns all bytes that have arrived.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Removes the first `len` bytes. The remaining bytes begin a request. Returns whether that
    /// request is too long.
    pub(crate) fn consume_front(&mut self, len: usize) -> bool {
        self.lines_len = 0;
        if len >= self.bytes.len() {
            self.bytes.clear();
        } else if len > 0 {
            self.bytes.drain(..len);
        }
        self.bytes.len() > self.line_len_max
    }

    /// Changes the limit for lines that are not complete yet.
    pub(crate) fn limit_lines(&mut self, line_len_max: usize) {
        self.line_len_max = line_len_max;
    }

    /// Returns whether a line has begun and its LF has not arrived. A lone CR does not begin a line: some clients end
    /// lines in LF CR.
    pub(crate) fn has_begun_line(&self) -> bool {
        let begun = self.bytes.get(self.lines_len..).unwrap_or_default();
        !begun.is_empty() && begun != b"\r"
    }

    /// Returns whether the buffer is larger than its initial size.
    pub(crate) fn is_large(&self) -> bool {
        self.bytes.capacity() > START_LEN
    }

    /// Grows the buffer to its initial size plus `extra_len`.
    pub(crate) fn widen(&mut self, extra_len: usize) {
        self.bytes.reserve_exact((START_LEN + extra_len).saturating_sub(self.bytes.len()));
    }

    /// Frees the memory that the remaining bytes do not need.
    pub(crate) fn shrink(&mut self) {
        self.bytes.shrink_to(START_LEN);
    }
}
