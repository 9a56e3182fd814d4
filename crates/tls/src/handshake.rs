//! The TLS handshake. One deadline covers all of it, so a peer that sends byte by byte gains no
//! time.

use std::io::{self, ErrorKind, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use rustls::Connection;

use crate::session::{Session, failure};
use crate::socket::Socket;

/// The first byte of a TLS handshake. No request in a text protocol begins with it.
pub(crate) const HANDSHAKE_BYTE: u8 = 22;

/// The first byte of a TLS alert, with which a peer refuses a handshake.
pub(crate) const ALERT_BYTE: u8 = 21;

/// Waits for the peer's first bytes and returns some, without consuming them. The result is empty
/// if the peer has closed the connection.
pub(crate) fn peek(tcp: &TcpStream, until: Instant) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 80];
    let len = read_until(tcp, until, || tcp.peek(&mut bytes))?;
    bytes.truncate(len);
    Ok(bytes)
}

/// Completes the handshake. From then on the socket encrypts.
pub(crate) fn complete(
    socket: &Socket,
    mut connection: Connection,
    until: Instant,
) -> io::Result<()> {
    let mut tcp = socket.tcp();
    while connection.is_handshaking() {
        if read_until(tcp, until, || connection.read_tls(&mut tcp))? == 0 {
            return Err(io::Error::other("it closed the connection in the TLS handshake"));
        }
        let processed = connection.process_new_packets();
        // Flush even if processing failed, because that sends the reason to the peer.
        let flushed = flush(tcp, &mut connection);
        processed.map_err(failure)?;
        flushed?;
    }
    socket.encrypt(Session::new(connection));
    Ok(())
}

/// Sends our part of the handshake. It fits into the empty socket buffer, so this does not block.
pub(crate) fn flush(mut tcp: &TcpStream, connection: &mut Connection) -> io::Result<()> {
    let mut bytes = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut bytes)?;
    }
    tcp.write_all(&bytes)
}

/// Calls `read` with a socket time-out that ends at `until`, and repeats it if it was interrupted.
fn read_until(
    tcp: &TcpStream,
    until: Instant,
    mut read: impl FnMut() -> io::Result<usize>,
) -> io::Result<usize> {
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(io::Error::new(ErrorKind::TimedOut, "the TLS handshake timed out"));
        }
        tcp.set_read_timeout(Some(left))?;
        match read() {
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            outcome => return outcome,
        }
    }
}
