//! A connection with TLS that speaks either protocol, and returns replies as they came.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::{SocketAddr, TcpStream};

use tls::{Connector, Socket};

use super::dialogue::Protocol;
use crate::wait::DEADLINE;

/// A socket whose reads go on after a part of a TLS record.
#[derive(Debug)]
struct Stream(Socket);

impl io::Read for Stream {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(room) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => return read,
            }
        }
    }
}

/// A connection to a server.
#[derive(Debug)]
pub struct Connection {
    reader: BufReader<Stream>,
    protocol: Protocol,
    /// Requests that the next [`flush`](Self::flush) sends.
    unsent: Vec<u8>,
}

impl Connection {
    pub fn open(address: SocketAddr, tls: &Connector, protocol: Protocol) -> io::Result<Self> {
        let socket = Socket::from(TcpStream::connect_timeout(&address, DEADLINE)?);
        socket.tcp().set_nodelay(true)?;
        tls.connect(&socket, &address.to_string(), DEADLINE)?;
        socket.tcp().set_read_timeout(Some(DEADLINE))?;
        socket.tcp().set_write_timeout(Some(DEADLINE))?;
        let reader = BufReader::with_capacity(64 << 10, Stream(socket));
        Ok(Self { reader, protocol, unsent: Vec::new() })
    }

    /// Adds a request to those that are sent next.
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
        self.reader.get_mut().0.write_all(&std::mem::take(&mut self.unsent))
    }

    /// Returns the next reply without its last CR LF; `None` if the server has closed the connection.
    pub fn reply(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.reader.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut reply = match self.protocol {
            Protocol::Redis => self.redis_reply()?,
            Protocol::Lines => self.line_reply()?,
        };
        if !reply.ends_with(b"\r\n") {
            return Err(io::Error::other("a reply does not end in CR LF"));
        }
        reply.truncate(reply.len() - 2);
        Ok(Some(reply))
    }

    fn redis_reply(&mut self) -> io::Result<Vec<u8>> {
        let mut reply = Vec::new();
        loop {
            let (old_len, more) = (reply.len(), self.reader.fill_buf()?);
            if more.is_empty() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            reply.extend_from_slice(more);
            let found = resp::read_reply(&reply).map_err(io::Error::other)?.map(|(_, len)| len);
            reply.truncate(found.unwrap_or(reply.len()));
            self.reader.consume(reply.len() - old_len);
            if found.is_some() {
                return Ok(reply);
            }
        }
    }

    /// Reads one line, or all lines of the answer to a `scan` or `snapshot`.
    fn line_reply(&mut self) -> io::Result<Vec<u8>> {
        let mut reply = Vec::new();
        loop {
            let start = reply.len();
            self.reader.read_until(b'\n', &mut reply)?;
            let line = &reply[start..];
            if !line.starts_with(b"scan_item ") && !line.starts_with(b"snapshot_item ") {
                return Ok(reply);
            }
        }
    }
}
