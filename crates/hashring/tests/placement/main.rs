//! Tests placement through its public interface, by comparing rings over long histories of joins
//! and leaves.
//!
//! | module | what |
//! |---|---|
//! | `history` | rings that live through many changes, and what is measured on them |
//! | `steps` | what one join, leave or rebalance may and may not do |
//! | `level` | how level shares and copies are after any history |
//! | `zones` | how copies spread over zones, and how level each zone is |
//!
//! Histories are generated from seeds, so that a failure names its seed and can be reproduced.

#![cfg(test)]

mod history;
mod level;
mod steps;
mod zones;
