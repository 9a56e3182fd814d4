//! Tests the `FT.*` commands in real servers (R174 to R176). `crates/search/tests` tests the
//! semantics of queries.

mod altering;
mod commands;
mod histories;
mod limits;
#[path = "../../../crates/search/tests/indexes/model.rs"]
mod model;
