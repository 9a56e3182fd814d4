//! Encodes and decodes the requests and replies of Redis's protocol (RESP), without I/O.
//!
//! ```text
//! request   *2 CRLF  $3 CRLF GET CRLF  $1 CRLF k CRLF      an array of bulk strings
//!           get k CRLF                                     the same as an inline command, for people and health checks
//! reply     +OK   -ERR why   :42   $5 CRLF value           simple string, error, number, bulk string; each ends in CRLF
//!           *2 CRLF … …   $-1   *-1                        array, no value, no array
//!           %1   ,1.5   _   #t                             RESP3 also has maps, floats, null and booleans
//! ```
//!
//! | module | what it does |
//! |---|---|
//! | [`RequestReader`] | for servers: finds the requests in the received bytes |
//! | [`Writer`] | for servers: writes replies in RESP2 or RESP3 |
//! | [`write_request`] | for clients: writes requests |
//! | [`read_reply`] | for clients: parses replies |
//!
//! Every length is checked against a limit before anything is allocated for it. Memory grows with received bytes, never
//! with an announced length.
//!
//! Source: the Redis serialization protocol specification, versions 2 and 3.

mod inline;
mod number;
mod reply;
mod request;
mod write;

pub use inline::split_words;
pub use number::{parse_integer, push_decimal};
pub use reply::{Invalid, Reply, read_reply};
pub use request::{Arg, Limits, ProtocolError, RequestReader};
pub use write::{Protocol, Writer, write_request};
