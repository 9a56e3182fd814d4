//! Assembles messages between servers from their lines: adds the records of a chunk or a report to its first line.
//!
//! ```text
//!  chunk 17 3 2.9 2                 2 records are missing
//!  record 2.7 - - put city Bern     1
//!  record 2.9 - - delete town       0: the chunk is complete
//! ```
//!
//! Each record has its own line. So no line is longer than one record, the connection's buffer
//! needs to hold only one record, and people can read a trace. The records kept between lines are
//! limited in number by `RECORD_COUNT_MAX`, and in size by [`RECORDS_LEN_MAX`] plus two records. No
//! memory is allocated for records before they arrive.
//!
//! A value may be sent unescaped before its record's line. [`Reader::read_bytes`] consumes such a
//! value piece by piece, as it arrives.

use protocol::Limits;

use super::error::{Fault, LineError};
use super::limits::{RECORD_COUNT_MAX, RECORDS_LEN_MAX};
use super::peer_lines::{Begun, read_first, refusal};
use super::record;
use super::words::Words;
use crate::message::{Message, SlotMessage, State};
use crate::types::{Bytes, Record};

/// If a value is at least this long, its bytes count as progress while they are still arriving
/// (R16).
const LARGE_VALUE_LEN_MIN: usize = 16 << 10;

/// Assembles the messages of one connection from its lines.
#[derive(Debug)]
pub struct Reader {
    limits: Limits,
    partial: Option<Partial>,
    /// The unescaped value that is arriving, and its total length.
    arriving: Option<(Vec<u8>, usize)>,
    /// The unescaped value for the next line.
    value: Option<Bytes>,
    /// How many bytes of an incomplete line have been searched for an LF already.
    searched_len: usize,
}

/// How much of its input [`Reader::read_bytes`] has consumed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consumed {
    /// The bytes consumed. The remaining bytes are an incomplete line, and must be passed in again
    /// with the bytes that follow.
    pub len: usize,
    /// How many of the consumed bytes belong to large unescaped values.
    pub value_len: usize,
}

/// A message that is still missing records.
#[derive(Debug)]
struct Partial {
    message: Message,
    owed_count: usize,
    records: Vec<Record>,
    /// The bytes of the records received so far.
    len: usize,
    /// The bytes of the largest record, which does not count against the limit: a part of a vote
    /// may contain a whole value (R110).
    largest_len: usize,
}

impl Reader {
    /// Returns a reader with these limits for keys and values.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, partial: None, arriving: None, value: None, searched_len: 0 }
    }

    /// Parses bytes as they arrive, and appends the messages that they complete.
    ///
    /// # Errors
    /// As [`read`](Self::read). The messages before the error are appended.
    pub fn read_bytes(
        &mut self,
        input: &[u8],
        messages: &mut Vec<Message>,
    ) -> Result<Consumed, LineError> {
        let (mut rest, mut value_len) = (input, 0);
        loop {
            if let Some((value, len)) = self.arriving.as_mut().filter(|it| it.0.len() < it.1) {
                let (taken, after) = rest.split_at(rest.len().min(*len - value.len()));
                if *len >= LARGE_VALUE_LEN_MIN {
                    value_len += taken.len();
                }
                if taken.len() == *len
                    && let [b'\n', after @ ..] = after
                {
                    // The value arrived in one piece, so it needs to be copied only once.
                    self.value = Some(taken.into());
                    self.arriving = None;
                    rest = after;
                } else {
                    value.extend_from_slice(taken);
                    rest = after;
                }
            }
            let searched_len = std::mem::take(&mut self.searched_len).min(rest.len());
            let found = memchr::memchr(b'\n', rest.get(searched_len..).unwrap_or_default());
            let Some(index) = found else {
                self.searched_len = rest.len();
                return Ok(Consumed { len: input.len() - rest.len(), value_len });
            };
            let (line, after) = rest.split_at(searched_len + index);
            messages.extend(self.read(line)?);
            rest = after.get(1..).unwrap_or_default();
        }
    }

    /// Parses a line without its LF. Returns a message if this line completes one.
    ///
    /// # Errors
    /// [`LineError`] if the line is invalid here. The unfinished message is dropped, and the caller must close the connection.
    #[inline]
    pub fn read(&mut self, line: &[u8]) -> Result<Option<Message>, LineError> {
        if self.arriving.is_some() || line.starts_with(b"value ") {
            return self.read_value_line(line).map(|()| None);
        }
        let read = self.read_message_line(line);
        match self.value.take() {
            Some(_) if read.is_ok() => Err(Words::new(line).error(Fault::Missing, "record")),
            _ => read,
        }
    }

    /// Parses the line that announces an unescaped value, or the empty line that follows the
    /// value's bytes.
    fn read_value_line(&mut self, line: &[u8]) -> Result<(), LineError> {
        const PART: &str = "value";
        let mut words = Words::new(line);
        match self.arriving.take() {
            Some((value, len)) if value.len() == len && line.is_empty() => {
                self.value = Some(value.into());
            }
            Some(_) => return Err(words.error(Fault::Unexpected, PART)),
            None if self.value.take().is_some() => {
                return Err(words.error(Fault::Missing, "record"));
            }
            None => {
                words.word(PART)?;
                let len = words.count(PART, self.limits.value_len_max)?;
                words.end(PART)?;
                self.arriving = Some((Vec::new(), len));
            }
        }
        Ok(())
    }

    #[inline]
    fn read_message_line(&mut self, line: &[u8]) -> Result<Option<Message>, LineError> {
        match self.partial.take() {
            None => match read_first(line, &self.limits, &mut self.value)? {
                Begun::Whole(message) => Ok(Some(message)),
                Begun::Owing(message, owed_count) => {
                    let records = Vec::new();
                    self.partial =
                        Some(Partial { message, owed_count, records, len: 0, largest_len: 0 });
                    Ok(None)
                }
            },
            Some(partial) => self.read_record_line(partial, line),
        }
    }

    /// Returns whether no message is unfinished, so that the connection may end without losing one.
    #[must_use]
    pub fn is_between_messages(&self) -> bool {
        self.partial.is_none() && self.arriving.is_none() && self.value.is_none()
    }

    fn read_record_line(
        &mut self,
        mut partial: Partial,
        line: &[u8],
    ) -> Result<Option<Message>, LineError> {
        let mut words = Words::new(line);
        let before = words;
        match words.word("record")? {
            b"record" => {}
            b"error" => return Err(refusal(line)),
            _ => return Err(before.error(Fault::Missing, "record")),
        }
        let len = partial.len - partial.largest_len;
        if len > RECORDS_LEN_MAX {
            let fault = Fault::TooLong { len, len_max: RECORDS_LEN_MAX };
            return Err(before.error(fault, "records"));
        }
        let record = record::read(&mut words, &self.limits, &mut self.value)?;
        partial.len += record.byte_len();
        partial.largest_len = partial.largest_len.max(record.byte_len());
        partial.records.push(record);
        partial.owed_count -= 1;
        if partial.owed_count == 0 {
            return Ok(Some(partial.whole()));
        }
        self.partial = Some(partial);
        Ok(None)
    }
}

impl Partial {
    fn whole(self) -> Message {
        assert!(self.records.len() <= RECORD_COUNT_MAX, "more records than can be announced");
        let mut message = self.message;
        let Message::Slot { body, .. } = &mut message else { return message };
        let records = match body {
            SlotMessage::Chunk { records, .. }
            | SlotMessage::Group { records, .. }
            | SlotMessage::State(State { records, .. }) => Some(records),
            SlotMessage::Repair(message) => message.records_mut(),
            _ => None,
        };
        if let Some(records) = records {
            *records = self.records;
        }
        message
    }
}
