//! Tests the lines that servers send to each other and to the coordinator.

#![cfg(test)]

mod corpus;
mod damage;
mod document;
mod errors;
mod golden;
mod limits;
mod random;
mod roundtrips;
mod samples;
mod unescaped;

use cluster::lines::{LineError, Reader, write_message};
use cluster::{Message, ServerId};
use protocol::Limits;

/// Returns the text of a message.
fn written(message: &Message) -> String {
    let mut out = Vec::new();
    write_message(&mut out, message);
    String::from_utf8(out).unwrap()
}

/// Reads all of `text`, which ends in LF.
fn read_all(text: &[u8], limits: Limits) -> Result<Vec<Message>, LineError> {
    let mut messages = Vec::new();
    let consumed = Reader::new(limits).read_bytes(text, &mut messages)?;
    assert_eq!(consumed.len, text.len());
    Ok(messages)
}

/// Returns the server id with this number.
fn server(number: u128) -> ServerId {
    ServerId(number)
}
