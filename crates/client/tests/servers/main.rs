//! The client against servers that the tests play: alone and as a ring, good and bad ones.

#![cfg(test)]

mod cluster;
mod coordinator;
mod dialects;
mod examples;
mod late;
mod multi_key;
mod pipeline;
mod single;
mod support;
