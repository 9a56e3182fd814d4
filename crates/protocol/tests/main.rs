//! The protocol's lines, requests and replies, from outside.
#![cfg(test)]

mod corpus;
mod document;
mod lines;
mod multi_key;
mod other_dialects;
mod replies;
mod requests;
mod roundtrips;
