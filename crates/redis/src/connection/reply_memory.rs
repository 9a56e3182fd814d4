//! Claims the memory of the commands that their connection answers itself, such as `KEYS` and
//! `FUNCTION DUMP` (R78).
//!
//! A command that can need much memory reserves it as it goes. If that is not free, the command fails
//! and frees what it has. Its connection then waits for a larger claim, and runs it again. So nobody
//! waits while holding memory. Only commands that change nothing have long replies.
//!
//! After `EXEC` a command cannot be repeated, so its reply is `OOM`.

use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::base::memory_limits::{NO_MEMORY, check_request};
use crate::call::Call;
use crate::connection::session::{Context, Session};
use crate::host::Connection;

/// Replies of so many bytes together need no claim: each connection has that memory.
const UNCLAIMED_LEN_MAX: usize = 32 << 10;

/// A command that changes something has no longer reply than this, so it is never replaced.
const SHORT_REPLY_LEN: usize = 512;

/// A command that has failed waits for so many times what it lacked, so that it seldom fails again.
const CLAIM_FACTOR: usize = 2;

impl Context<'_> {
    /// Says that the present command is about to need `len` bytes in all.
    pub(crate) fn reserve(&mut self, len: usize) -> Outcome<()> {
        if len <= UNCLAIMED_LEN_MAX || self.connection.try_claim(len) {
            return Ok(());
        }
        self.session.lacking_len = Some(len);
        Err(NO_MEMORY.into())
    }

    /// Reserves the memory of a reply of `len` bytes that is built already. `earlier_len` bytes of its
    /// transaction's replies precede it.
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
    /// Appends the reply to a command that is no function of keys, and waits for its memory.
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
