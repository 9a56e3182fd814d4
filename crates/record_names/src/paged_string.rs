//! Reads a string that is stored in pages (R91), for code that runs no Redis commands.
//!
//! ```text
//! head   | the reserved prefix 12 | 7 | id 16 | highest page number | number of pages | layout | root | empty root |
//! layout | length of the string | length of a chunk |
//! entry  | key: the chunk's number 4, big-endian | value: its bytes, without zeros at the end |
//! ```
//!
//! A chunk of zeros has no entry. `collections/tree/` describes heads and pages, and
//! `collections/string.rs` writes them.

use bitcask::Config;
use bitcask::reserved::{PAGED_STRING, PREFIX};

use crate::PagesId;
use crate::varint::{take_bytes, take_len, take_number};

/// A callback that returns the first of the given pages, if it can be read. The other pages will be
/// requested next.
pub type ReadPage<'r> = &'r mut dyn FnMut(PagesId, &[u64]) -> Option<Vec<u8>>;

/// How a string is divided into chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringLayout {
    /// The length of the string, in bytes.
    pub len: usize,
    /// How many bytes of the string each chunk covers.
    pub chunk_len: usize,
}

/// The head of a string that is stored in pages.
#[derive(Clone, Copy, Debug)]
pub struct PagedString<'h> {
    /// The string's length and chunks.
    pub layout: StringLayout,
    pub(crate) id: Option<PagesId>,
    pub(crate) root: &'h [u8],
}

impl StringLayout {
    /// Parses the layout in the meta bytes of a head. Returns `None` if the layout is impossible.
    #[must_use]
    pub fn parse(mut meta: &[u8]) -> Option<Self> {
        let len = take_len(&mut meta)?;
        let chunk_len = take_len(&mut meta)?;
        let is_possible = chunk_len > 0 && len.max(chunk_len) <= Config::VALUE_LEN_CEILING;
        is_possible.then_some(Self { len, chunk_len })
    }

    /// Copies a stored chunk into `part`, which holds the string's bytes from `offset` on. Bytes of
    /// the chunk outside `part` are left out.
    pub fn copy_chunk(self, key: &[u8], chunk: &[u8], offset: usize, part: &mut [u8]) {
        let Ok(number) = key.try_into().map(u32::from_be_bytes) else { return };
        let start = self.chunk_len.saturating_mul(number as usize);
        let from = chunk.get(offset.saturating_sub(start)..).unwrap_or_default();
        let to = part.get_mut(start.saturating_sub(offset)..).unwrap_or_default();
        let len = from.len().min(to.len());
        to.split_at_mut(len).0.copy_from_slice(from.split_at(len).0);
    }
}

impl<'h> PagedString<'h> {
    /// Parses a value as the head of a paged string. Returns `None` if it is not one.
    #[must_use]
    #[inline]
    pub fn parse(value: &'h [u8]) -> Option<Self> {
        let rest = value.strip_prefix(&PREFIX)?.strip_prefix(&[PAGED_STRING])?;
        Self::parse_fields(PagesId::in_head(value), rest.get(size_of::<PagesId>()..)?)
    }

    fn parse_fields(id: Option<PagesId>, mut rest: &'h [u8]) -> Option<Self> {
        let _last_page = take_number(&mut rest)?;
        let _page_count = take_number(&mut rest)?;
        let layout = StringLayout::parse(take_bytes(&mut rest)?)?;
        Some(Self { layout, id, root: take_bytes(&mut rest)? })
    }

    /// Returns the whole string, unless a page is missing or malformed. The pages must be from the
    /// same point in time as the head.
    pub fn read(&self, read_page: ReadPage<'_>) -> Option<Vec<u8>> {
        let mut string = vec![0; self.layout.len];
        self.read_node(self.root, read_page, &mut string)?;
        Some(string)
    }

    fn read_node(&self, node: &[u8], read_page: ReadPage<'_>, string: &mut [u8]) -> Option<()> {
        let (&level, mut rest) = node.split_first()?;
        let mut children = Vec::new();
        while !rest.is_empty() {
            let key_len = take_len(&mut rest)?;
            let value_len = take_len(&mut rest)?;
            let key = rest.split_off(..key_len)?;
            let mut value = rest.split_off(..value_len)?;
            if level == 0 {
                self.layout.copy_chunk(key, value, 0, string);
            } else {
                children.push(take_number(&mut value)?);
            }
        }
        for index in 0..children.len() {
            let child = read_page(self.id?, children.get(index..)?)?;
            if child.first() != Some(&(level - 1)) {
                return None;
            }
            self.read_node(&child, read_page, string)?;
        }
        Some(())
    }
}
