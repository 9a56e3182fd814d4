//! Fuzz target of the readers of Redis's dumps: see `checks/rdb.rs` for what must hold.

#![no_main]

#[path = "../checks/rdb.rs"]
mod dump;

libfuzzer_sys::fuzz_target!(|data: &[u8]| dump::check(data));
