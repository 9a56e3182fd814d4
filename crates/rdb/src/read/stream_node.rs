//! Reads the entries in one node of a stream: an id of 16 bytes, and a listpack.
//!
//! ```text
//!   head    live entries │ deleted entries │ field count │ field … │ 0
//!   entry   flags │ ms │ sequence │ field count │ (field, value) … │ word count
//!           flags │ ms │ sequence │ value … │ word count          if it has the head's fields
//! ```
//!
//! An entry's id is stored as its difference from the node's id.

use super::input::Input;
use super::packed::{Packed, Packing};
use crate::codes::entry_flag;
use crate::element::Id;
use crate::error::{Error, Result, ensure};

/// The maximum number of fields in an entry. An unpacked field takes about thirty times as much
/// memory as a packed one.
const FIELD_COUNT_MAX: usize = 1 << 19;

pub(super) struct Node {
    base: Id,
    fields: Vec<Vec<u8>>,
    words: Packed,
    /// The number of live entries that have not been read.
    left_count: i64,
}

impl Node {
    pub(super) fn read(input: &mut Input<'_>) -> Result<Self> {
        let base = input.string()?.try_into().or(Err(Error::Damaged { expected: "an id" }))?;
        let mut words = Packed::open(Packing::Listpack, input.string()?)?;
        let left_count = words.integer()?;
        words.skip(1)?;
        let count = field_count(words.integer()?)?;
        let fields = (0..count).map(|_| words.bytes()).collect::<Result<_>>()?;
        ensure(left_count >= 0 && words.integer()? == 0, "the head of a stream's node")?;
        Ok(Self { base: Id::from_bytes(base), fields, words, left_count })
    }

    /// Returns the next live entry: its id, and its fields and values.
    pub(super) fn next(&mut self) -> Result<Option<(Id, Vec<Vec<u8>>)>> {
        while self.words.has_more()? {
            let flags = self.words.integer()?;
            let ms = self.base.ms.wrapping_add_signed(self.words.integer()?);
            let sequence = self.base.sequence.wrapping_add_signed(self.words.integer()?);
            let has_same_fields = flags & entry_flag::SAME_FIELDS != 0;
            let word_count = match has_same_fields {
                true => self.fields.len(),
                false => 2 * field_count(self.words.integer()?)?,
            };
            if flags & entry_flag::DELETED != 0 {
                self.words.skip(word_count + 1)?;
                continue;
            }
            ensure(word_count > 0, "an entry with a field")?;
            let mut words = Vec::new();
            for index in 0..word_count {
                if has_same_fields {
                    words.extend(self.fields.get(index).cloned());
                }
                words.push(self.words.bytes()?);
            }
            self.words.skip(1)?;
            self.left_count -= 1;
            return Ok(Some((Id { ms, sequence }, words)));
        }
        ensure(self.left_count == 0, "as many entries as their node announces")?;
        Ok(None)
    }
}

fn field_count(number: i64) -> Result<usize> {
    let count = usize::try_from(number).ok().filter(|count| *count <= FIELD_COUNT_MAX);
    count.ok_or(Error::Damaged { expected: "an entry with at most 524,288 fields" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_fields_in_an_entry_is_limited() {
        assert_eq!(field_count(524_288).unwrap(), FIELD_COUNT_MAX);
        assert!(field_count(524_289).is_err());
        assert!(field_count(-1).is_err());
    }
}
