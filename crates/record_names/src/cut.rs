//! Subtrees that were detached from a collection, and wait for the sweep to delete them (R64).
//!
//! Such a set of subtrees is a *cut*. It is stored as an *anchor*, the kind of record by which the
//! sweep finds pages. The cut's anchor has an id of its own, which has no pages. Unlike the value
//! of other anchors, its value is not a key's name:
//!
//! ```text
//! the reserved prefix 12 | p | id of the collection's pages 16 | { level 1 | page number 8 } …
//! ```

use crate::PagesId;
use crate::varint::{take_len, take_number};

/// A page with all pages below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subtree {
    /// The page's level: 0 for a leaf.
    pub level: u8,
    /// The number of the page.
    pub page: u64,
}

/// Subtrees that no head reaches any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The id of the subtrees' pages.
    pub id: PagesId,
    /// The subtrees.
    pub subtrees: Vec<Subtree>,
}

impl Cut {
    /// The maximum number of subtrees in a cut, which is then as large as a page.
    pub const SUBTREE_COUNT_MAX: usize = 100;

    /// Parses an anchor's value as a cut. Returns `None` if it is not one.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let id = PagesId::in_name(value)?;
        let (entries, []) = value.strip_prefix(&*id.page(0))?.as_chunks() else { return None };
        let subtree =
            |&[level, ref page @ ..]: &[u8; 9]| Subtree { level, page: u64::from_be_bytes(*page) };
        Some(Self { id, subtrees: entries.iter().map(subtree).collect() })
    }

    /// Encodes the cut as the value of its anchor.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.id.page(0);
        for subtree in &self.subtrees {
            bytes.push(subtree.level);
            bytes.extend(subtree.page.to_be_bytes());
        }
        bytes
    }
}

impl Subtree {
    /// Returns the subtree's children, if `page` is an inner page of the subtree's level.
    /// `collections/tree/node.rs` describes the format.
    #[must_use]
    pub fn children(self, page: &[u8]) -> Option<Vec<Self>> {
        let level = self.level.checked_sub(1)?;
        let mut rest = page.strip_prefix(&[self.level])?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let key_len = take_len(&mut rest)?;
            let value_len = take_len(&mut rest)?;
            rest.split_off(..key_len)?;
            children.push(Self { level, page: take_number(&mut rest.split_off(..value_len)?)? });
        }
        Some(children)
    }
}
