//! Fuzz target of the parser of `FT.SEARCH`'s queries: see `checks/query.rs` for what must hold.

#![no_main]

#[path = "../checks/query.rs"]
mod query;

libfuzzer_sys::fuzz_target!(|data: &[u8]| query::check(data));
