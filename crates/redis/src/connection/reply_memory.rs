//! Claims memory for the commands that a connection answers itself, such as `KEYS` and
//! `FUNCTION DUMP` (R78).
//!
//! A command that can need much memory reserves it incrementally. If the memory is not free, the
//! command fails and releases what it holds. The connection then waits for a larger claim, and runs
//! the command again. So no command waits while holding memory. Running it again is safe, because
//! only commands that change nothing have long replies.
//!
//! `EXEC` cannot be repeated, so a command that lacks memory inside a transaction replies `OOM`.

use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::base::memory_limits::{NO_MEMORY, check_request};
use crate::call::Call;
use crate::connection::session::{Context, Session};
use crate::host::Connection;

/// Replies up to this total length need no claim: every connection is allowed that much memory.
const UNCLAIMED_LEN_MAX: usize = 32 << 10;

/// A reply up to this long is never replaced by an `OOM` error. The reply to a command that changes
/// something is never longer.
const SHORT_REPLY_LEN: usize = 512;

/// A command that ran out of memory waits for this multiple of what it lacked, so that it seldom
/// fails again.
const CLAIM_FACTOR: usize = 2;

impl Context<'_> {
    /// Reserves a total of `len` bytes, which the current command is about to need.
    pub(crate) fn reserve(&mut self, len: usize) -> Outcome<()> {
        if len <= UNCLAIMED_LEN_MAX || self.connection.try_claim(len) {
            return Ok(());
        }
        self.session.lacking_len = Some(len);
        Err(NO_MEMORY.into())
    }

    /// Reserves memory for a reply of `len` bytes that is already built. `earlier_len` is the
    /// length of the preceding replies in its transaction.
    pub(crate) fn reserve_reply(&mut self, earlier_len: usize, len: usize) -> Outcome<()> {
        if len <= SHORT_REPLY_LEN {
            return Ok(());
        }
        if earlier_len > 0 {
            check_request(earlier_len + len)?;
        }
        self.reserve(earlier_len + len)
    }
}

impl Session {
    /// Executes a command whose handler does not access keys, and appends its reply. If the command
    /// lacks memory, waits for the memory and retries.
    pub(crate) fn answer_within_memory(
        &mut self,
        call: &Call<'_>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) {
        let begin = out.len();
        loop {
            self.answer(call, connection, out);
            let Some(len) = self.lacking_len.take() else { return };
            if call.command.is(Flag::EndsMulti) {
                return;
            }
            out.truncate(begin);
            out.shrink_to_fit();
            if !connection.claim(len.saturating_mul(CLAIM_FACTOR)) {
                self.is_closing = true;
                return;
            }
        }
    }
}
