//! A raw client of the line protocol.
//!
//! The client sends exactly the bytes that it is given, in one write, and reads replies line by
//! line, each with a deadline. A reply must end in CR LF, and is returned without it. Nothing is
//! parsed, so even a wrong space is noticed.

use super::wait::DEADLINE;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Prefixes a request of a backup or a recorder with the format level, as the current `kvclient`
/// does (R191).
pub fn stated(request: &str) -> String {
    format!("{} {request}", cluster::Level::OWN.statement())
}

/// A connection to a server.
#[derive(Debug)]
pub struct Line {
    reader: BufReader<TcpStream>,
}

impl Line {
    /// Connects to `address`.
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect_timeout(&address, DEADLINE)
            .unwrap_or_else(|e| panic!("no connection to {address}: {e}"));
        stream.set_nodelay(true).expect("a fresh socket takes options");
        stream.set_read_timeout(Some(DEADLINE)).expect("a fresh socket takes options");
        stream.set_write_timeout(Some(DEADLINE)).expect("a fresh socket takes options");
        Self { reader: BufReader::with_capacity(64 << 10, stream) }
    }

    /// Sends `bytes` in one write.
    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.try_send(bytes).expect("the server reads what is sent to it");
    }

    /// Sends `bytes` to a server that may have closed the connection.
    pub fn try_send(&mut self, bytes: impl AsRef<[u8]>) -> std::io::Result<()> {
        self.stream().write_all(bytes.as_ref())
    }

    /// Sends `request` as a line and returns the line that answers it.
    pub fn ask(&mut self, request: &str) -> String {
        self.send(format!("{request}\n"));
        self.line()
    }

    /// Returns the next line, which must be text.
    pub fn line(&mut self) -> String {
        String::from_utf8(self.line_bytes()).expect("a reply to text is text")
    }

    /// Returns the next line.
    pub fn line_bytes(&mut self) -> Vec<u8> {
        let line = self.next().expect("a line, and the connection is still open");
        assert!(
            line.ends_with(b"\r\n"),
            "not ended by CR LF: {:?}",
            String::from_utf8_lossy(&line)
        );
        line[..line.len() - 2].to_vec()
    }

    /// Returns the next line with its ending. If the server has closed the connection, returns the
    /// remaining bytes, or `None` if there are none.
    ///
    /// # Panics
    /// If nothing arrives before the deadline.
    pub fn next(&mut self) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        match self.reader.read_until(b'\n', &mut line) {
            // A reset connection counts as closed.
            Err(error) if error.kind() != ErrorKind::ConnectionReset => {
                panic!("no whole line within {DEADLINE:?}: {error}")
            }
            _ => (!line.is_empty()).then_some(line),
        }
    }

    /// Asserts that the server closes the connection without sending anything more.
    pub fn expect_end(&mut self) {
        let line = self.next().map(|line| String::from_utf8_lossy(&line).into_owned());
        assert_eq!(line, None, "the server closes and says nothing more");
    }

    /// Asserts that nothing arrives for `time`. This needs a fixed wait, because no condition
    /// signals silence.
    pub fn expect_silence(&mut self, time: Duration) {
        assert!(self.reader.buffer().is_empty(), "a line is waiting");
        self.stream().set_read_timeout(Some(time)).expect("an open socket takes options");
        let outcome = self.stream().read(&mut [0]);
        self.stream().set_read_timeout(Some(DEADLINE)).expect("an open socket takes options");
        let is_silent = |kind| matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut);
        assert!(outcome.as_ref().is_err_and(|e| is_silent(e.kind())), "no silence: {outcome:?}");
    }

    /// Returns the socket, for operations that this client does not offer.
    pub fn stream(&self) -> &TcpStream {
        self.reader.get_ref()
    }
}
