//! The errors that several commands reply with. Errors about stored values are in `collections`.

use std::borrow::Cow;

pub use collections::{Failure, Outcome, WRONG_TYPE};

/// The reply to a retried request that was already executed, but whose result is no longer known.
pub const RESULT_GONE: &str = "ERR the command was carried out, but its result is no longer known";

/// The prefix of errors for a command that was not executed, and whose pipeline the client must
/// nevertheless not repeat.
pub const NOT_EXECUTED: &str = "ERR the command was not executed";

/// The reply to a request over several slots that cannot run as a transaction.
pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Redis's error for reaching the connection limit.
pub const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// The error for a database number that is out of range.
pub(crate) const NO_SUCH_DATABASE: Failure = Failure(Cow::Borrowed("ERR DB index is out of range"));

/// The error for a write to a database that is at its limit (R93).
pub(crate) const OVER_LIMIT: Failure =
    Failure(Cow::Borrowed("OOM command not allowed when used memory > 'maxmemory'."));

/// Returns the error for a key or a value of more than `len_max` bytes.
#[cold]
pub(crate) fn too_long(what: &str, len_max: usize) -> Failure {
    format!("ERR a {what} has at most {len_max} bytes").into()
}
