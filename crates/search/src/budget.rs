//! Limits the memory and the work that JSON paths and fields may spend on one document.
//!
//! Limits are needed because a short path can select each value many times, and many fields can
//! name the same value. A document that exceeds them is left out of the index. They depend only on
//! the document's length, so all servers leave out the same documents.

use json::{Cost, Meter};

use crate::document::{Body, Document};
use crate::error::Error;
use crate::index::Search;
use crate::limits::{
    PARSED_PATHS_LEN_MAX, SELECTION_BASE_LEN, SELECTION_FACTOR, STEPS_BASE_COUNT, STEPS_FACTOR,
    VALUES_BASE_LEN, VALUES_FACTOR,
};
use crate::request::Order;

/// A shorter JSON text needs so little memory when parsed that its memory is not counted.
const COUNTED_TEXT_LEN_MIN: usize = 1024;

/// A meter that stops the work with [`json::Error::TooLong`] when its bytes are used up. Steps are
/// added to `cost`, which several budgets may share. Too many steps stop the work with
/// [`json::Error::Stopped`].
pub(crate) struct Budget<'c> {
    cost: &'c mut Cost,
    len: usize,
    len_max: usize,
    step_count_max: usize,
}

impl<'c> Budget<'c> {
    /// Returns the budget for parsing all paths of a definition or a request.
    pub(crate) fn for_parsing(cost: &'c mut Cost) -> Self {
        Self { cost, len: 0, len_max: PARSED_PATHS_LEN_MAX, step_count_max: usize::MAX }
    }

    /// Returns the budget for evaluating one path on a document of `document_len` bytes.
    pub(crate) fn for_selection(document_len: usize, cost: &'c mut Cost) -> Self {
        Self {
            cost,
            len: 0,
            len_max: SELECTION_BASE_LEN + SELECTION_FACTOR * document_len,
            step_count_max: STEPS_BASE_COUNT + STEPS_FACTOR * document_len,
        }
    }

    /// Lowers the limit to `len_max`.
    pub(crate) fn at_most(self, len_max: usize) -> Self {
        Self { len_max: self.len_max.min(len_max), ..self }
    }
}

impl Meter for Budget<'_> {
    fn spend(&mut self, cost: Cost) -> Result<(), json::Error> {
        self.len = self.len.saturating_add(cost.memory_len);
        if self.len > self.len_max {
            return Err(json::Error::TooLong { len_max: self.len_max });
        }
        self.cost.spend(cost)?;
        if self.cost.step_count > self.step_count_max { Err(json::Error::Stopped) } else { Ok(()) }
    }
}

/// The bytes of values that the fields of an index may still take from one document.
pub(crate) struct Allowance(usize);

impl Allowance {
    pub(crate) fn for_document(document_len: usize) -> Self {
        Self(VALUES_BASE_LEN + VALUES_FACTOR * document_len)
    }

    /// Subtracts `len` bytes from the allowance. The error says what the field needs instead.
    pub(crate) fn take(&mut self, len: usize) -> Result<(), &'static str> {
        self.0 = self.0.checked_sub(len).ok_or("fewer repetitions of the same values")?;
        Ok(())
    }
}

impl Document {
    /// Returns about how many extra bytes the document needs while it is parsed for lookups.
    #[must_use]
    pub fn parsed_len(&self) -> usize {
        match &self.body {
            Body::Json(text) if text.len() >= COUNTED_TEXT_LEN_MIN => json::parsed_len(text),
            _ => 0,
        }
    }
}

impl Search<'_> {
    /// Returns the search with its memory limit reduced to what is left for its hits' content. It
    /// subtracts `held_len` bytes for the hits' documents. It also subtracts the largest parsed
    /// document, and only that one, because documents are parsed one at a time.
    pub(crate) fn beside<'d>(
        self,
        held_len: usize,
        documents: impl Iterator<Item = &'d Document>,
    ) -> Result<Self, Error> {
        let Self { request, len_max, .. } = self;
        let may_parse = request.returned.is_some() || matches!(request.order, Order::Field(_));
        let parsed_len = if may_parse { documents.map(Document::parsed_len).max() } else { None };
        let len_max = len_max.checked_sub(held_len + parsed_len.unwrap_or(0));
        Ok(Self { len_max: len_max.ok_or(Error::TooLarge)?, ..self })
    }
}
