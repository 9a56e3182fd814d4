//! Tests indexes against a model, and the replies to individual definitions and queries.

#![allow(clippy::indexing_slicing, clippy::unwrap_used, reason = "these are tests")]

#[path = "../../../../tests/fuzz/checks/query.rs"]
mod fuzz;
mod groups;
mod limits;
mod live;
mod model;
mod options;
mod queries;
mod records;
