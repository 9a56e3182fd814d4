//! The errors of commands, as the texts that clients receive.

use std::borrow::Cow;

/// The reply to a command whose key holds another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Why a command failed: the text of the error reply, with its first word in capitals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure(pub Cow<'static, str>);

/// The result of a command.
pub type Outcome<T> = Result<T, Failure>;

impl Failure {
    /// An argument or a value is not a 64-bit integer.
    pub const NOT_AN_INTEGER: Self =
        Self(Cow::Borrowed("ERR value is not an integer or out of range"));
    /// A command's options are wrong.
    pub const SYNTAX: Self = Self(Cow::Borrowed("ERR syntax error"));
    /// The key has another type.
    pub const WRONG_TYPE: Self = Self(Cow::Borrowed(WRONG_TYPE));
    /// A string would be mistaken for the head of a collection (R51).
    pub const RESERVED_VALUE: Self =
        Self(Cow::Borrowed("ERR this value begins with bytes that are reserved for the servers"));
    /// A request changes more than [`CHANGES_LEN_MAX`](crate::CHANGES_LEN_MAX) bytes.
    pub const TOO_MANY_BYTES: Self = Self(Cow::Borrowed(
        "ERR too many bytes change together: at most 512 MiB; split the request",
    ));
}

impl From<&'static str> for Failure {
    #[inline]
    fn from(text: &'static str) -> Self {
        Self(text.into())
    }
}

impl From<String> for Failure {
    #[inline]
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<json::Error> for Failure {
    fn from(error: json::Error) -> Self {
        format!("ERR {error}").into()
    }
}
