//! The positions of a command's keys among its arguments.

use std::ops::Range;

/// Iterates over every `step`th position of a range, and then over a second range. The iterator is
/// written by hand because a request's keys are listed several times, and the standard adapters
/// would take longer to set up than to run.
#[derive(Clone, Debug)]
pub(crate) struct KeyIndexes {
    range: Range<usize>,
    step: usize,
    later: Range<usize>,
    later_step: usize,
}

impl KeyIndexes {
    #[inline]
    pub(crate) fn new(range: Range<usize>, step: usize) -> Self {
        Self { range, step, later: 0..0, later_step: 1 }
    }

    /// Appends a second range of positions.
    #[inline]
    pub(crate) fn followed_by(self, later: Range<usize>, later_step: usize) -> Self {
        Self { later, later_step, ..self }
    }
}

impl Iterator for KeyIndexes {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        if self.range.is_empty() {
            *self = Self::new(self.later.clone(), self.later_step);
        }
        let index = self.range.next()?;
        self.range.start = index + self.step;
        Some(index)
    }
}
