//! A script with its arguments, and its name.

use std::cell::Cell;

use resp::Arg;
use sha1::{Digest, Sha1};

use crate::call::CallContext;

/// A script with its arguments.
#[derive(Debug)]
pub(crate) struct Script<'a> {
    pub(super) source: &'a [u8],
    /// The hash of the source, if it is known.
    pub(super) sha: Option<&'a str>,
    /// The function to call, if the source is a library.
    pub(super) function: Option<&'a [u8]>,
    pub(super) keys: &'a [Arg<'a>],
    pub(super) args: &'a [Arg<'a>],
    pub(super) is_read_only: bool,
    /// The database that it has selected last.
    pub(super) database: Cell<u8>,
    pub(super) cx: CallContext,
}

/// Returns the SHA-1 of a text as hexadecimal digits.
pub(crate) fn sha1_hex(text: &[u8]) -> String {
    hex_of(Sha1::new_with_prefix(text))
}

/// Returns a hash as hexadecimal digits.
pub(super) fn hex_of(hash: Sha1) -> String {
    let digits = hash.finalize().into_iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}
