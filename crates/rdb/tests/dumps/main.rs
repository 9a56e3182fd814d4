//! Tests the crate with dumps from real servers, with damaged dumps, and with dumps that it writes
//! itself.
//!
//! The real dumps are in the fuzzer's corpus. Each is what its server saved after
//! `redis-cli < commands.txt`. Older servers refuse some of those commands.
#![cfg(test)]

#[path = "../../../../tests/fuzz/checks/rdb.rs"]
mod check;
mod damaged;
mod real;
mod written;

use std::path::{Path, PathBuf};

use rdb::{Element, Error, FileReader, Item};

const SERVERS: [&str; 4] = ["redis-6.2", "redis-7.0", "redis-8.8", "valkey-9.1"];

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fuzz/corpus/rdb")
}

fn dump_of(server: &str) -> Vec<u8> {
    std::fs::read(corpus().join(format!("{server}.rdb"))).unwrap()
}

fn read(bytes: &[u8]) -> Result<Vec<(Item, Vec<Element>)>, Error> {
    let mut file = FileReader::open(bytes)?;
    let mut all = Vec::new();
    while let Some(item) = file.next_item()? {
        let elements = std::iter::from_fn(|| file.next_element().transpose());
        all.push((item, elements.collect::<Result<_, _>>()?));
    }
    Ok(all)
}
