//! A client of Redis's protocol that sees bytes.

use super::wait::DEADLINE;
use resp::{Reply, read_reply, write_request};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Bytes asked for in one read.
const READ_LEN: usize = 64 * 1024;

/// How long a server may be silent in the middle of what it says.
const SILENCE: Duration = Duration::from_millis(100);

/// How long a server may take before it says anything.
const FIRST_SILENCE: Duration = Duration::from_secs(2);

/// A connection to a server.
#[derive(Debug)]
pub struct Resp {
    stream: TcpStream,
    unread: Vec<u8>,
}

impl Resp {
    /// Connects to `address`.
    pub fn connect(address: SocketAddr) -> Self {
        Self::open(address, DEADLINE).unwrap_or_else(|e| panic!("no connection to {address}: {e}"))
    }

    /// Connects to `address`, where nobody may be, or soon be silent for longer than `limit`.
    pub fn open(address: SocketAddr, limit: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, limit)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(limit))?;
        Ok(Self { stream, unread: Vec::new() })
    }

    /// Returns the address that the server sees.
    pub fn own_address(&self) -> SocketAddr {
        self.stream.local_addr().expect("it is connected")
    }

    /// Sends a request, and returns the whole reply as it came.
    pub fn ask(&mut self, args: &[impl AsRef<[u8]>]) -> Vec<u8> {
        self.try_ask(args).expect("a reply in time")
    }

    /// Sends a request, and returns the whole reply, if one comes.
    pub fn try_ask(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
        self.try_send(args)?;
        self.try_reply()
    }

    /// Sends a request of words without spaces, and returns the reply as text.
    pub fn words(&mut self, request: &str) -> String {
        let words: Vec<_> = request.split(' ').collect();
        String::from_utf8_lossy(&self.ask(&words)).into_owned()
    }

    /// Returns the next reply in one line: its texts and numbers, without lengths.
    pub fn gist(&mut self) -> String {
        let reply = String::from_utf8_lossy(&self.reply()).into_owned();
        let is_length = |line: &&str| line.starts_with(['*', '>', '$']) && !line.ends_with("-1");
        reply.lines().filter(|line| !is_length(line)).collect::<Vec<_>>().join(" ")
    }

    /// Sends requests of words without spaces, separated by commas, and returns the [gist](Self::gist) of the last reply.
    pub fn last_of(&mut self, requests: &str) -> String {
        let requests: Vec<_> = requests.split(',').map(str::to_owned).collect();
        self.send_together(&requests);
        requests.iter().fold(String::new(), |_, _| self.gist())
    }

    /// Sends a request whose reply is a number, and returns that; `None`: the reply is something else.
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

    /// Sends requests of words without spaces, in one write.
    pub fn send_together(&mut self, requests: &[String]) {
        let mut bytes = Vec::new();
        for request in requests {
            write_request(&mut bytes, request.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        }
        self.send_bytes(&bytes);
    }

    /// Sends these bytes.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the server reads what is sent to it");
    }

    fn try_send(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        write_request(&mut request, args.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        self.stream.write_all(&request)
    }

    /// Returns the next whole reply.
    pub fn reply(&mut self) -> Vec<u8> {
        self.try_reply().expect("a reply in time")
    }

    /// Returns the next whole reply, if one comes.
    pub fn try_reply(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let found = read_reply(&self.unread);
            let found = found.unwrap_or_else(|e| panic!("{e}: {}", self.unread.escape_ascii()));
            if let Some((_, len)) = found {
                return Ok(self.unread.drain(..len).collect());
            }
            let mut bytes = vec![0; READ_LEN];
            match self.stream.read(&mut bytes)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                len => self.unread.extend_from_slice(&bytes[..len]),
            }
        }
    }

    /// Sends these bytes, and returns all that comes until the server is silent, and `<closed>` if it closes the connection.
    pub fn raw(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.send_bytes(bytes);
        self.stream.set_read_timeout(Some(FIRST_SILENCE)).expect("a socket takes options");
        while self.read_more() {
            self.stream.set_read_timeout(Some(SILENCE)).expect("a socket takes options");
        }
        self.stream.set_read_timeout(Some(DEADLINE)).expect("a socket takes options");
        std::mem::take(&mut self.unread)
    }

    /// Returns whether more may come.
    fn read_more(&mut self) -> bool {
        let mut bytes = vec![0; READ_LEN];
        match self.stream.read(&mut bytes) {
            Ok(len @ 1..) => {
                self.unread.extend_from_slice(&bytes[..len]);
                true
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => false,
            _ => {
                self.unread.extend_from_slice(b"<closed>");
                false
            }
        }
    }
}
