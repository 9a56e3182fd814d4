//! The state that a connection collects for `EXEC`: the commands since `MULTI`, and the watched
//! keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use collections::CHANGES_LEN_MAX;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::base::memory_limits::{Claim, ClientBudget};
use crate::call::Call;
use crate::command::Command;

/// The error for an `ABORTONERROR` that is not the first command of a transaction.
pub(crate) const MISPLACED: &str = "ERR ABORTONERROR must be the first command after MULTI";

/// Maximum memory of a transaction's queued commands. It equals the limit on the transaction's
/// changes.
const CALLS_LEN_MAX: usize = CHANGES_LEN_MAX;

/// The approximate memory overhead of a queued command, and of each of its words.
const CALL_HEAD_LEN: usize = 128;
const ARG_HEAD_LEN: usize = 32;

/// The approximate memory of a watched key besides its name: its version, and its entry in a tree.
const WATCHED_HEAD_LEN: usize = 160;

/// A connection's queued commands and watched keys.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The commands since `MULTI`.
    pub(crate) calls: Option<Vec<Call<'static>>>,
    pub(crate) calls_claim: Claim,
    /// Whether a command since `MULTI` was rejected, so that `EXEC` must abort.
    pub(crate) has_error: bool,
    /// The database that the last queued `SELECT` chooses.
    pub(crate) database: Option<u8>,
    /// The names of the watched keys with their versions. A version is `None` if it could not be
    /// read.
    pub(crate) watched: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    pub(crate) watched_claim: Claim,
    /// Whether the next `EXEC` must fail because of a `WATCH`: the `WATCH` was refused because of
    /// its keys, its user or its memory, or was invalidated later.
    pub(crate) has_refused_watch: bool,
}

impl Queue {
    /// Returns whether the command must be queued until `EXEC`.
    pub(crate) fn takes(&self, command: &Command) -> bool {
        self.calls.is_some() && !command.is(Flag::Unqueued)
    }

    /// Returns how many commands wait for `EXEC`, if a transaction is open.
    pub(crate) fn count(&self) -> Option<usize> {
        self.calls.as_ref().map(Vec::len)
    }

    /// Returns the commands that an `EXEC` would try now.
    pub(crate) fn calls(&self) -> &[Call<'static>] {
        if self.has_error { &[] } else { self.calls.as_deref().unwrap_or_default() }
    }

    /// Records a rejected command, and returns its error. A later `EXEC` then executes nothing. A
    /// rejected `EXEC` ends the transaction.
    pub(crate) fn note_error(&mut self, command: Option<&Command>, error: Vec<u8>) -> Vec<u8> {
        if !command.is_some_and(|command| command.is(Flag::EndsMulti)) {
            if let Some(calls) = &mut self.calls {
                self.has_error = true;
                *calls = Vec::new();
                self.calls_claim = Claim::default();
            }
            return error;
        }
        *self = Self::default();
        let error = error.strip_prefix(b"ERR ").unwrap_or(&error);
        [b"EXECABORT Transaction discarded because of: ", error].concat()
    }

    /// Makes the next `EXEC` fail if keys are watched. Used when their versions have become
    /// meaningless.
    pub(crate) fn fail_watches(&mut self) {
        self.has_refused_watch |= !self.watched.is_empty();
    }

    /// Forgets the watched keys.
    pub(crate) fn end_watches(&mut self) {
        self.watched.clear();
        self.watched_claim = Claim::default();
        self.has_refused_watch = false;
    }

    /// Records a command that is well-formed, but not allowed. A refused `WATCH` makes the next
    /// `EXEC` fail.
    pub(crate) fn note_refusal(&mut self, command: &Command) {
        self.has_refused_watch |= command.is(Flag::Watches);
    }

    /// Adds a command, or returns why it cannot be part of the transaction.
    pub(crate) fn push(
        &mut self,
        call: &Call<'_>,
        budget: &Arc<ClientBudget>,
    ) -> Result<(), String> {
        let calls = self.calls.get_or_insert_default();
        let len = CALL_HEAD_LEN + ARG_HEAD_LEN * call.args.len() + call.byte_len();
        let is_query = call.command.query.is_some();
        if call.command.is(Flag::NoMulti) || call.command.is(Flag::AllKeys) && !is_query {
            return Err(format!("ERR {} is not supported in a transaction", call.command.name));
        }
        if call.command.is(Flag::AbortsOnError) && !calls.is_empty() {
            return Err(MISPLACED.to_owned());
        }
        if self.calls_claim.len() + len > CALLS_LEN_MAX {
            let mebibytes = CALLS_LEN_MAX >> 20;
            return Err(format!("ERR a transaction has at most {mebibytes} MiB; split it"));
        }
        if call.command.is(Flag::Selects) {
            // As in Redis, an invalid database number does not abort the transaction of a client
            // without an application.
            self.database = call.database(1).ok().or(self.database);
        }
        // After an error `EXEC` executes nothing, so the command need not be kept.
        if !self.has_error {
            self.calls_claim.grow(len, budget).map_err(|Failure(text)| text)?;
            calls.push(call.to_owned());
        }
        Ok(())
    }

    /// Claims memory for the call's keys that are not watched yet. A refusal makes the next `EXEC`
    /// fail.
    pub(crate) fn claim_watched(
        &mut self,
        call: &Call<'_>,
        budget: &Arc<ClientBudget>,
    ) -> Outcome<()> {
        let names = call.args_from(1).iter().map(|key| call.cx.name(key));
        let new_names = names.filter(|name| !self.watched.contains_key(&**name));
        let len = new_names.map(|name| WATCHED_HEAD_LEN + name.len()).sum();
        self.watched_claim.grow(len, budget).inspect_err(|_| self.has_refused_watch = true)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::CallContext;

    fn set(value: &[u8]) -> Call<'_> {
        let cx = CallContext::new(protocol::Limits { key_len_max: 1, value_len_max: value.len() });
        Call::parse([b"set", &b"k"[..], value].map(Into::into).into(), cx).unwrap()
    }

    #[test]
    fn a_transaction_is_limited_by_the_memory_of_its_commands_and_not_by_their_number() {
        let mut queue = Queue::default();
        let budget = &Arc::default();
        queue.push(&set(b"v"), budget).unwrap();
        let call_len = queue.calls_claim.len();
        assert!(call_len > size_of::<Call<'_>>());
        assert!((0..100_000).all(|_| queue.push(&set(b"v"), budget).is_ok()));
        let free_len = CALLS_LEN_MAX - queue.calls_claim.len();
        queue.calls_claim.grow(free_len - call_len, budget).unwrap();
        let refusal = "ERR a transaction has at most 512 MiB; split it";
        assert_eq!(queue.push(&set(b"vv"), budget), Err(refusal.into()));
        assert_eq!(queue.push(&set(b"v"), budget), Ok(()));
    }
}
