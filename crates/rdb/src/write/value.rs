//! Collects the elements of a value, and then writes it. The value must be buffered because its
//! count and its encoding come first in the output, and depend on all elements.

use std::io::{self, BufReader, Write};

use super::length_form::LengthForm;
use super::output::Output as _;
use super::stream::StreamWriter;
use crate::codes::{encoding, module, version};
use crate::element::{Element, Kind};
use crate::error::{Error, Result};
use crate::read::input::Counted;
use crate::spool::{Spool, Storage};

pub(super) struct ValueWriter {
    kind: Kind,
    count: u64,
    /// The encoded elements. Each hash field is preceded by its expiry time, or by 0.
    body: Spool,
    /// The earliest expiry time of any field.
    earliest_ms: Option<u64>,
    stream: StreamWriter,
}

impl ValueWriter {
    pub(super) fn new(kind: Kind, storage: Storage, form: LengthForm) -> Self {
        let stream = StreamWriter::new(storage, form);
        Self { kind, count: 0, body: Spool::new(storage), earliest_ms: None, stream }
    }

    pub(super) fn add(&mut self, element: &Element) -> Result<()> {
        self.count += 1;
        match (self.kind, element) {
            (Kind::Stream, _) => self.stream.add(element)?,
            (Kind::String, Element::Bytes(bytes)) if self.count == 1 => self.body.string(bytes)?,
            (Kind::Document, Element::Bytes(text)) if self.count == 1 => {
                self.body.number(module::DOCUMENT)?;
                self.body.number(module::STRING)?;
                self.body.string(text)?;
                self.body.number(module::END)?;
            }
            (Kind::List | Kind::Set, Element::Bytes(bytes)) => self.body.string(bytes)?,
            (Kind::SortedSet, Element::Scored { member, score }) if !score.is_nan() => {
                self.body.string(member)?;
                self.body.write_all(&score.to_le_bytes())?;
            }
            (Kind::Hash, Element::Field { name, value, expires_at_ms }) => {
                let deadline_ms = expires_at_ms.map(|ms| ms.max(1));
                self.earliest_ms = self.earliest_ms.into_iter().chain(deadline_ms).min();
                self.body.number(deadline_ms.unwrap_or(0))?;
                self.body.string(name)?;
                self.body.string(value)?;
            }
            _ => return Err(Error::Unwritable { expected: "an element of the value's type" }),
        }
        Ok(())
    }

    /// Returns the oldest encoding that holds the elements.
    pub(super) fn encoding(&self) -> u8 {
        match self.kind {
            Kind::String => encoding::STRING,
            Kind::Document => encoding::MODULE,
            Kind::List => encoding::LIST,
            Kind::Set => encoding::SET,
            Kind::SortedSet => encoding::SORTED_SET,
            Kind::Hash if self.earliest_ms.is_some() => encoding::HASH_EXPIRING,
            Kind::Hash => encoding::HASH,
            Kind::Stream if self.stream.needs_counters() => encoding::STREAM_COUNTERS,
            Kind::Stream => encoding::STREAM,
        }
    }

    /// Returns the oldest format version that supports the value's encoding.
    pub(super) fn version(&self) -> u16 {
        match self.encoding() {
            encoding::HASH_EXPIRING => version::FIELD_EXPIRY,
            encoding::STREAM_COUNTERS => version::STREAM_COUNTERS,
            _ => version::PLAIN,
        }
    }

    pub(super) fn finish(mut self, out: &mut dyn Write) -> Result<()> {
        match self.kind {
            Kind::Stream => return self.stream.finish(out),
            _ if self.count == 0 => return Err(Error::Unwritable { expected: "an element" }),
            Kind::Hash => return self.finish_hash(out),
            Kind::String | Kind::Document => {}
            Kind::List | Kind::Set | Kind::SortedSet => out.number(self.count)?,
        }
        io::copy(&mut self.body, out)?;
        Ok(())
    }

    fn finish_hash(self, out: &mut dyn Write) -> Result<()> {
        if let Some(earliest_ms) = self.earliest_ms {
            out.time_ms(earliest_ms)?;
        }
        out.number(self.count)?;
        let mut body = Counted::new(BufReader::new(self.body), u64::MAX);
        let fields = body.input();
        for _ in 0..self.count {
            match (fields.number()?, self.earliest_ms) {
                (_, None) => {}
                (0, Some(_)) => out.number(0)?,
                (deadline_ms, Some(earliest_ms)) => out.number(deadline_ms - earliest_ms + 1)?,
            }
            out.string(&fields.string()?)?;
            out.string(&fields.string()?)?;
        }
        Ok(())
    }
}
