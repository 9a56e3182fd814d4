//! Finds out which databases and keys the user of a Ringcask server may read.
//!
//! A scan silently omits the keys that its user may not read. So a command that needs all keys
//! checks the user's permissions first.

use std::io;

use client::Client;

use super::redis_connection::{DENIED_DATABASE, RedisConnection, error_of};
use super::scope::Scope;

/// The prefix of the error for a missing permission.
const DENIED: &str = "NOPERM";

/// The part of a scope (the shared databases, or one application) that a user may read.
#[derive(Clone, Debug)]
pub struct Readable {
    /// The databases that the user may use.
    pub databases: Vec<u8>,
    /// The databases of the scope that the user may not use.
    pub denied_databases: Vec<u8>,
    /// Whether the user may read every key that begins with the prefix.
    pub has_all_keys: bool,
}

impl Readable {
    /// Asks which databases of `scope` the user may use, and whether the user may read all keys
    /// that begin with `prefix`. No key is read, so an unavailable slot causes no delay.
    pub fn of(client: &mut Client, scope: &Scope, prefix: &[u8]) -> io::Result<Self> {
        let mut databases = Vec::new();
        let mut denied_databases = Vec::new();
        let mut connection = scope.beside(client)?;
        for database in 0..scope.database_count() {
            if may_use(&mut connection, database)? {
                databases.push(database);
            } else {
                denied_databases.push(database);
            }
        }
        let has_all_keys = match databases.first() {
            Some(database) => may_read(&mut scope.beside(client)?, (*database).into(), prefix)?,
            None => false,
        };
        Ok(Self { databases, denied_databases, has_all_keys })
    }

    /// Returns whether the user may read all requested databases and keys.
    pub fn is_all(&self) -> bool {
        self.has_all_keys && self.denied_databases.is_empty()
    }
}

fn may_use(connection: &mut RedisConnection, database: u8) -> io::Result<bool> {
    let selected = connection.call(&[b"SELECT", database.to_string().as_bytes()], |_| Some(()));
    match selected {
        Ok(()) => Ok(true),
        // A connection begins in database 0, so a user with `deny=select` can still use database 0.
        Err(error) if error.to_string().starts_with(DENIED) => {
            Ok(database == 0 && !error.to_string().contains(DENIED_DATABASE))
        }
        Err(error) => Err(error),
    }
}

/// Returns whether the user may read all keys that begin with `prefix`, in a database that the user
/// may select. Permissions are granted by prefix, so it is enough to test the key `prefix` itself.
pub(crate) fn may_read(
    connection: &mut RedisConnection,
    database: u32,
    prefix: &[u8],
) -> io::Result<bool> {
    connection.select(database)?;
    // The server checks permissions when it queues a command, so queue a read in a transaction and
    // then discard the transaction.
    connection.add(&[b"MULTI"]);
    connection.add(&[b"TYPE", prefix]);
    connection.add(&[b"DISCARD"]);
    connection.send()?;
    connection.reply(|_| ())?;
    let refusal = connection.reply(error_of)?;
    connection.reply(|_| ())?;
    Ok(refusal.is_none_or(|why| !why.starts_with(DENIED)))
}
