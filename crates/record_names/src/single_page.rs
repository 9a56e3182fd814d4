//! A string that is stored entirely in one page, so that a new expiry writes only its head (R91).
//!
//! Such a string is a [string in pages](crate::PagedString) with one chunk, so any code that reads
//! paged strings reads it too. This file knows the exact format, and finds the string without
//! building a tree or making a copy.
//!
//! ```text
//! head   | the reserved prefix 12 | 7 | id 16 | 1 | 1 | layout | root with one child | empty root |
//! page 1 | level 0 | 4 | length of the string | 4 zeros | the string |
//! ```
//!
//! The page is never written again, and its id is never used again. So a reader that has seen the
//! head may read the page at any later time, and finds the same string or nothing.

use bitcask::reserved::{PAGED_STRING, PREFIX};

use crate::varint::{put_bytes, put_number, take_len};
use crate::{PageName, PagedString, PagesId};

/// The number of the page.
const PAGE_NUMBER: u8 = 1;

/// The encoded root: level 1, an empty key, and a value of two bytes, which are the page's number
/// and its count of one entry.
const ROOT: [u8; 5] = [1, 0, 2, PAGE_NUMBER, 1];

/// A tree without entries.
const EMPTY_ROOT: [u8; 1] = [0];

/// The page begins with its level, and the length of its entry's key.
const PAGE_START: [u8; 2] = [0, 4];

/// The key of the first chunk.
const CHUNK_KEY: [u8; 4] = [0; 4];

/// The maximum size of the page besides its string, in bytes.
const PAGE_EXTRA_LEN_MAX: usize = 16;

/// The location of a string that is stored in a single page.
#[derive(Clone, Copy, Debug)]
pub struct SinglePage {
    /// The id of the page and of its anchor.
    pub id: PagesId,
    /// The length of the string, in bytes.
    pub len: usize,
}

impl SinglePage {
    /// Returns the page that a value names, if the value is the head of such a string.
    #[must_use]
    #[inline]
    pub fn in_head(value: &[u8]) -> Option<Self> {
        let PagedString { layout, id, root } = PagedString::parse(value)?;
        if layout.chunk_len != layout.len || root != ROOT {
            return None;
        }
        Some(Self { id: id?, len: layout.len })
    }

    /// Returns the name of the page.
    #[must_use]
    pub fn name(self) -> PageName {
        self.id.page_name(PAGE_NUMBER.into())
    }

    /// Returns the string in the page's bytes. Returns `None` if the bytes have another format;
    /// only [`PagedString::read`] can then tell whether they are damaged.
    #[must_use]
    pub fn string_in(self, page: &[u8]) -> Option<&[u8]> {
        let mut rest = page.strip_prefix(&PAGE_START)?;
        let len = take_len(&mut rest)?;
        rest.strip_prefix(&CHUNK_KEY).filter(|string| string.len() == len && len == self.len)
    }

    /// Returns the bytes of the head.
    #[must_use]
    pub fn to_head(self) -> Vec<u8> {
        let mut layout = Vec::new();
        put_number(self.len as u64, &mut layout);
        put_number(self.len as u64, &mut layout);
        let page_count = 1;
        let mut head =
            [&PREFIX[..], &[PAGED_STRING], &self.id.0.to_be_bytes(), &[PAGE_NUMBER, page_count]]
                .concat();
        for field in [&layout[..], &ROOT, &EMPTY_ROOT] {
            put_bytes(field, &mut head);
        }
        head
    }

    /// Encodes a string as a single page.
    #[must_use]
    pub fn page_of(string: &[u8]) -> Vec<u8> {
        let mut page = Vec::with_capacity(PAGE_EXTRA_LEN_MAX + string.len());
        page.extend_from_slice(&PAGE_START);
        put_number(string.len() as u64, &mut page);
        page.extend_from_slice(&CHUNK_KEY);
        page.extend_from_slice(string);
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_page_keeps_its_bytes_and_is_read_like_any_string_in_pages_r91() {
        let string = b"ab\0";
        let head = SinglePage { id: PagesId(9), len: string.len() }.to_head();
        let page = SinglePage::page_of(string);
        assert_eq!(
            head[PREFIX.len() + 16..],
            *b"\x09\x01\x01\x02\x03\x03\x05\x01\0\x02\x01\x01\x01\0"
        );
        assert_eq!(page, b"\0\x04\x03\0\0\0\0ab\0");

        let single = SinglePage::in_head(&head).unwrap();
        assert_eq!(single.string_in(&page), Some(&string[..]));
        assert!((0..page.len()).all(|len| single.string_in(&page[..len]).is_none()));
        let read_page = &mut |id: PagesId, numbers: &[u64]| {
            (id.page(numbers[0]) == *single.name()).then(|| page.clone())
        };
        assert_eq!(PagedString::parse(&head).unwrap().read(read_page).unwrap(), string);
    }
}
