//! A script with its arguments and its hash, and the functions that a library registers.

use resp::{Arg, Protocol};
use sha1::{Digest, Sha1};

/// A script with its arguments.
#[derive(Debug)]
pub(crate) struct Script<'a> {
    pub(crate) source: &'a [u8],
    /// The hash of the source, if it is known.
    pub(crate) sha: Option<&'a str>,
    /// The function to call, if the source is a library.
    pub(crate) function: Option<&'a [u8]>,
    pub(crate) keys: &'a [Arg<'a>],
    pub(crate) args: &'a [Arg<'a>],
    /// The protocol of the script's reply.
    pub(crate) protocol: Protocol,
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

/// The flag of a function that only reads.
const NO_WRITES: &str = "no-writes";

/// A function that a library has registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Function {
    pub(crate) name: Vec<u8>,
    pub(crate) description: Option<Vec<u8>>,
    pub(crate) flags: Vec<String>,
}

impl Function {
    pub(crate) fn is_read_only(&self) -> bool {
        self.flags.iter().any(|flag| flag == NO_WRITES)
    }
}

/// Splits a source into its first line, if that begins with `#!`, and the Lua code. The code starts
/// with that line's newline, so that its lines keep their numbers.
pub(crate) fn split_shebang(source: &[u8]) -> (Option<&[u8]>, &[u8]) {
    if !source.starts_with(b"#!") {
        return (None, source);
    }
    let (line, code) = source.split_at(memchr::memchr(b'\n', source).unwrap_or(source.len()));
    (Some(line), code)
}
