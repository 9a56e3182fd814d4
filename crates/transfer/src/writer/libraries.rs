//! Stores libraries of functions in Ringcask.

use std::io;

use super::link::{Link, final_refusal};
use super::pieces::Existing;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::scope::Scope;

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

/// The sources of libraries, and the scope that gets them.
#[derive(Debug)]
pub struct Libraries {
    /// The plain clients or the application that gets the libraries.
    pub scope: Scope,
    /// The source code of each library.
    pub sources: Vec<Vec<u8>>,
}

impl Libraries {
    /// Loads them. Returns a line for each that the cluster does not take.
    pub(crate) fn load(&self, link: &mut Link, existing: Existing) -> Vec<String> {
        link.enter(&self.scope);
        let owner = self.scope.name().map(|name| format!(" of {name}")).unwrap_or_default();
        let failure = |source: &Vec<u8>| {
            let loaded = link.retry(|connection| final_refusal(load(connection, source, existing)));
            let error = loaded.flatten().err()?;
            Some(format!("the function library {}{owner}: {error}", rdb::library_name(source)))
        };
        self.sources.iter().filter_map(failure).collect()
    }
}
