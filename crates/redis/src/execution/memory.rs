//! Adds up the memory of a run, and reserves it as it grows.

use crate::call::Outcome;
use crate::execution::keyspace::{Records, Use};
use crate::memory_limits::check_request;

/// The bytes of each [`Use`], and the highest sum so far.
#[derive(Debug, Default)]
pub(super) struct Memory {
    reply_len: usize,
    script_len: usize,
    command_len: usize,
    reserved_len: usize,
}

impl Memory {
    pub(super) fn set(&mut self, part: Use, len: usize) {
        self.command_len = 0;
        match part {
            Use::Reply => {
                self.reply_len = len;
                self.script_len = 0;
            }
            Use::Script => self.script_len = len,
            Use::Command => self.command_len = len,
        }
    }

    /// Reserves the memory of all uses, and `overlay_len` bytes for changes and kept records.
    pub(super) fn reserve(&mut self, overlay_len: usize, records: &mut dyn Records) -> Outcome<()> {
        let len = overlay_len + self.reply_len + self.script_len + self.command_len;
        if len > self.reserved_len {
            check_request(len)?;
            records.reserve(len)?;
            self.reserved_len = len;
        }
        Ok(())
    }
}
