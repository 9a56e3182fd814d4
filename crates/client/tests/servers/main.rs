//! Tests the client against mock servers: standalone and as a ring, well-behaved and faulty.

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
