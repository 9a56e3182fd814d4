//! A buffered connection to a server, with timeouts.
//!
//! ```text
//!   input  [ consumed | received, not parsed | room ]
//!                     start               end
//! ```
//!
//! A batch is sent with one write. A read takes everything that has arrived, into a buffer large
//! enough for the replies to a whole batch. Once all replies are parsed, the buffer is reused from
//! its start, so that its first pages stay in the CPU cache.

use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use tls::Socket;

use crate::dial::dial;
use crate::error::{Error, Result};
use crate::target::Target;

/// How long a server may neither send nor accept bytes while replies are outstanding. This is far
/// longer than any stall that a measurement should include, and far shorter than a person is
/// willing to wait.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Initial size of the buffer in bytes. It grows for a longer reply.
const INPUT_LEN_MIN: usize = 16 << 10;
const INPUT_LEN_START_MAX: usize = 512 << 10;

/// A connection to a server.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: Socket,
    address: SocketAddr,
    input: Vec<u8>,
    start: usize,
    end: usize,
    /// Maximum length of a reply, so that a faulty server cannot exhaust our memory.
    reply_len_max: usize,
}

impl Connection {
    /// Connects, with an initial buffer for `replies_len` bytes of replies.
    ///
    /// # Errors
    /// [`Error::Connect`] if the server cannot be reached.
    pub(crate) fn open(
        target: &Target,
        address: SocketAddr,
        replies_len: usize,
        reply_len_max: usize,
    ) -> Result<Self> {
        let stream = dial(target, address, SILENCE_MAX)
            .map_err(|source| Error::Connect { address, source })?;
        let input = vec![0; replies_len.clamp(INPUT_LEN_MIN, INPUT_LEN_START_MAX)];
        Ok(Self { stream, address, input, start: 0, end: 0, reply_len_max })
    }

    /// Returns the server's address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends all of `bytes`. If the server has closed the connection, this is not an error yet: the next
    /// [`receive`](Self::receive) first reads what the server sent, which may be the reason.
    ///
    /// # Errors
    /// If the server accepts nothing for too long.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<()> {
        match self.stream.write_all(bytes).map_err(|source| self.failure(source)) {
            Err(Error::Closed { .. }) => Ok(()),
            sent => sent,
        }
    }

    /// Waits for bytes and appends them to the input buffer. Returns false if the first reply
    /// exceeds the length limit.
    ///
    /// # Errors
    /// If the server is gone or sends nothing for too long.
    pub(crate) fn receive(&mut self) -> Result<bool> {
        if !self.make_room() {
            return Ok(false);
        }
        let room = self.input.get_mut(self.end..).unwrap_or_default();
        let received = loop {
            match self.stream.read(room) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => break result,
            }
        };
        match received {
            Ok(0) => Err(Error::Closed { address: self.address, said: None }),
            Ok(len) => {
                self.end += len;
                Ok(true)
            }
            Err(source) => Err(self.failure(source)),
        }
    }

    /// Returns the received bytes that are not consumed yet.
    pub(crate) fn received(&self) -> &[u8] {
        self.input.get(self.start..self.end).unwrap_or_default()
    }

    /// Removes the first `len` received bytes.
    pub(crate) fn consume(&mut self, len: usize) {
        self.start += len;
        assert!(self.start <= self.end, "consumed more than was received");
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        }
    }

    /// Frees or allocates buffer space for a read. Returns false if that would need too much
    /// memory.
    fn make_room(&mut self) -> bool {
        if self.end < self.input.len() {
            return true;
        }
        if self.start > 0 {
            self.input.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            return true;
        }
        if self.input.len() > self.reply_len_max {
            return false;
        }
        self.input.resize(self.input.len() * 2, 0);
        true
    }

    fn failure(&self, source: io::Error) -> Error {
        let address = self.address;
        match source.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                Error::Silent { address, after: SILENCE_MAX }
            }
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::ConnectionAborted => {
                Error::Closed { address, said: None }
            }
            _ => Error::Io { address, source },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    fn pair(replies_len: usize, reply_len_max: usize) -> (Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let target = Target::plain(crate::target::Protocol::Ringcask, vec![address]);
        let connection = Connection::open(&target, address, replies_len, reply_len_max).unwrap();
        (connection, listener.accept().unwrap().0)
    }

    #[test]
    fn no_byte_is_lost_when_the_buffer_is_compacted_or_grows() {
        let (mut connection, mut peer) = pair(0, 1 << 20);
        let sent: Vec<u8> = (0..200_000_u32).map(|n| (n % 251) as u8).collect();
        let copy = sent.clone();
        let writer = std::thread::spawn(move || peer.write_all(&copy));
        let mut got = Vec::new();
        while got.len() < sent.len() {
            assert!(connection.receive().unwrap());
            let part = connection.received().to_vec();
            // Leave some bytes, like an incomplete reply.
            let len =
                if got.len() + part.len() == sent.len() { part.len() } else { part.len() / 3 };
            got.extend_from_slice(&part[..len]);
            connection.consume(len);
        }
        writer.join().unwrap().unwrap();
        assert_eq!(got, sent);
    }

    #[test]
    fn an_endless_reply_is_abandoned_at_the_length_limit() {
        let (mut connection, mut peer) = pair(0, 100_000);
        let writer = std::thread::spawn(move || peer.write_all(&[b'x'; 400_000]).ok());
        while connection.receive().unwrap() {}
        assert!((100_000..400_000).contains(&connection.received().len()));
        drop(connection);
        writer.join().unwrap();
    }
}
