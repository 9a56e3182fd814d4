//! Extracts what eviction needs to know from the head of a collection (R93).
//! `collections/tree/head.rs` describes the head's format.

use bitcask::HeadSummary;
use bitcask::reserved::PREFIX;

use crate::varint::take_number;
use crate::{FieldExpiry, PagesId};

/// Returns the summary of a value, if the value is the head of a collection with an anchor (the
/// record that names the owner of its pages).
#[must_use]
pub fn summarize_head(value: &[u8]) -> Option<HeadSummary> {
    let PagesId(id) = PagesId::in_head(value)?;
    let rest = &mut value.get(PREFIX.len() + 1 + size_of::<PagesId>()..)?;
    let _last_page = take_number(rest)?;
    let page_count = take_number(rest)?;
    let fields = FieldExpiry::in_head(value);
    let has_only_field_deadlines = fields.is_some_and(|fields| fields.key_ms.is_none());
    Some(HeadSummary { id, page_count, has_only_field_deadlines })
}
