//! Aliases: the alternative names of an index (R174). They are part of the index's definition, so
//! they are copied and dropped with it. Within a database, each name or alias identifies one index.
//!
//! When a definition is encoded as a list of words, the aliases precede the arguments of
//! `FT.CREATE`:
//!
//! ```text
//! [ ALIASES count alias … ] argument …
//! ```
//!
//! `FT.CREATE` has no option `ALIASES`, so a version that does not support aliases refuses the
//! definition.

use std::collections::BTreeSet;

const MARK: &[u8] = b"ALIASES";

/// The aliases of one index.
pub type Aliases = BTreeSet<Vec<u8>>;

/// Encodes aliases and arguments as one list of words.
pub(super) fn join(aliases: &Aliases, args: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut words = Vec::new();
    if !aliases.is_empty() {
        words.extend([MARK.to_vec(), aliases.len().to_string().into_bytes()]);
    }
    words.extend(aliases.iter().chain(args).cloned());
    words
}

/// Splits a list of words into aliases and arguments.
pub(super) fn split<'w>(words: &'w [&'w [u8]]) -> (Aliases, &'w [&'w [u8]]) {
    let parts = || {
        let [MARK, count, rest @ ..] = words else { return None };
        rest.split_at_checked(str::from_utf8(count).ok()?.parse().ok()?)
    };
    let (aliases, args) = parts().unwrap_or((&[], words));
    (aliases.iter().map(|alias| alias.to_vec()).collect(), args)
}
