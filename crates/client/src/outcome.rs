//! The three outcomes of a write (rule R11): done, refused, unknown.

use std::fmt;

use crate::Error;

/// The outcome of a write.
///
/// Only a write that is certain not to take effect is *refused*. If the client cannot know, for example because the connection
/// broke before the answer came, the outcome is *unknown*.
#[derive(Debug)]
#[must_use = "a write may have been refused, or its outcome may be unknown"]
pub enum Outcome<T> {
    /// The write was done. It is as durable as the server's `--sync` mode makes it.
    Done(T),
    /// Nothing was done, and nothing will be.
    Refused(Error),
    /// The write may or may not take effect.
    Unknown(Error),
}

/// Why a write was not done, or may not have been.
///
/// It does not convert into an [`Error`], because that would hide whether the write may still take effect.
#[derive(Debug)]
pub enum WriteError {
    /// Nothing was done, and nothing will be.
    Refused(Error),
    /// The write may or may not take effect. Read the key before you write it again.
    Unknown(Error),
}

impl<T> Outcome<T> {
    /// Returns the outcome as a `Result`, so that a write can end in `?`.
    ///
    /// ```no_run
    /// # fn example(client: &mut client::Client) -> Result<(), client::WriteError> {
    /// client.put(b"greeting", b"hello").into_result()?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`WriteError::Refused`] if nothing was done, and [`WriteError::Unknown`] if the write may or may not take effect.
    pub fn into_result(self) -> Result<T, WriteError> {
        match self {
            Self::Done(value) => Ok(value),
            Self::Refused(error) => Err(WriteError::Refused(error)),
            Self::Unknown(error) => Err(WriteError::Unknown(error)),
        }
    }

    /// Returns the result of the write, if it was done.
    #[must_use]
    pub fn done(self) -> Option<T> {
        match self {
            Self::Done(value) => Some(value),
            Self::Refused(_) | Self::Unknown(_) => None,
        }
    }

    /// Returns what went wrong, if anything did.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        match self {
            Self::Done(_) => None,
            Self::Refused(error) | Self::Unknown(error) => Some(error),
        }
    }

    /// Returns whether the write was done.
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self, Self::Done(_))
    }

    /// Returns whether the write may or may not take effect.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }
}

impl WriteError {
    /// Returns what went wrong.
    #[must_use]
    pub fn error(&self) -> &Error {
        match self {
            Self::Refused(error) | Self::Unknown(error) => error,
        }
    }

    /// Returns whether the write may or may not take effect.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown(_))
    }

    /// Returns whether the same write may succeed a little later, and is safe to repeat.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        !self.is_unknown() && self.error().is_retryable()
    }
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => write!(f, "nothing was written: {error}"),
            Self::Unknown(error) => write!(f, "the write may or may not take effect: {error}"),
        }
    }
}

impl std::error::Error for WriteError {
    /// Returns the inner error's source. The inner error's own text is already part of this error's
    /// text.
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.error().source()
    }
}
