//! Errors in lines from a server or the coordinator.
//!
//! The receiver of a bad line reports the error and closes the connection. It cannot skip the line,
//! because both sides count messages. The next session begins with the unacknowledged messages.
//!
//! Columns count bytes from 1. The text of an error never contains a key, a value or a secret.

use std::fmt;

/// What is wrong with a line, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineError {
    /// What is wrong.
    pub fault: Fault,
    /// The part of the line that is wrong.
    pub part: &'static str,
    /// The part's position, in bytes from 1. For a missing part, one past the end.
    pub column: usize,
}

/// The kinds of errors in a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The part is missing.
    Missing,
    /// Something follows the part that should not be there.
    Unexpected,
    /// The word is not one of those allowed here.
    Unknown,
    /// The part is not a decimal number, or has leading zeros.
    NotANumber,
    /// The number is too large.
    TooLarge {
        /// The largest number that is allowed.
        max: u64,
    },
    /// The part is not 32 lower-case hexadecimal digits.
    NotAnId,
    /// A backslash does not begin a valid escape.
    BadEscape,
    /// The part is not UTF-8.
    NotText,
    /// The part is not the expected JSON.
    NotJson,
    /// The list is not sorted.
    OutOfOrder,
    /// The part is too long.
    TooLong {
        /// The part's length in bytes.
        len: usize,
        /// The greatest length that is allowed.
        len_max: usize,
    },
    /// The list has too many items.
    TooMany {
        /// The greatest number that is allowed.
        count_max: usize,
    },
    /// The line belongs to another version of the protocol.
    Version {
        /// The other version.
        found: u64,
    },
    /// The other side refused what was sent to it.
    Refused {
        /// The reason it gave, shortened and without control characters.
        what: String,
    },
}

impl fmt::Display for LineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (part, column) = (self.part, self.column);
        match &self.fault {
            Fault::Missing => write!(f, "{part} missing"),
            Fault::Unexpected => write!(f, "unexpected text behind {part}"),
            Fault::Unknown => write!(f, "unknown {part}"),
            Fault::NotANumber => write!(f, "{part} not a number"),
            Fault::TooLarge { max } => write!(f, "{part} above {max}"),
            Fault::NotAnId => write!(f, "{part} not 32 hexadecimal digits"),
            Fault::BadEscape => write!(f, "bad escape in {part}"),
            Fault::NotText => write!(f, "{part} not in UTF-8"),
            Fault::NotJson => write!(f, "{part} not as JSON"),
            Fault::OutOfOrder => write!(f, "{part} out of order"),
            Fault::TooLong { len, len_max } => {
                write!(f, "{part} too long: {len} bytes, the limit is {len_max}")
            }
            Fault::TooMany { count_max } => write!(f, "too many {part}: the limit is {count_max}"),
            Fault::Version { found } => write!(f, "version {found} of the protocol not spoken"),
            Fault::Refused { what } => return write!(f, "refused by the other side: {what}"),
        }?;
        write!(f, " at column {column}")
    }
}

impl std::error::Error for LineError {}
