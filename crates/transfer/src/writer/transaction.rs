//! Sends commands as one `MULTI` transaction. Imports, restores and migrations all use this.

use std::io;

use resp::Reply;

use crate::connections::redis_connection::{RedisConnection, error_of};

/// A transaction that a server has begun.
pub(super) struct Transaction<'c> {
    connection: &'c mut RedisConnection,
    command_count: usize,
}

/// The first command that a server has refused to queue. The transaction then has no effect.
pub(super) struct Unqueued {
    /// The command's position in the transaction.
    pub(super) index: usize,
    pub(super) why: String,
}

impl<'c> Transaction<'c> {
    /// Begins a transaction, or returns why the server refuses. This waits for the reply, because
    /// the commands after a refused `MULTI` would run one by one.
    pub(super) fn begin(connection: &'c mut RedisConnection) -> io::Result<Result<Self, String>> {
        connection.add(&[b"MULTI"]);
        connection.send()?;
        let refusal = connection.reply(error_of)?;
        Ok(refusal.map_or(Ok(Self { connection, command_count: 0 }), Err))
    }

    pub(super) fn add(&mut self, words: &[&[u8]]) {
        self.connection.add(words);
        self.command_count += 1;
    }

    pub(super) fn command_count(&self) -> usize {
        self.command_count
    }

    /// Executes the commands, and passes the reply to `EXEC` to `read`.
    pub(super) fn execute<T>(
        self,
        read: impl FnOnce(&Reply<'_>, Option<Unqueued>) -> T,
    ) -> io::Result<T> {
        self.connection.add(&[b"EXEC"]);
        self.connection.send()?;
        let mut unqueued = None;
        for index in 0..self.command_count {
            if let Some(why) = self.connection.reply(error_of)? {
                unqueued.get_or_insert(Unqueued { index, why });
            }
        }
        self.connection.reply(|reply| read(reply, unqueued))
    }
}
