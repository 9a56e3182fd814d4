//! Why a text, a path or an edit is refused.

use crate::cost::STEP_COUNT_MAX;
use crate::path::PATH_LEN_MAX;
use crate::value::DEPTH_MAX;

/// Why a text, a path or an edit is refused.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The text is not valid JSON. The message ends with the line and the column.
    #[error("invalid JSON: {0}")]
    Text(#[source] serde_json::Error),
    /// The path cannot be parsed.
    #[error("invalid path at position {offset}: expected {expected}")]
    Path {
        /// The number of bytes of the path before the mistake.
        offset: usize,
        /// What was expected there.
        expected: &'static str,
    },
    /// The path has the operator `~` where that is not supported.
    #[error(
        "the operator ~ is supported only at the end of a path with $ in JSON.GET and JSON.MGET; \
         write a name that ends in ~ as ['name~']"
    )]
    Tilde,
    /// The path is longer than [`PATH_LEN_MAX`].
    #[error("a path has at most {PATH_LEN_MAX} bytes")]
    PathTooLong,
    /// Arrays and objects are nested deeper than [`DEPTH_MAX`].
    #[error("a document has at most {DEPTH_MAX} levels of nesting")]
    TooDeep,
    /// The written text would exceed its limit.
    #[error("the JSON text would have more than {len_max} bytes")]
    TooLong {
        /// The limit.
        len_max: usize,
    },
    /// The work has exceeded [`STEP_COUNT_MAX`].
    #[error("the path or the document needs more than {STEP_COUNT_MAX} steps")]
    TooMuchWork,
    /// The result is an integer beyond 64 bits, infinite, or not a number.
    #[error("result is not a number, or overflows")]
    Overflow,
    /// The caller's [`Meter`](crate::Meter) has stopped the work, and holds the reason.
    #[error("the work was stopped")]
    Stopped,
}
