//! The binary encoding of transaction steps and records.
//!
//! | type | bytes |
//! |---|---|
//! | a number | seven bits in each byte, the lowest first; the high bit says that more follow |
//! | bytes, a list | the length or count, then the items |
//! | an option, an enum | one byte for the case, then its fields |
//! | a struct, a pair | its fields in order |
//!
//! These types are also stored on disk, so their encodings must stay readable.

use crate::map::slot_set::SlotSet;
use crate::types::{Bytes, Lsn, SlotId};

/// Initial buffer size. Most steps and votes fit without a reallocation.
const USUAL_LEN: usize = 256;

/// A type with a binary encoding.
pub trait Wire: Sized {
    /// Appends the encoded value to `out`.
    fn put(&self, out: &mut Vec<u8>);

    /// Decodes a value from the front of `input`. Returns `None` if the bytes are invalid.
    fn take(input: &mut &[u8]) -> Option<Self>;

    /// Returns the encoded value.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(USUAL_LEN);
        self.put(&mut out);
        out
    }

    /// Decodes a value that fills all of `input`.
    fn from_bytes(mut input: &[u8]) -> Option<Self> {
        Self::take(&mut input).filter(|_| input.is_empty())
    }
}

/// Implements [`Wire`] for a struct by its fields, or for an enum by its cases.
macro_rules! wire {
    (struct $name:ident { $($field:ident),* }) => {
        impl $crate::txn::codec::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::txn::codec::Wire::put(&self.$field, out);)*
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: $crate::txn::codec::Wire::take(input)?),* })
            }
        }
    };
    (enum $name:ident { $($tag:literal => $case:ident $(($($field:ident),*))?,)* }) => {
        impl $crate::txn::codec::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$case $(($($field),*))? => {
                        out.push($tag);
                        $($($crate::txn::codec::Wire::put($field, out);)*)?
                    })*
                }
            }

            fn take(input: &mut &[u8]) -> Option<Self> {
                match input.split_off_first()? {
                    $($tag => {
                        $($(let $field = $crate::txn::codec::Wire::take(input)?;)*)?
                        Some(Self::$case $(($($field),*))?)
                    })*
                    _ => None,
                }
            }
        }
    };
}
pub(crate) use wire;

impl Wire for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        record_names::varint::put_number(*self, out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        record_names::varint::take_number(input)
    }
}

impl Wire for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        input.split_off_first().filter(|byte| **byte <= 1).map(|byte| *byte == 1)
    }
}

impl Wire for Lsn {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        u64::take(input).map(Self)
    }
}

impl Wire for SlotId {
    fn put(&self, out: &mut Vec<u8>) {
        u64::from(self.index()).put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Self::new(u64::take(input)?.try_into().ok()?)
    }
}

impl Wire for SlotSet {
    fn put(&self, out: &mut Vec<u8>) {
        self.put_bits(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Self::take_bits(input)
    }
}

impl Wire for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        out.extend_from_slice(self);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let len = usize::try_from(u64::take(input)?).ok()?;
        input.split_off(..len).map(Self::from)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|some| some.put(out));
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        if bool::take(input)? { T::take(input).map(Some) } else { Some(None) }
    }
}

/// The most items for which a list allocates memory before decoding them, because its count may be
/// false.
const RESERVED_COUNT_MAX: u64 = 256;

impl<T: Wire> Wire for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    /// Every item takes at least one byte, so a false count fails at the end of the input.
    fn take(input: &mut &[u8]) -> Option<Self> {
        let count = u64::take(input)?;
        let mut items = Self::with_capacity(usize::try_from(count.min(RESERVED_COUNT_MAX)).ok()?);
        for _ in 0..count {
            items.push(T::take(input)?);
        }
        Some(items)
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        Some((A::take(input)?, B::take(input)?))
    }
}
