//! A queue of the complete keys in one answer from a server, for a pulled backup. The server has
//! already encoded each key as the body of a frame in a backup file.

use std::collections::VecDeque;

/// The encoded pieces, stored in one buffer.
#[derive(Debug, Default)]
pub(super) struct Bodies {
    bytes: Vec<u8>,
    /// The start of the first body that has not been popped.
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
