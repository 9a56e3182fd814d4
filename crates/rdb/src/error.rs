//! Why a file or a payload cannot be read or written.

use std::io;

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// An error of reading or writing. The reader or writer that returned it must not be used again.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the texts say it")]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("this is no Redis dump (RDB)")]
    NoHeader,
    #[error("the dump has version {found} of the format, which is not supported")]
    Version { found: u16 },
    #[error("the dump is cut off")]
    Cut,
    #[error("the dump is damaged: its checksum does not match")]
    Checksum,
    #[error("the dump is damaged: expected {expected}")]
    Damaged { expected: &'static str },
    #[error("the dump is damaged, or has a record of type {code}, which is not supported")]
    Unsupported { code: u8 },
    #[error("the dump is damaged, or has a string of {len} bytes; {len_max} are allowed")]
    TooLong { len: u64, len_max: u64 },
    #[error("the value cannot be written: expected {expected}")]
    Unwritable { expected: &'static str },
}

/// Returns `Error::Damaged` unless `condition` holds.
pub(crate) fn ensure(condition: bool, expected: &'static str) -> Result<()> {
    if condition { Ok(()) } else { Err(Error::Damaged { expected }) }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(error) => error,
            Error::Cut => Self::new(io::ErrorKind::UnexpectedEof, error),
            _ => Self::new(io::ErrorKind::InvalidData, error),
        }
    }
}
