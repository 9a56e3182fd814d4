//! The further names of an index (R174). They are part of its definition, so they go wherever that
//! goes, and end with it. A name of a database belongs to one index, as its own or as an alias.
//!
//! Where a definition is a list of words, its aliases precede the arguments of `FT.CREATE`:
//!
//! ```text
//! [ ALIASES count alias … ] argument …
//! ```
//!
//! No such option exists, so a version without aliases refuses the definition.

use std::collections::BTreeSet;

const MARK: &[u8] = b"ALIASES";

/// The aliases of one index.
pub type Aliases = BTreeSet<Vec<u8>>;

/// Returns aliases and arguments as one list of words.
pub(super) fn join(aliases: &Aliases, args: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    if !aliases.is_empty() {
        words.extend([MARK.to_vec(), aliases.len().to_string().into_bytes()]);
    }
    words.extend(aliases.iter().chain(args).cloned());
    words
}

/// Returns the aliases and the arguments in a list of words.
pub(super) fn split<'w>(words: &'w [&'w [u8]]) -> (Aliases, &'w [&'w [u8]]) {
    let parts = || {
        let [MARK, count, rest @ ..] = words else { return None };
        rest.split_at_checked(str::from_utf8(count).ok()?.parse().ok()?)
    };
    let (aliases, args) = parts().unwrap_or((&[], words));
    (aliases.iter().map(|alias| alias.to_vec()).collect(), args)
}
