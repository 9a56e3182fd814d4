//! Tests of the tests themselves: the checkers can fail, and the harness leaves nothing behind.

mod checkers;
mod commands;
mod nothing_is_left_behind;
mod plants;
mod soak;
