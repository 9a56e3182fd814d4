//! What commands need from the servers' indexes.

use search::{Part, Scope, Summary};

use crate::base::failure::Outcome;
use crate::indexes::Definition;

/// The documents that a question is about.
#[derive(Clone, Copy, Debug)]
pub struct IndexQuestion<'a> {
    /// Their index.
    pub definition: &'a Definition,
    /// The text of the user's rights, unless that may read all keys.
    pub rights: Option<&'a str>,
    /// The keys to leave out, in order.
    pub hidden_keys: &'a [&'a [u8]],
}

/// The indexes of all servers.
pub trait Indexes {
    /// Makes the servers that can be reached read the definitions now.
    fn announce(&self);

    /// Returns parts that have each slot once (R176). `args` follow the index's name in `FT.SEARCH`.
    /// With [`Scope::Whole`], a primary that lacks some slots answers as for `Partial(None)`.
    /// The primaries share `len_max` bytes of memory. Without that each has a request's limit.
    ///
    /// # Errors
    /// A primary cannot be asked, has not built the index in time, or refuses the search.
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
    /// A primary cannot be asked.
    fn summary(&self, question: IndexQuestion<'_>) -> Outcome<Summary>;
}
