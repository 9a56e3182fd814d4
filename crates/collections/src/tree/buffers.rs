//! The outermost elements of a long list, as its head stores them (R97).
//!
//! ```text
//! length | the left buffer | length | the right buffer
//! buffer: { length | element } …        the outermost element first
//! ```

use record_names::varint::{put_bytes, take_bytes};

use super::node::{digit_count, overwrite_front};
use crate::spares::ReusedBytes;

/// The elements at one end of a list.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: ReusedBytes,
    count: usize,
}

/// The elements at both ends of a list.
#[derive(Debug, Default)]
pub(crate) struct Buffers {
    pub(crate) left: Buffer,
    pub(crate) right: Buffer,
}

impl Buffer {
    /// Parses a buffer from the front of `head`. Returns `None` if an element is truncated.
    fn take(head: &mut &[u8]) -> Option<Self> {
        let bytes = take_bytes(head)?;
        let mut rest = bytes;
        let mut count = 0;
        while !rest.is_empty() {
            take_bytes(&mut rest)?;
            count += 1;
        }
        let mut buffer = Self { count, ..Self::default() };
        buffer.bytes.reserve(bytes.len());
        buffer.bytes.extend_from_slice(bytes);
        Some(buffer)
    }

    #[inline]
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the buffer's size in a head, in bytes.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the elements, the outermost first.
    #[inline]
    pub(crate) fn elements(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || take_bytes(&mut rest))
    }

    /// Adds an element on the outside.
    pub(crate) fn push_outer(&mut self, element: &[u8]) {
        let old_len = self.len();
        let added_len = digit_count(element.len()) + element.len();
        self.bytes.reserve(added_len);
        self.bytes.resize(old_len + added_len, 0);
        self.bytes.copy_within(..old_len, added_len);
        overwrite_front(element.len(), self.bytes.split_at_mut(added_len).0)
            .copy_from_slice(element);
        self.count += 1;
    }

    /// Adds an element on the inside.
    #[inline]
    pub(crate) fn push_inner(&mut self, element: &[u8]) {
        self.bytes.reserve(digit_count(element.len()) + element.len());
        put_bytes(element, &mut self.bytes);
        self.count += 1;
    }

    /// Removes up to `count_max` of the outermost elements, and passes them to `take`. Returns how
    /// many were removed.
    pub(crate) fn pop(&mut self, count_max: usize, mut take: impl FnMut(&[u8])) -> usize {
        let count = count_max.min(self.count);
        let mut rest = &self.bytes[..];
        for _ in 0..count {
            take(take_bytes(&mut rest).unwrap_or_default());
        }
        let popped_len = self.len() - rest.len();
        self.bytes.drain(..popped_len);
        self.count -= count;
        count
    }
}

impl Buffers {
    /// Parses the buffers at the end of a head. Returns `None` if they are malformed.
    #[inline]
    pub(super) fn parse(mut rest: &[u8]) -> Option<Self> {
        let left = Buffer::take(&mut rest)?;
        let right = Buffer::take(&mut rest)?;
        rest.is_empty().then_some(Self { left, right })
    }

    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        put_bytes(&self.left.bytes, out);
        put_bytes(&self.right.bytes, out);
    }

    /// Returns the number of elements in both buffers.
    #[inline]
    pub(crate) fn count(&self) -> usize {
        self.left.count + self.right.count
    }

    /// Returns the size of both buffers' elements in a head, in bytes.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.left.len() + self.right.len()
    }
}
