//! Splits received bytes into lines.
//!
//! Lines end in LF, CR LF or LF CR: the bytes are split at LF, and one CR is dropped at either end.
//! So the CR of an LF CR belongs to the front of the *next* line. That CR is consumed as soon as it
//! arrives, so that an idle connection has an empty buffer.
//!
//! ```text
//!   received:  g e t ␠ a \r \n p u t ␠ b ␠ 1 \n \r g e t
//!   lines:    [g e t ␠ a]     [p u t ␠ b ␠ 1]
//!   consumed: ──────────────────────────────────▶|      "get" stays until its end arrives
//! ```
//!
//! The caller owns the buffer: it appends what it receives, takes the lines, and removes the consumed bytes. The
//! lines do not depend on how the bytes were split into chunks, and no byte is searched twice. A line that exceeds
//! the limit is reported as soon as this is certain. Then the framer stops, because the beginning of the next line is
//! unknown.

use memchr::memchr;

use crate::Error;

/// Splits a stream of bytes into lines, and keeps the state between chunks.
#[derive(Clone, Debug)]
pub struct Framer {
    line_len_max: usize,
    /// Number of unconsumed bytes that are known to hold no LF.
    searched_len: usize,
    /// Whether the CR at the front of the current line was dropped.
    has_dropped_cr: bool,
    /// Whether a line was too long.
    has_ended: bool,
}

impl Framer {
    /// Returns a framer for lines of at most `line_len_max` bytes, without their ends.
    #[must_use]
    pub const fn new(line_len_max: usize) -> Self {
        Self { line_len_max, searched_len: 0, has_dropped_cr: false, has_ended: false }
    }

    /// Returns the complete lines in `received`, which holds all bytes that were not consumed yet.
    pub const fn lines<'f, 'b>(&'f mut self, received: &'b [u8]) -> Lines<'f, 'b> {
        Lines { framer: self, rest: received, consumed_len: 0 }
    }

    /// Returns whether the unfinished line `rest` is too long whatever follows. A CR at its end may still belong to
    /// the line's end.
    fn is_hopeless(&self, rest: &[u8]) -> bool {
        let len = if rest.ends_with(b"\r") { rest.len() - 1 } else { rest.len() };
        len > self.line_len_max
    }
}

/// The complete lines in a buffer, without their ends. Made by [`Framer::lines`].
///
/// The lines borrow from the buffer only, so they may outlive this iterator.
#[derive(Debug)]
pub struct Lines<'f, 'b> {
    framer: &'f mut Framer,
    rest: &'b [u8],
    consumed_len: usize,
}

impl<'b> Lines<'_, 'b> {
    /// Returns how many bytes at the buffer's front are consumed. Pass the remaining bytes again in
    /// the next call, followed by new ones.
    #[must_use]
    pub const fn consumed_len(&self) -> usize {
        self.consumed_len
    }

    fn consume(&mut self, len: usize) -> &'b [u8] {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        self.consumed_len += len;
        taken
    }
}

impl<'b> Iterator for Lines<'_, 'b> {
    /// A line, or one [`Error::LineTooLong`], after which the iterator ends.
    type Item = Result<&'b [u8], Error<'static>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.framer.has_ended {
            self.consume(self.rest.len());
            return None;
        }
        if !self.framer.has_dropped_cr && self.rest.starts_with(b"\r") {
            self.consume(1);
            self.framer.has_dropped_cr = true;
        }
        let unsearched = self.rest.get(self.framer.searched_len..).unwrap_or_default();
        let line = if let Some(at) = memchr(b'\n', unsearched) {
            let line = self.consume(self.framer.searched_len + at);
            self.consume(1);
            self.framer.searched_len = 0;
            self.framer.has_dropped_cr = false;
            line
        } else {
            self.framer.searched_len = self.rest.len();
            if !self.framer.is_hopeless(self.rest) {
                return None;
            }
            self.rest
        };
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.len() > self.framer.line_len_max {
            self.framer.has_ended = true;
            return Some(Err(Error::LineTooLong { len_max: self.framer.line_len_max }));
        }
        Some(Ok(line))
    }
}
