//! A TCP connection that is used in the same way with and without TLS.

use std::io::{self, IoSlice};
use std::net::{Shutdown, TcpStream};
use std::sync::OnceLock;

use rustix::buffer::spare_capacity;
use rustix::io::retry_on_intr;
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags, recv, send, sendmsg};

use crate::session::Session;

/// A TCP connection, which encrypts after a handshake. One thread at a time may receive, and one may send.
#[derive(Debug)]
pub struct Socket {
    tcp: TcpStream,
    session: OnceLock<Box<Session>>,
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Self {
        Self { tcp, session: OnceLock::new() }
    }
}

impl Socket {
    /// Returns the underlying TCP stream, for socket options and for `poll`.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        &self.tcp
    }

    /// Returns whether the socket uses TLS.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.session.get().is_some()
    }

    pub(crate) fn encrypt(&self, session: Session) {
        assert!(self.session.set(Box::new(session)).is_ok(), "a socket has one handshake");
    }

    /// Receives once, and returns the number of bytes; 0 is the end of the stream. The only useful flag is `DONTWAIT`.
    ///
    /// # Errors
    /// `WouldBlock` if nothing arrived in time. `Interrupted` after a signal or a partial TLS
    /// record: check the deadline, and call again.
    pub fn recv(&self, mut room: &mut [u8], flags: RecvFlags) -> io::Result<usize> {
        let room_len = room.len();
        match self.session.get() {
            Some(session) => session.recv(&self.tcp, (&mut room, room_len), flags),
            None => Ok(recv(&self.tcp, room, flags)?.1),
        }
    }

    /// Receives like [`recv`](Self::recv), into the spare capacity of `bytes`.
    ///
    /// # Errors
    /// As `recv`.
    pub fn recv_append(&self, bytes: &mut Vec<u8>, flags: RecvFlags) -> io::Result<usize> {
        let room_len = bytes.capacity() - bytes.len();
        match self.session.get() {
            Some(session) => session.recv(&self.tcp, (bytes, room_len), flags),
            None => Ok(recv(&self.tcp, spare_capacity(bytes), flags)?.1),
        }
    }

    /// Sends as much of `pieces` as the socket accepts, and returns the number of bytes. The next
    /// call must continue with the rest.
    ///
    /// # Errors
    /// `WouldBlock` if the socket accepted nothing, otherwise the operating system's error.
    pub fn send(&self, pieces: &[IoSlice<'_>], flags: SendFlags) -> io::Result<usize> {
        let flags = flags | SendFlags::NOSIGNAL;
        if let Some(session) = self.session.get() {
            return session.send(&self.tcp, pieces, flags);
        }
        Ok(retry_on_intr(|| match pieces {
            [piece] => send(&self.tcp, piece, flags),
            _ => sendmsg(&self.tcp, pieces, &mut SendAncillaryBuffer::default(), flags),
        })?)
    }

    /// Shuts down one or both directions. Any thread may call this at any time, and it never waits
    /// for the peer.
    ///
    /// # Errors
    /// The operating system's error.
    pub fn shutdown(&self, side: Shutdown) -> io::Result<()> {
        if let (Some(session), Shutdown::Write) = (self.session.get(), side) {
            session.close(&self.tcp)?;
        }
        self.tcp.shutdown(side)
    }
}

impl io::Read for Socket {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        self.recv(room, RecvFlags::empty())
    }
}

impl io::Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(&[IoSlice::new(bytes)], SendFlags::empty())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
