//! Adds up the memory of a run, and reserves it as it grows.

use records::Records;

use crate::base::failure::Outcome;
use crate::base::memory_limits::{check_request, lone_request_len_max};
use crate::base::refusals::failure;
use crate::run_state::keyspace::MemoryUse;
use crate::script;

/// The bytes of each [`MemoryUse`], and the highest sum so far.
#[derive(Debug, Default)]
pub(super) struct RunMemory {
    reply_len: usize,
    script_len: usize,
    command_len: usize,
    reserved_len: usize,
}

impl RunMemory {
    pub(super) fn set(&mut self, part: MemoryUse, len: usize) {
        self.command_len = 0;
        match part {
            MemoryUse::Reply => {
                self.reply_len = len;
                self.script_len = 0;
            }
            MemoryUse::Script => self.script_len = len,
            MemoryUse::Command => self.command_len = len,
        }
    }

    /// Reserves the memory of all uses, plus `changes_len` bytes for changes and cached records.
    pub(super) fn reserve(&mut self, changes_len: usize, records: &mut dyn Records) -> Outcome<()> {
        let len = changes_len + self.reply_len + self.script_len + self.command_len;
        if len > self.reserved_len {
            check_request(len).inspect_err(|_| {
                if self.script_len > 0 && len <= lone_request_len_max() {
                    script::note_memory_contention();
                }
            })?;
            records.reserve(len).map_err(failure)?;
            self.reserved_len = len;
        }
        Ok(())
    }
}
