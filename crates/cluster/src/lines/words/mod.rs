//! Parses the parts of a line, from left to right.
//!
//! ```text
//!   prepare 17 3 3.41 3.42 - - put city Bern
//!  ───────▶│at            each word is read with the one space after it
//! ```
//!
//! Numbers and ids have only one valid spelling. So writing a parsed line again gives the same line, except for unnecessary
//! escapes. After the last word `at` is one past the line's end. If the line ends with a space, `at` is at the end, and another
//! word must follow.
//!
//! **Owns** the position in the line that is being read.
//!
//! **May call** the limits and errors of `lines/`.

mod ids;

use std::borrow::Cow;

use protocol::escape::{Place, Refusal, unescape};

use crate::lines::error::{Fault, LineError};
use crate::lines::text::NONE;

/// This many decimal digits always fit into 64 bits.
const FITTING_DIGIT_COUNT: usize = 19;

/// A cursor over a line: the line, and the current position in it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Words<'a> {
    line: &'a [u8],
    at: usize,
}

impl<'a> Words<'a> {
    pub(super) fn new(line: &'a [u8]) -> Self {
        Self { line, at: 0 }
    }

    /// Returns an error about the `part` that begins here.
    #[cold]
    pub(super) fn error(&self, fault: Fault, part: &'static str) -> LineError {
        LineError { fault, part, column: self.at.min(self.line.len()) + 1 }
    }

    /// Returns the unread rest of the line.
    #[inline]
    fn left(&self) -> &'a [u8] {
        self.line.get(self.at..).unwrap_or_default()
    }

    #[inline]
    fn next(&self) -> Option<u8> {
        self.line.get(self.at).copied()
    }

    /// Skips `byte` if it comes next, and returns whether it did.
    #[inline]
    pub(super) fn is_next(&mut self, byte: u8) -> bool {
        let is_next = self.next() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Skips `byte`, which must be next.
    #[inline]
    pub(super) fn mark(&mut self, byte: u8, part: &'static str) -> Result<(), LineError> {
        if self.is_next(byte) { Ok(()) } else { Err(self.error(Fault::Missing, part)) }
    }

    /// Skips the space after a word, or the end of the line.
    #[inline]
    pub(super) fn close(&mut self, part: &'static str) -> Result<(), LineError> {
        match self.next() {
            Some(b' ') | None => {
                self.at += 1;
                Ok(())
            }
            Some(_) => Err(self.error(Fault::Unexpected, part)),
        }
    }

    /// Returns whether the whole line has been read.
    pub(super) fn is_at_end(&self) -> bool {
        self.at > self.line.len()
    }

    /// Checks that nothing follows `part`.
    #[inline]
    pub(super) fn end(&self, part: &'static str) -> Result<(), LineError> {
        if self.is_at_end() { Ok(()) } else { Err(self.error(Fault::Unexpected, part)) }
    }

    /// Returns the next word without unescaping it. The word must not be empty.
    #[inline]
    pub(super) fn word(&mut self, part: &'static str) -> Result<&'a [u8], LineError> {
        let left = self.left();
        let len = left.iter().position(|byte| *byte == b' ').unwrap_or(left.len());
        if len == 0 {
            return Err(self.error(Fault::Missing, part));
        }
        self.at += len + 1;
        Ok(left.get(..len).unwrap_or_default())
    }

    /// Returns the rest of the line without unescaping it. There must have been a space before it.
    #[inline]
    fn rest(&mut self, part: &'static str) -> Result<&'a [u8], LineError> {
        let rest = self.line.get(self.at..).ok_or_else(|| self.error(Fault::Missing, part))?;
        self.at = self.line.len() + 1;
        Ok(rest)
    }

    /// Parses decimal digits.
    #[inline]
    pub(super) fn digits(&mut self, part: &'static str, max: u64) -> Result<u64, LineError> {
        let (mut value, mut len) = (0_u64, 0);
        let left = self.left();
        for byte in left {
            let digit = byte.wrapping_sub(b'0');
            if digit > 9 {
                break;
            }
            value = match len < FITTING_DIGIT_COUNT {
                true => value * 10 + u64::from(digit),
                false => match value.checked_mul(10).and_then(|v| v.checked_add(digit.into())) {
                    Some(value) => value,
                    None => return Err(self.error(Fault::TooLarge { max }, part)),
                },
            };
            len += 1;
        }
        let is_padded = len > 1 && left.first() == Some(&b'0');
        if len == 0 || is_padded {
            let is_here = left.first().is_some_and(|byte| *byte != b' ');
            let fault = if is_here { Fault::NotANumber } else { Fault::Missing };
            return Err(self.error(fault, part));
        }
        if value > max {
            return Err(self.error(Fault::TooLarge { max }, part));
        }
        self.at += len;
        Ok(value)
    }

    /// Parses a number as a word.
    #[inline]
    pub(super) fn number(&mut self, part: &'static str) -> Result<u64, LineError> {
        let value = self.digits(part, u64::MAX)?;
        self.close(part)?;
        Ok(value)
    }

    /// Parses the number of items that follow.
    pub(super) fn count(
        &mut self,
        part: &'static str,
        count_max: usize,
    ) -> Result<usize, LineError> {
        let before = *self;
        let count = self.number(part)?;
        let count = usize::try_from(count).ok().filter(|count| *count <= count_max);
        count.ok_or_else(|| before.error(Fault::TooMany { count_max }, part))
    }

    /// Skips the word `-` if it comes next, and returns whether it did.
    #[inline]
    pub(super) fn is_none(&mut self, part: &'static str) -> Result<bool, LineError> {
        let is_none = self.is_next(NONE);
        if is_none {
            self.close(part)?;
        }
        Ok(is_none)
    }

    /// Parses a part with `read`. `-` is `None`.
    #[inline]
    pub(super) fn option<T>(
        &mut self,
        part: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T, LineError>,
    ) -> Result<Option<T>, LineError> {
        if self.is_none(part)? { Ok(None) } else { read(self).map(Some) }
    }

    /// Parses a list as a word. `item` parses each item, without the comma.
    pub(super) fn list<T>(
        &mut self,
        part: &'static str,
        count_max: usize,
        mut item: impl FnMut(&mut Self) -> Result<T, LineError>,
    ) -> Result<Vec<T>, LineError> {
        let mut items = Vec::new();
        if self.is_none(part)? {
            return Ok(items);
        }
        loop {
            if items.len() == count_max {
                return Err(self.error(Fault::TooMany { count_max }, part));
            }
            items.push(item(self)?);
            if !self.is_next(b',') {
                return self.close(part).map(|()| items);
            }
        }
    }

    /// Parses a list of flags, which must be in the order of `names`. Returns which flags are set.
    pub(super) fn flags<const N: usize>(
        &mut self,
        part: &'static str,
        names: [&str; N],
    ) -> Result<[bool; N], LineError> {
        let before = *self;
        let word = self.word(part)?;
        if word == [NONE] {
            return Ok([false; N]);
        }
        let mut given = word.split(|byte| *byte == b',').peekable();
        let flags = names.map(|name| given.next_if(|word| *word == name.as_bytes()).is_some());
        match given.next() {
            None => Ok(flags),
            Some(_) => Err(before.error(Fault::Unknown, part)),
        }
    }

    /// Consumes lower-case letters and underscores: the name of an item, before its arguments.
    pub(super) fn name(&mut self) -> &'a [u8] {
        let left = self.left();
        let is_letter = |byte: &u8| byte.is_ascii_lowercase() || *byte == b'_';
        let len = left.iter().position(|byte| !is_letter(byte)).unwrap_or(left.len());
        self.at += len;
        left.get(..len).unwrap_or_default()
    }

    /// Unescapes a word of at least one byte.
    #[inline]
    pub(super) fn token(
        &mut self,
        part: &'static str,
        len_max: usize,
    ) -> Result<Cow<'a, [u8]>, LineError> {
        let before = *self;
        let text = self.word(part)?;
        before.unescape(text, Place::Key, part, len_max)
    }

    /// Unescapes the last part of a list's item, at least one byte.
    pub(super) fn item(
        &mut self,
        part: &'static str,
        len_max: usize,
    ) -> Result<Cow<'a, [u8]>, LineError> {
        let before = *self;
        let left = self.left();
        let len = left.iter().position(|byte| matches!(byte, b' ' | b',')).unwrap_or(left.len());
        if len == 0 {
            return Err(self.error(Fault::Missing, part));
        }
        self.at += len;
        before.unescape(left.get(..len).unwrap_or_default(), Place::Key, part, len_max)
    }

    /// Unescapes the rest of the line.
    #[inline]
    pub(super) fn value(
        &mut self,
        part: &'static str,
        len_max: usize,
    ) -> Result<Cow<'a, [u8]>, LineError> {
        let before = *self;
        let text = self.rest(part)?;
        before.unescape(text, Place::Value, part, len_max)
    }

    #[inline]
    fn unescape(
        mut self,
        text: &'a [u8],
        place: Place,
        part: &'static str,
        len_max: usize,
    ) -> Result<Cow<'a, [u8]>, LineError> {
        unescape(text, place, len_max).map_err(|refusal| match refusal {
            Refusal::TooLong(len) => self.error(Fault::TooLong { len, len_max }, part),
            Refusal::BadEscape(offset) => {
                self.at += offset;
                self.error(Fault::BadEscape, part)
            }
        })
    }

    /// Returns the rest of the line without unescaping it, and the position where it begins. The
    /// rest may have at most `len_max` bytes.
    pub(super) fn rest_as_spelled(
        &mut self,
        part: &'static str,
        len_max: usize,
    ) -> Result<(&'a [u8], Self), LineError> {
        let before = *self;
        let rest = self.rest(part)?;
        if rest.len() > len_max {
            return Err(before.error(Fault::TooLong { len: rest.len(), len_max }, part));
        }
        Ok((rest, before))
    }

    /// Returns this cursor, advanced by `len` bytes.
    pub(super) fn ahead(self, len: usize) -> Self {
        Self { at: self.at.saturating_add(len), ..self }
    }
}
