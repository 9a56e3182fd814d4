//! Holds the whole keys of one answer, as their server has encoded them for the file of a backup.

use std::collections::VecDeque;

/// The bodies of pieces, in one buffer.
#[derive(Debug, Default)]
pub(super) struct Bodies {
    bytes: Vec<u8>,
    /// Where the first that is left begins.
    offset: usize,
    lens: VecDeque<usize>,
}

impl Bodies {
    pub(super) fn push(&mut self, body: &[u8]) {
        self.bytes.extend_from_slice(body);
        self.lens.push_back(body.len());
    }

    pub(super) fn pop(&mut self) -> Option<&[u8]> {
        let start = self.offset;
        self.offset += self.lens.pop_front()?;
        self.bytes.get(start..self.offset)
    }
}
