//! `FT.*` in whole servers (R174 to R176). `crates/search/tests` has the meaning of queries.

mod altering;
mod commands;
mod histories;
mod limits;
#[path = "../../../crates/search/tests/indexes/model.rs"]
mod model;
