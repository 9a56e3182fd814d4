//! Asks a server how large its keys are, without reading them.

use std::io;

use resp::Reply;

use super::redis_connection::{RedisConnection, knows};

/// The command that is used to ask a server for the size of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SizeCommand {
    /// `MEMORY USAGE`, which estimates a collection's size from five of its elements.
    MemoryUsage,
    /// `STRLEN`, for hosting providers that have removed `MEMORY`. The sizes of collections stay
    /// unknown.
    StringLength,
}

impl SizeCommand {
    pub(crate) fn of(connection: &mut RedisConnection) -> Self {
        let is_known = knows(connection, &[b"MEMORY", b"USAGE", b"-"]);
        if is_known { Self::MemoryUsage } else { Self::StringLength }
    }

    /// Returns the size in bytes of each of `keys` in the selected database, if known. A missing
    /// key has size 0.
    pub(crate) fn measure(
        self,
        connection: &mut RedisConnection,
        keys: &[Vec<u8>],
    ) -> io::Result<Vec<Option<usize>>> {
        for key in keys {
            match self {
                Self::MemoryUsage => connection.add(&[b"MEMORY", b"USAGE", key]),
                Self::StringLength => connection.add(&[b"STRLEN", key]),
            };
        }
        connection.send()?;
        let len = |reply: &Reply<'_>| match reply {
            Reply::Integer(len) => usize::try_from(*len).ok(),
            Reply::Null => Some(0),
            _ => None,
        };
        keys.iter().map(|_| connection.reply(len)).collect()
    }
}
