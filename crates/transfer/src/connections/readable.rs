//! What the user of a Ringcask server may read.
//!
//! A scan leaves out what its user may not read, and nothing tells whether there is any. So a command
//! that must have all keys asks for the user's permissions first.

use std::io;

use client::Client;

use super::redis_connection::{DENIED_DATABASE, RedisConnection, error_of};
use super::scope::Scope;

/// How the refusal for a missing permission begins.
const DENIED: &str = "NOPERM";

/// The part of a scope that a user may read.
#[derive(Clone, Debug)]
pub struct Readable {
    /// The databases that the user may use.
    pub databases: Vec<u8>,
    /// The other databases of the scope.
    pub denied_databases: Vec<u8>,
    /// Whether the user may read every key that begins with the prefix.
    pub has_all_keys: bool,
}

impl Readable {
    /// Asks which databases of `scope` the user may use, and whether it may read all keys that begin
    /// with `prefix`. No key is read, so a slot that is not served delays nothing.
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

    /// Returns whether nothing that was asked for is hidden from the user.
    pub fn is_all(&self) -> bool {
        self.has_all_keys && self.denied_databases.is_empty()
    }
}

fn may_use(connection: &mut RedisConnection, database: u8) -> io::Result<bool> {
    let selected = connection.call(&[b"SELECT", database.to_string().as_bytes()], |_| Some(()));
    match selected {
        Ok(()) => Ok(true),
        // A connection begins in database 0, so a user with `deny=select` still has that one.
        Err(error) if error.to_string().starts_with(DENIED) => {
            Ok(database == 0 && !error.to_string().contains(DENIED_DATABASE))
        }
        Err(error) => Err(error),
    }
}

/// Returns whether the user may read all keys that begin with `prefix`, in a database that it may
/// select. Permissions name prefixes, so it asks for the key `prefix`.
pub(crate) fn may_read(
    connection: &mut RedisConnection,
    database: u32,
    prefix: &[u8],
) -> io::Result<bool> {
    connection.select(database)?;
    // The server checks a command when it queues it.
    connection.add(&[b"MULTI"]);
    connection.add(&[b"TYPE", prefix]);
    connection.add(&[b"DISCARD"]);
    connection.send()?;
    connection.reply(|_| ())?;
    let refusal = connection.reply(error_of)?;
    connection.reply(|_| ())?;
    Ok(refusal.is_none_or(|why| !why.starts_with(DENIED)))
}
