//! Stores libraries of functions in Ringcask.

use std::io;

use client::Client;

use super::pieces::Existing;
use crate::connections::redis_connection::RedisConnection;

/// Loads a library. It may be repeated.
pub fn load(connection: &mut RedisConnection, source: &[u8], existing: Existing) -> io::Result<()> {
    let words: &[&[u8]] = match existing {
        Existing::Replace => &[b"FUNCTION", b"LOAD", b"REPLACE", source],
        Existing::Keep => &[b"FUNCTION", b"LOAD", source],
    };
    match connection.call(words, |_| Some(())) {
        Err(error)
            if existing == Existing::Keep && error.to_string().starts_with("ERR Library '") =>
        {
            Ok(())
        }
        loaded => loaded,
    }
}

/// Loads libraries at a server. Returns a line for each that it does not take.
pub(crate) fn load_all(
    server: &str,
    config: &client::Config,
    sources: &[Vec<u8>],
    existing: Existing,
) -> Vec<String> {
    let failure = |source: &Vec<u8>| {
        let loaded =
            RedisConnection::to(server, config).and_then(|mut it| load(&mut it, source, existing));
        Some(format!("the function library {}: {}", rdb::library_name(source), loaded.err()?))
    };
    sources.iter().filter_map(failure).collect()
}

/// Returns whether the cluster is known to have libraries.
pub fn are_any(client: &mut Client) -> bool {
    RedisConnection::beside(client)
        .and_then(|mut it| it.libraries())
        .is_ok_and(|all| !all.is_empty())
}
