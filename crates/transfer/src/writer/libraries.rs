//! Stores libraries of functions in Ringcask.

use std::io;

use client::Client;

use super::link::{Link, final_refusal};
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

/// Loads libraries. Returns a line for each that the cluster does not take.
pub(crate) fn load_all(link: &mut Link, sources: &[Vec<u8>], existing: Existing) -> Vec<String> {
    let failure = |source: &Vec<u8>| {
        let loaded = link.retry(|connection| final_refusal(load(connection, source, existing)));
        let error = loaded.flatten().err()?;
        Some(format!("the function library {}: {error}", rdb::library_name(source)))
    };
    sources.iter().filter_map(failure).collect()
}

/// Returns whether the cluster is known to have libraries.
pub fn are_any(client: &mut Client) -> bool {
    RedisConnection::beside(client)
        .and_then(|mut it| it.libraries())
        .is_ok_and(|all| !all.is_empty())
}
