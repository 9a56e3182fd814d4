//! Placement as those above see it: rings before and after, over long histories of joins and leaves.
//!
//! | module | what |
//! |---|---|
//! | `history` | rings that live through many changes, and what is measured on them |
//! | `steps` | what one join, leave or rebalance may and may not do |
//! | `level` | how level shares and copies are after any history |
//! | `zones` | how copies spread over zones, and how level each zone is |
//!
//! Histories are drawn from seeds, so that a failure names the seed and comes again.

#![cfg(test)]

mod history;
mod level;
mod steps;
mod zones;
