//! Why a definition, a query or a search is refused.

/// The result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a definition, a query or a search is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An argument is wrong or missing.
    #[error("{0}")]
    Argument(String),
    /// The text of a query is wrong.
    #[error("Syntax error at offset {offset}: {problem}")]
    Query {
        /// The bytes of the query before the mistake.
        offset: usize,
        /// What is wrong there.
        problem: String,
    },
    /// The option may exist in Redis, but Ringcask does not support it.
    #[error("{0} is not supported")]
    Unsupported(String),
    /// The search has used up its time.
    #[error("the search takes too long; narrow its query")]
    TimedOut,
    /// The hits need more memory than a search may have.
    #[error("the hits of this search need too much memory; use a lower LIMIT, or RETURN")]
    TooLarge,
    /// A document's record cannot be read, so the index may lack it.
    #[error("a document of this index cannot be read: {0}")]
    Unreadable(String),
    /// A large hash was written during every attempt to read it.
    #[error("a large hash of this index changes faster than it can be read")]
    Busy,
}

/// Returns the first 64 characters of a client's input, for an error message.
pub(crate) fn shown(bytes: &[u8]) -> String {
    format!("{:.64}", String::from_utf8_lossy(bytes))
}
