//! The dynamically typed values that the properties of a row hold.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::arguments::parse_number;
use crate::content::number_text;

/// The overhead of an allocation: an `Arc`'s counters, and the allocator's header.
const ALLOCATION_LEN: usize = 32;

/// The value of a property.
///
/// Values have a total order: null, numbers, texts, lists. `-0` equals `0`, and `nan` is the
/// highest number and equals itself.
#[derive(Clone, Debug)]
pub enum Value {
    /// JSON's `null`, or the result of a function or group that has no value.
    Null,
    /// A number.
    Number(f64),
    /// Any bytes.
    Text(Arc<[u8]>),
    /// The result of `split`, `TOLIST` or `RANDOM_SAMPLE`.
    List(Arc<[Value]>),
}

/// Returns the canonical form of a number, so that numbers which count as equal have the same bits.
fn canonical(number: f64) -> f64 {
    if number.is_nan() { f64::NAN.abs() } else { number + 0.0 }
}

impl Value {
    pub(super) fn text(bytes: &[u8]) -> Self {
        Self::Text(bytes.into())
    }

    pub(super) fn from_bool(is_true: bool) -> Self {
        Self::Number(u8::from(is_true).into())
    }

    pub(super) fn from_count(count: usize) -> Self {
        Self::Number(count as f64)
    }

    /// Returns the value as a number, parsing it if it is a text.
    pub(super) fn to_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => parse_number(text),
            Self::Null | Self::List(_) => None,
        }
    }

    /// Returns the value as text. A number is formatted as in Redis, and null and lists give an
    /// empty text.
    #[must_use]
    pub fn to_text(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Number(number) if number.is_nan() => b"nan".into(),
            Self::Number(number) => number_text(canonical(*number)).into(),
            Self::Text(text) => Cow::Borrowed(text),
            Self::Null | Self::List(_) => b"".into(),
        }
    }

    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) => !items.is_empty(),
        }
    }

    /// Returns the items of a list, or any other value as the only item.
    pub(super) fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    /// Returns about how many bytes a copy of the value would hold.
    pub(super) fn memory_len(&self) -> usize {
        let heap_len = match self {
            Self::Null | Self::Number(_) => 0,
            Self::Text(text) => ALLOCATION_LEN + text.len(),
            Self::List(items) => ALLOCATION_LEN + items.iter().map(Self::memory_len).sum::<usize>(),
        };
        size_of::<Self>() + heap_len
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Number(_) => 1,
            Self::Text(_) => 2,
            Self::List(_) => 3,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(one), Self::Number(other)) => {
                canonical(*one).total_cmp(&canonical(*other))
            }
            (Self::Text(one), Self::Text(other)) => one.cmp(other),
            (Self::List(one), Self::List(other)) => one.cmp(other),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rank().hash(state);
        match self {
            Self::Null => {}
            Self::Number(number) => canonical(*number).to_bits().hash(state),
            Self::Text(text) => text.hash(state),
            Self::List(items) => items.hash(state),
        }
    }
}
