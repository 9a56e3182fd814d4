//! A TLS connection that speaks either protocol, and returns raw replies.

use std::io;
use std::net::SocketAddr;

use tls::Connector;

use super::dialogue::Protocol;
use crate::resp::{Resp, reply_len};

/// A connection to a server.
#[derive(Debug)]
pub struct Connection {
    inner: Resp,
    protocol: Protocol,
    /// Requests that the next [`flush`](Self::flush) sends.
    unsent: Vec<u8>,
}

impl Connection {
    pub fn open(address: SocketAddr, tls: &Connector, protocol: Protocol) -> io::Result<Self> {
        Ok(Self { inner: Resp::open_encrypted(address, tls)?, protocol, unsent: Vec::new() })
    }

    /// Queues a request for the next `flush`.
    pub fn queue(&mut self, words: &[Vec<u8>]) {
        match self.protocol {
            Protocol::Redis => {
                resp::write_request(&mut self.unsent, words.iter().map(Vec::as_slice))
            }
            Protocol::Lines => {
                self.unsent.append(&mut words.join(&b' '));
                self.unsent.push(b'\n');
            }
        }
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.inner.try_send_bytes(&std::mem::take(&mut self.unsent))
    }

    /// Returns the next reply without its last CR LF; `None` if the server has closed the connection.
    pub fn reply(&mut self) -> io::Result<Option<Vec<u8>>> {
        let frame_len = match self.protocol {
            Protocol::Redis => reply_len,
            Protocol::Lines => line_reply_len,
        };
        let Some(mut reply) = self.inner.next_frame(frame_len)? else { return Ok(None) };
        if !reply.ends_with(b"\r\n") {
            return Err(io::Error::other("a reply does not end in CR LF"));
        }
        reply.truncate(reply.len() - 2);
        Ok(Some(reply))
    }
}

/// Returns the length of one line, or of all lines of the answer to a `scan` or `snapshot`.
fn line_reply_len(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    loop {
        let is_item = rest.starts_with(b"scan_item ") || rest.starts_with(b"snapshot_item ");
        rest = &rest[memchr::memchr(b'\n', rest)? + 1..];
        if !is_item {
            return Some(bytes.len() - rest.len());
        }
    }
}
