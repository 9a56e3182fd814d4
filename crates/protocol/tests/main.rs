//! Tests the protocol's lines, requests and replies through its public interface.
#![cfg(test)]

mod corpus;
mod document;
mod lines;
mod multi_key;
mod other_dialects;
mod replies;
mod requests;
mod roundtrips;
