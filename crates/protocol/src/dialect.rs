//! The three dialects (variants) of the line protocol.
//!
//! | | [`Native`](Dialect::Native) | [`Toronto`](Dialect::Toronto) | [`Tum`](Dialect::Tum) |
//! |---|---|---|---|
//! | replies | lower case | UPPER case | lower case |
//! | backslash | begins an escape | an ordinary character | an ordinary character |
//! | `get`, `delete` | one token | rest of the line | rest of the line |
//! | `put k null` | stores `null` | deletes | stores `null` |
//! | invalid line | `error …` | `FAILED …` | `error …` |
//!
//! Requests do not show which dialect a client expects, so a server flag sets it. Clients recognise
//! the dialect by the server's first line: [`Dialect::of_line`].

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use crate::token::split_token;

/// Beginning of the greeting of a server that speaks `tum`.
const GREETING: &str = "Connection to KVServer established: ";

/// A dialect of the protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Ringcask's own dialect. Escapes let keys and values hold any bytes.
    #[default]
    Native,
    /// Upper-case replies that echo key and value.
    Toronto,
    /// Lower-case replies that echo the key, and a greeting.
    Tum,
}

impl Dialect {
    /// Every dialect, the default first.
    pub const ALL: [Self; 3] = [Self::Native, Self::Toronto, Self::Tum];

    /// Returns the name of this dialect in flags.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Native => "native",
            Self::Toronto => "toronto",
            Self::Tum => "tum",
        }
    }

    /// Returns whether a backslash begins an escape.
    #[must_use]
    pub const fn has_escapes(self) -> bool {
        matches!(self, Self::Native)
    }

    /// Returns the dialect of a server whose first line is `line`.
    #[must_use]
    pub fn of_line(line: &[u8]) -> Self {
        let (word, _) = split_token(line);
        let is_upper = |byte: &u8| byte.is_ascii_uppercase() || *byte == b'_';
        if Self::is_greeting(line) {
            Self::Tum
        } else if !word.is_empty() && word.iter().all(is_upper) {
            Self::Toronto
        } else {
            Self::Native
        }
    }

    /// Returns whether `line` is a greeting and not an answer.
    #[must_use]
    pub fn is_greeting(line: &[u8]) -> bool {
        line.starts_with(GREETING.as_bytes())
    }

    /// Appends the greeting of a server with the address `server` for a new connection.
    ///
    /// Only `tum` has a greeting; the others append nothing.
    pub fn encode_greeting(self, server: SocketAddr, out: &mut Vec<u8>) {
        if self == Self::Tum {
            let greeting = format!("{GREETING}/{server}\r\n");
            out.extend_from_slice(greeting.as_bytes());
        }
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Dialect {
    type Err = UnknownDialect;

    fn from_str(name: &str) -> Result<Self, UnknownDialect> {
        Self::ALL.into_iter().find(|dialect| dialect.name() == name).ok_or(UnknownDialect)
    }
}

/// The name is not that of a dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownDialect;

impl fmt::Display for UnknownDialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no such dialect: native, toronto and tum are known")
    }
}

impl std::error::Error for UnknownDialect {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dialect_is_chosen_by_its_name() {
        for dialect in Dialect::ALL {
            assert_eq!(dialect.to_string().parse(), Ok(dialect));
        }
        assert_eq!("Native".parse::<Dialect>(), Err(UnknownDialect));
    }

    #[test]
    fn only_tum_greets() {
        let greet = |dialect: Dialect| {
            let mut out = Vec::new();
            dialect.encode_greeting("127.0.0.1:5000".parse().unwrap(), &mut out);
            String::from_utf8(out).unwrap()
        };
        assert_eq!(greet(Dialect::Native), "");
        assert_eq!(greet(Dialect::Toronto), "");
        assert_eq!(greet(Dialect::Tum), "Connection to KVServer established: /127.0.0.1:5000\r\n");
    }

    #[test]
    fn a_server_shows_its_dialect_by_its_first_line() {
        for (line, dialect) in [
            ("Connection to KVServer established: /127.0.0.1:5000", Dialect::Tum),
            ("FAILED request not spoken in this dialect at column 1", Dialect::Toronto),
            ("GET_SUCCESS k v", Dialect::Toronto),
            ("ecs_error no cluster", Dialect::Native),
            ("", Dialect::Native),
            ("HTTP/1.1 400 Bad Request", Dialect::Native),
        ] {
            assert_eq!(Dialect::of_line(line.as_bytes()), dialect, "{line}");
        }
    }
}
