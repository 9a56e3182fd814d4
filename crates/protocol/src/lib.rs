//! Converts Ringcask's messages to lines of text and back, without sockets, threads or clocks.
//!
//! A [`Framer`] splits received bytes into lines, [`Request::parse`] reads a line, and [`Reply::encode_into`] appends
//! the answer to a buffer. A client does the reverse.
//!
//! ```text
//!   bytes ──Framer──▶ lines ──Request::parse──▶ Request ─ ─ ▶ Reply ──encode_into──▶ bytes
//!   bytes ◀──encode_into── Request   (client)   Reply ◀──Reply::parse── lines ◀──Framer── bytes
//! ```
//!
//! Keys and values are borrowed from the received bytes, and copied only if they have escapes
//! ([`Cow`](std::borrow::Cow)). Lengths are checked before anything is copied ([`Limits`]). No input from a peer
//! causes a panic: it returns an [`Error`], which writes its own answer ([`Error::encode_into`]).
//!
//! There are three dialects of replies ([`Dialect`]). A client recognises the dialect by the server's first line, and
//! then uses [`Request::encode_in`] and [`Reply::parse_in`].
//!
//! The multi-key requests have their own types: [`Transaction`], [`Snapshot`] and
//! [`MultiKeyReply`].
//!
//! `docs/reference/line-protocol.md` describes the format and every reply.

mod credentials;
mod dialect;
mod error;
pub mod escape;
mod framer;
mod limits;
mod multi_key;
mod other_dialects;
mod parser;
mod ranges;
mod reply;
mod request;
mod token;
mod verb;
mod write_options;

pub use credentials::{AUTH_REQUIRED, AUTH_SUCCESS, Credentials, PASSWORD_LEN_MAX};
pub use dialect::{Dialect, UnknownDialect};
pub use error::{Error, Fault, NOT_IN_DIALECT, Part};
pub use framer::{Framer, Lines};
pub use limits::{KEY_LEN_MAX, Limits, PATH_LEN_MAX, SCAN_COUNT_MAX, VALUE_LEN_MAX};
pub use multi_key::{CLAUSE_COUNT_MAX, Change, Expected, MultiKeyError, Snapshot, Transaction};
pub use other_dialects::Unsayable;
pub use parser::peek;
pub use ranges::{BadRanges, Range, parse_ranges, write_ranges};
pub use reply::{
    COLLECTION_REASON, InfoPair, MultiKeyReply, NEEDS_CLUSTER, Reply, TLS_REQUIRED,
    TOO_MANY_CONNECTIONS,
};
pub use request::Request;
pub use verb::Verb;
pub use write_options::{Condition, With};
