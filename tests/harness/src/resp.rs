//! A raw client of Redis's protocol, which returns replies as bytes.

use super::wait::DEADLINE;
use resp::{Reply, read_reply, write_request};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use tls::{Connector, Socket};

/// The size of one read from the socket.
const READ_LEN: usize = 64 * 1024;

/// How long a pause in a server's output must be before `raw` treats the output as complete.
const SILENCE: Duration = Duration::from_millis(100);

/// How long `raw` waits for a server's first byte.
const FIRST_SILENCE: Duration = Duration::from_secs(2);

/// A connection to a server.
#[derive(Debug)]
pub struct Resp {
    socket: Socket,
    unread: Vec<u8>,
}

impl Resp {
    /// Connects to `address`.
    pub fn connect(address: SocketAddr) -> Self {
        Self::open(address, DEADLINE).unwrap_or_else(|e| panic!("no connection to {address}: {e}"))
    }

    /// Connects to `address`, or returns an error if nothing listens there. `limit` is the timeout
    /// of the connect and of each read.
    pub fn open(address: SocketAddr, limit: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, limit)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(limit))?;
        Ok(Self { socket: stream.into(), unread: Vec::new() })
    }

    /// Returns the server's address.
    pub fn peer_address(&self) -> SocketAddr {
        self.socket.tcp().peer_addr().expect("the connection has a peer")
    }

    /// Connects to `address` with TLS.
    pub fn open_encrypted(address: SocketAddr, tls: &Connector) -> io::Result<Self> {
        let connection = Self::open(address, DEADLINE)?;
        tls.connect(&connection.socket, &address.to_string(), DEADLINE)?;
        connection.set_read_timeout(DEADLINE);
        connection.socket.tcp().set_write_timeout(Some(DEADLINE))?;
        Ok(connection)
    }

    /// Returns this client's address, as the server sees it.
    pub fn own_address(&self) -> SocketAddr {
        self.socket.tcp().local_addr().expect("it is connected")
    }

    /// Sends a request, and returns the raw bytes of the whole reply.
    pub fn ask(&mut self, args: &[impl AsRef<[u8]>]) -> Vec<u8> {
        self.try_ask(args).expect("a reply in time")
    }

    /// Sends a request, and returns the whole reply, if one comes.
    pub fn try_ask(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
        self.try_send(args)?;
        self.try_reply()
    }

    /// Sends `request`, split at spaces into arguments, and returns the reply as text.
    pub fn words(&mut self, request: &str) -> String {
        let words: Vec<_> = request.split(' ').collect();
        String::from_utf8_lossy(&self.ask(&words)).into_owned()
    }

    /// Returns the *gist* of the next reply: its strings and numbers on one line, without their
    /// lengths.
    pub fn gist(&mut self) -> String {
        let reply = String::from_utf8_lossy(&self.reply()).into_owned();
        let is_length = |line: &&str| line.starts_with(['*', '>', '$']) && !line.ends_with("-1");
        reply.lines().filter(|line| !is_length(line)).collect::<Vec<_>>().join(" ")
    }

    /// Sends comma-separated requests, each split at spaces into arguments. Returns the
    /// [gist](Self::gist) of the last reply.
    pub fn last_of(&mut self, requests: &str) -> String {
        let requests: Vec<_> = requests.split(',').map(str::to_owned).collect();
        self.send_together(&requests);
        requests.iter().fold(String::new(), |_, _| self.gist())
    }

    /// Sends a request, and returns its reply if that is an integer.
    pub fn number(&mut self, request: &str) -> Option<i64> {
        match read_reply(self.words(request).as_bytes()) {
            Ok(Some((Reply::Integer(number), _))) => Some(number),
            _ => None,
        }
    }

    /// Sends a request.
    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) {
        self.try_send(args).expect("the server reads what is sent to it");
    }

    /// Sends requests in one write, each split at spaces into arguments.
    pub fn send_together(&mut self, requests: &[String]) {
        let mut bytes = Vec::new();
        for request in requests {
            write_request(&mut bytes, request.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        self.send_bytes(&bytes);
    }

    /// Sends these bytes.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.try_send_bytes(bytes).expect("the server reads what is sent to it");
    }

    /// Sends these bytes to a server that may have closed the connection.
    pub fn try_send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    fn try_send(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        write_request(&mut request, args.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        self.try_send_bytes(&request)
    }

    /// Returns the next whole reply.
    pub fn reply(&mut self) -> Vec<u8> {
        self.try_reply().expect("a reply in time")
    }

    /// Returns the next whole reply, if one comes.
    pub fn try_reply(&mut self) -> io::Result<Vec<u8>> {
        self.next_frame(reply_len)?.ok_or_else(|| ErrorKind::UnexpectedEof.into())
    }

    /// Reads until `frame_len` finds a whole frame, and returns that. Returns `None` if the server
    /// has closed the connection between two frames.
    pub fn next_frame(
        &mut self,
        frame_len: fn(&[u8]) -> Option<usize>,
    ) -> io::Result<Option<Vec<u8>>> {
        loop {
            if let Some(len) = frame_len(&self.unread) {
                let frame = self.unread[..len].to_vec();
                self.unread.drain(..len);
                return Ok(Some(frame));
            }
            match self.read_more()? {
                0 if self.unread.is_empty() => return Ok(None),
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                _ => {}
            }
        }
    }

    /// Sends these bytes, and returns everything that arrives until the server falls silent.
    /// Appends `<closed>` if the server closes the connection.
    pub fn raw(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.send_bytes(bytes);
        self.set_read_timeout(FIRST_SILENCE);
        loop {
            match self.read_more() {
                Ok(1..) => self.set_read_timeout(SILENCE),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                _ => {
                    self.unread.extend_from_slice(b"<closed>");
                    break;
                }
            }
        }
        self.set_read_timeout(DEADLINE);
        std::mem::take(&mut self.unread)
    }

    /// Sets how long the server may be silent before a read fails.
    pub fn set_read_timeout(&self, timeout: Duration) {
        self.socket.tcp().set_read_timeout(Some(timeout)).expect("a socket takes options");
    }

    /// Reads once, and returns how many bytes arrived.
    fn read_more(&mut self) -> io::Result<usize> {
        let mut bytes = vec![0; READ_LEN];
        let len = loop {
            match self.socket.read(&mut bytes) {
                // Only a part of a TLS record has arrived, so read again.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        self.unread.extend_from_slice(&bytes[..len]);
        Ok(len)
    }
}

/// Returns the length of the reply at the start of `bytes`, if it is complete.
pub fn reply_len(bytes: &[u8]) -> Option<usize> {
    let found =
        read_reply(bytes).unwrap_or_else(|error| panic!("{error}: {}", bytes.escape_ascii()));
    found.map(|(_, len)| len)
}

/// Returns the members and scores of a reply. Each score is normalised as a float, because Redis
/// 7.0 and the released versions print more digits.
pub fn scored(reply: &str) -> Vec<String> {
    let texts = reply.lines().filter(|line| !line.starts_with('$'));
    texts.map(|it| it.parse::<f64>().map_or(it.to_owned(), |score| score.to_string())).collect()
}
