//! The interface through which commands use the servers' search indexes.

use search::{Part, Scope, Summary};

use crate::base::failure::Outcome;
use crate::indexes::Definition;

/// Identifies the documents that a query applies to.
#[derive(Clone, Copy, Debug)]
pub struct IndexQuestion<'a> {
    /// The definition of the index.
    pub definition: &'a Definition,
    /// The user's permissions as text; `None` if the user may read all keys.
    pub permissions: Option<&'a str>,
    /// The keys to leave out, sorted.
    pub hidden_keys: &'a [&'a [u8]],
}

/// The indexes of all servers.
pub trait Indexes {
    /// Tells all reachable servers to reread the index definitions now.
    fn announce(&self);

    /// Runs a search, and returns partial results that together cover each slot exactly once
    /// (R176). `args` are the arguments after the index's name in `FT.SEARCH`. With
    /// [`Scope::Whole`], a primary that lacks some slots answers as for `Partial(None)`.
    ///
    /// The primaries share `len_max` bytes of memory. If `len_max` is `None`, each primary may use
    /// up to the limit of one request.
    ///
    /// # Errors
    /// A primary is unreachable, has not built the index in time, or refuses the search.
    fn search(
        &self,
        question: IndexQuestion<'_>,
        args: &[&[u8]],
        scope: Scope<'_>,
        len_max: Option<usize>,
    ) -> Outcome<Vec<Part>>;

    /// Describes an index, as far as it is built.
    ///
    /// # Errors
    /// A primary is unreachable.
    fn summary(&self, question: IndexQuestion<'_>) -> Outcome<Summary>;
}
