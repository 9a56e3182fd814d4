//! Lists the elements of a collection that lies wholly in its head, without opening it.

use crate::members::{ORDER_LEN, parts};
use crate::tree::{Head, Kind};

/// The length in bytes of a key's sorting prefix, if that prefix is a score or an integer in a
/// compact set.
const NUMBER_LEN: usize = 8;

/// A collection that has elements, but no pages, buffers or expiring fields.
pub struct SmallCollection(Head);

impl SmallCollection {
    /// Parses `value` as the head of a small collection. Returns `None` if it is anything else.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let head = Head::parse(value)?;
        let is_plain = !head.has_expiring_fields && head.buffered_count == 0;
        (is_plain && head.main.leaf_entries()?.len() > 0).then_some(Self(head))
    }

    /// Returns the collection's type.
    #[must_use]
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Calls `visit` with each member and its value or [score](crate::scores::decode). The elements
    /// of a list are values without members.
    pub fn each(&self, mut visit: impl FnMut(&[u8], &[u8])) {
        for (key, value) in self.0.main.leaf_entries().into_iter().flatten() {
            match self.0.kind {
                Kind::Set if !self.0.has_meta => visit(parts(key, NUMBER_LEN).1, value),
                Kind::Set | Kind::Hash => visit(parts(key, ORDER_LEN).1, value),
                Kind::SortedSet => {
                    let (score, member) = parts(key, NUMBER_LEN);
                    visit(member, score);
                }
                Kind::List | Kind::Stream | Kind::String => visit(key, value),
            }
        }
    }
}
