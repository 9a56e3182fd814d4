//! Reads the elements of one value, in any encoding.
//!
//! Except for a stream, a value is a sequence of *units*. A unit is either one element, or a
//! *node*: a string with several elements packed into it.

use super::foreign::{ModuleValue, read_module_value};
use super::input::Input;
use super::packed::{Packed, Packing};
use super::stream::StreamReader;
use crate::codes::{Dialect, encoding};
use crate::element::{Element, Kind};
use crate::error::{Error, Result, ensure};
use crate::spool::Storage;

/// The tags before the nodes of a list.
const PLAIN_NODE: u64 = 1;
const PACKED_NODE: u64 = 2;

/// A value that is being read.
pub(super) enum ValueReader {
    Units(Units),
    Stream(Box<StreamReader>),
    /// The text of a document, until it is taken.
    Document(Option<Vec<u8>>),
}

pub(super) struct Units {
    code: u8,
    kind: Kind,
    /// How the units are packed, or `None` if each unit is one element.
    packing: Option<Packing>,
    left_count: u64,
    node: Option<Packed>,
    /// The base time: the expiry times of fields are stored relative to it.
    earliest_ms: u64,
}

impl ValueReader {
    /// Starts reading a value whose encoding is `code`.
    pub(super) fn open(
        code: u8,
        dialect: Dialect,
        storage: Storage,
        input: &mut Input<'_>,
    ) -> Result<Self> {
        if code == encoding::MODULE
            && let ModuleValue::Document(text) = read_module_value(input)?
        {
            return Ok(Self::Document(Some(text)));
        }
        let (kind, packing) = layout(code, dialect).ok_or(Error::Unsupported { code })?;
        if kind == Kind::Stream {
            return Ok(Self::Stream(Box::new(StreamReader::open(code, storage, input)?)));
        }
        let earliest_ms = match code {
            encoding::HASH_EXPIRING | encoding::HASH_EXPIRING_LISTPACK => input.time_ms()?,
            _ => 0,
        };
        let left_count = match (code, packing) {
            (encoding::LIST_ZIPLISTS | encoding::LIST_NODES, _) => input.number()?,
            (encoding::STRING, _) | (_, Some(_)) => 1,
            (_, None) => input.number()?,
        };
        Ok(Self::Units(Units { code, kind, packing, left_count, node: None, earliest_ms }))
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Units(units) => units.kind,
            Self::Stream(_) => Kind::Stream,
            Self::Document(_) => Kind::Document,
        }
    }

    pub(super) fn next(&mut self, input: &mut Input<'_>) -> Result<Option<Element>> {
        match self {
            Self::Units(units) => units.next(input),
            Self::Stream(stream) => stream.next(input),
            Self::Document(text) => Ok(text.take().map(Element::Bytes)),
        }
    }
}

fn layout(code: u8, dialect: Dialect) -> Option<(Kind, Option<Packing>)> {
    Some(match code {
        encoding::STRING => (Kind::String, None),
        encoding::LIST => (Kind::List, None),
        encoding::LIST_ZIPLIST | encoding::LIST_ZIPLISTS => (Kind::List, Some(Packing::Ziplist)),
        encoding::LIST_NODES => (Kind::List, Some(Packing::Listpack)),
        encoding::SET => (Kind::Set, None),
        encoding::SET_INTSET => (Kind::Set, Some(Packing::Intset)),
        encoding::SET_LISTPACK => (Kind::Set, Some(Packing::Listpack)),
        encoding::SORTED_SET | encoding::SORTED_SET_TEXT => (Kind::SortedSet, None),
        encoding::SORTED_SET_ZIPLIST => (Kind::SortedSet, Some(Packing::Ziplist)),
        encoding::SORTED_SET_LISTPACK => (Kind::SortedSet, Some(Packing::Listpack)),
        encoding::HASH => (Kind::Hash, None),
        encoding::HASH_ZIPLIST => (Kind::Hash, Some(Packing::Ziplist)),
        encoding::HASH_LISTPACK => (Kind::Hash, Some(Packing::Listpack)),
        encoding::STREAM | encoding::STREAM_COUNTERS | encoding::STREAM_ACTIVE_TIMES => {
            (Kind::Stream, None)
        }
        encoding::VALKEY_HASH_EXPIRING if dialect == Dialect::Valkey => (Kind::Hash, None),
        _ if dialect == Dialect::Valkey => return None,
        encoding::HASH_EXPIRING => (Kind::Hash, None),
        encoding::HASH_EXPIRING_LISTPACK => (Kind::Hash, Some(Packing::Listpack)),
        encoding::STREAM_PRODUCERS | encoding::STREAM_RELEASED => (Kind::Stream, None),
        _ => return None,
    })
}

impl Units {
    fn next(&mut self, input: &mut Input<'_>) -> Result<Option<Element>> {
        loop {
            if let Some(node) = &mut self.node
                && node.has_more()?
            {
                return packed_element(self.code, self.kind, node).map(Some);
            }
            if self.left_count == 0 {
                return Ok(None);
            }
            self.left_count -= 1;
            let Some(packing) = self.packing else { return self.plain_element(input).map(Some) };
            if self.code == encoding::LIST_NODES {
                match input.number()? {
                    PLAIN_NODE => return self.plain_element(input).map(Some),
                    other => ensure(other == PACKED_NODE, "a node of a list")?,
                }
            }
            self.node = Some(Packed::open(packing, input.string()?)?);
        }
    }

    fn plain_element(&self, input: &mut Input<'_>) -> Result<Element> {
        match self.code {
            encoding::SORTED_SET => scored(input.string()?, f64::from_le_bytes(input.array()?)),
            encoding::SORTED_SET_TEXT => {
                let member = input.string()?;
                let score = match input.byte()? {
                    253 => f64::NAN,
                    254 => f64::INFINITY,
                    255 => f64::NEG_INFINITY,
                    len => parse_score(&input.bytes(len.into())?),
                };
                scored(member, score)
            }
            _ if self.kind == Kind::Hash => self.plain_field(input),
            _ => input.string().map(Element::Bytes),
        }
    }

    fn plain_field(&self, input: &mut Input<'_>) -> Result<Element> {
        let mut expires_at_ms = None;
        if self.code == encoding::HASH_EXPIRING {
            // 0 means no expiry, and 1 means `earliest_ms`.
            let later_ms = input.number()?.checked_sub(1);
            expires_at_ms = later_ms.map(|ms| ms.wrapping_add(self.earliest_ms));
            ensure(expires_at_ms.is_none_or(|ms| i64::try_from(ms).is_ok()), "a deadline")?;
        }
        let name = input.string()?;
        let value = input.string()?;
        if self.code == encoding::VALKEY_HASH_EXPIRING {
            // -1 means no expiry.
            expires_at_ms = i64::from_le_bytes(input.array()?).try_into().ok();
        }
        Ok(Element::Field { name, value, expires_at_ms })
    }
}

fn packed_element(code: u8, kind: Kind, node: &mut Packed) -> Result<Element> {
    let first = node.bytes()?;
    match kind {
        Kind::SortedSet => scored(first, parse_score(&node.bytes()?)),
        Kind::Hash => {
            let value = node.bytes()?;
            let ms = if code == encoding::HASH_EXPIRING_LISTPACK { node.integer()? } else { 0 };
            ensure(ms >= 0, "a deadline")?;
            let expires_at_ms = (ms > 0).then_some(ms.cast_unsigned());
            Ok(Element::Field { name: first, value, expires_at_ms })
        }
        _ => Ok(Element::Bytes(first)),
    }
}

/// Parses a score. Returns NaN if the text is not a number.
fn parse_score(text: &[u8]) -> f64 {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN)
}

fn scored(member: Vec<u8>, score: f64) -> Result<Element> {
    ensure(!score.is_nan(), "a score")?;
    Ok(Element::Scored { member, score })
}
