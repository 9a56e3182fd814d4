//! Mock servers that follow a test's script for each connection in turn.

pub(crate) mod ring;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::time::Duration;

use client::{Client, Config};
use rustix::net::{AddressFamily, SocketType};

/// The only range of a ring with one server. Its address differs from the one at which the client
/// finds the server.
pub(crate) const RING: &str =
    "00000000000000000000000000000000,ffffffffffffffffffffffffffffffff,127.0.0.1:5153;";

/// A time-out that no test waits for: far beyond what anything takes on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// A time-out that tests let expire. It is long enough for a busy machine to answer a request.
pub(crate) const SHORT: Duration = Duration::from_secs(1);

/// One accepted connection, seen from the server.
pub(crate) struct Peer {
    pub(crate) reader: BufReader<TcpStream>,
}

impl Peer {
    /// Reads a line without its end, or an empty one when the client has closed the connection.
    /// Meanwhile answers the client's requests about the ring, as a standalone server does.
    pub(crate) fn line(&mut self) -> String {
        loop {
            match self.raw_line().as_str() {
                "ecs" => self.write("ecs_error no cluster\r\n"),
                "keyrange_read" => self.write(&format!("keyrange_read_success {RING}\r\n")),
                line => return line.to_owned(),
            }
        }
    }

    /// Reads the next line, whatever it is, or an empty one when the client has closed the
    /// connection.
    pub(crate) fn raw_line(&mut self) -> String {
        let mut line = String::new();
        unless_gone(self.reader.read_line(&mut line).map(|_| ()));
        line.trim_end_matches('\n').to_owned()
    }

    /// Answers the client's first requests about the ring.
    pub(crate) fn greet(&mut self) {
        assert_eq!(self.raw_line(), "ecs");
        assert_eq!(self.raw_line(), "keyrange_read");
        self.write(&format!("ecs_error no cluster\r\nkeyrange_read_success {RING}\r\n"));
    }

    /// Writes `text` unchanged, if the client is still connected.
    pub(crate) fn write(&mut self, text: &str) {
        unless_gone(self.reader.get_mut().write_all(text.as_bytes()));
    }

    /// Expects the line `request` and answers it with the line `reply`.
    pub(crate) fn answer(&mut self, request: &str, reply: &str) {
        assert_eq!(self.line(), request);
        self.write(&format!("{reply}\r\n"));
    }

    /// Waits until the client has closed the connection.
    pub(crate) fn wait_for_end(&mut self) {
        while self.reader.fill_buf().is_ok_and(|bytes| !bytes.is_empty()) {
            let len = self.reader.buffer().len();
            self.reader.consume(len);
        }
    }
}

/// What a server does with one connection.
pub(crate) type Script = Box<dyn FnOnce(Peer) + Send>;

/// Starts a server that handles its connections with `scripts`, one after the other, and then ends.
/// Returns its address.
pub(crate) fn server(scripts: Vec<Script>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for script in scripts {
            let (stream, _) = listener.accept().unwrap();
            script(Peer { reader: BufReader::new(stream) });
        }
    });
    address
}

/// Returns a client of a server that handles only one connection.
pub(crate) fn client_of(script: impl FnOnce(Peer) + Send + 'static) -> Client {
    client_with(PATIENCE, vec![Box::new(script)])
}

/// Returns a client with a time-out, of a server with scripts for several connections.
pub(crate) fn client_with(timeout: Duration, scripts: Vec<Script>) -> Client {
    Client::new(vec![server(scripts)], Config { timeout, ..Config::default() })
}

/// An address at which no process listens, or can start listening while this value lives.
pub(crate) struct Nobody {
    pub(crate) address: String,
    _socket: OwnedFd,
}

/// Reserves an address without listening at it.
pub(crate) fn nobody() -> Nobody {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    rustix::net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = SocketAddr::try_from(rustix::net::getsockname(&socket).unwrap()).unwrap();
    Nobody { address: address.to_string(), _socket: socket }
}

/// Panics if `done` is an error, unless the client closed the connection. A client that closes with
/// unread answers resets the connection.
fn unless_gone(done: std::io::Result<()>) {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset};
    if let Err(error) = done {
        assert!(matches!(error.kind(), BrokenPipe | ConnectionReset), "{error}");
    }
}
