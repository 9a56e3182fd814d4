//! What a connection has collected since `MULTI`, and what it watches.

use cluster::Compute as _;

use super::alone::Watched;
use crate::redis::call::{Call, Command, Kind, Verb};

/// Most commands of a transaction, and most bytes of their arguments.
const CALL_COUNT_MAX: usize = 100_000;
pub(super) const CALLS_LEN_MAX: usize = 128 << 20;

/// The transaction of a connection.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    /// The commands since `MULTI`.
    pub(super) calls: Option<Vec<Call<'static>>>,
    calls_len: usize,
    /// Whether one of them was wrong.
    pub(super) has_error: bool,
    pub(super) watched: Vec<Watched>,
    /// In a cluster: the watched keys with their versions.
    pub(super) versions: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Transaction {
    /// Returns whether the command waits for `EXEC`.
    pub(super) fn queues(&self, command: &Command) -> bool {
        use Verb::{Discard, Exec, Multi, Quit, Reset, Watch};
        let is_at_once =
            matches!(command.kind, Kind::Session(Discard | Exec | Multi | Quit | Reset | Watch));
        self.calls.is_some() && !is_at_once
    }

    /// Notes a command that is wrong, and returns its error. A later `EXEC` then does nothing. A wrong `EXEC` ends the transaction.
    pub(super) fn note_error(&mut self, is_exec: bool, error: Vec<u8>) -> Vec<u8> {
        if !is_exec {
            self.has_error |= self.calls.is_some();
            return error;
        }
        *self = Self::default();
        let error = error.strip_prefix(b"ERR ").unwrap_or(&error);
        [b"EXECABORT Transaction discarded because of: ", error].concat()
    }

    /// Adds a command.
    ///
    /// # Errors
    /// The error reply, if it is not supported in transactions.
    pub(super) fn push(&mut self, call: Call<'static>) -> Result<(), String> {
        let Some(calls) = &mut self.calls else { return Ok(()) };
        let is_about_all_keys = matches!(
            call.command.kind,
            Kind::Session(
                Verb::Flushall
                    | Verb::Flushdb
                    | Verb::Keys
                    | Verb::Scan
                    | Verb::Dbsize
                    | Verb::Randomkey
            )
        );
        let refused = match is_about_all_keys {
            true => Some(format!("ERR {} is not supported in a transaction", call.command.name)),
            false if calls.len() >= CALL_COUNT_MAX => {
                Some(format!("ERR a transaction has at most {CALL_COUNT_MAX} commands"))
            }
            false if self.calls_len + call.byte_len() > CALLS_LEN_MAX => {
                Some(format!("ERR a transaction has at most {CALLS_LEN_MAX} bytes"))
            }
            false => None,
        };
        self.has_error |= refused.is_some();
        if let Some(error) = refused {
            return Err(error);
        }
        self.calls_len += call.byte_len();
        calls.push(call);
        Ok(())
    }
}
