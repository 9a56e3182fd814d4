//! A connection that sends pipelines, and checks each reply against the expected one.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use resp::{Reply, read_reply, write_request};
use tls::Socket;

use super::args::QueuesArgs;
use super::tally::{Expected, Tally};
use crate::dial::dial;
use crate::error::{Error, Result};
use crate::stats::shortened;
use crate::target::{Protocol, Target};

/// How long a server may be silent. It may answer a deep pipeline only after executing all of it.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of bytes in one read.
const READ_LEN: usize = 4096;

/// A connection.
pub(super) struct Caller {
    address: SocketAddr,
    socket: Socket,
    /// The requests of the next pipeline.
    output: Vec<u8>,
    /// The expected replies to the queued requests.
    expected: Vec<Expected>,
    input: Vec<u8>,
    pub(super) tally: Tally,
}

impl Caller {
    /// Connects, selects the database, and waits until the server answers.
    pub(super) fn connect(args: &QueuesArgs, address: SocketAddr) -> Result<Self> {
        let access = args.access.load().map_err(|error| Error::Usage(error.to_string()))?;
        let target =
            Target { protocol: Protocol::Redis, addresses: vec![address], access: access.into() };
        let socket =
            dial(&target, address, TIMEOUT).map_err(|source| Error::Connect { address, source })?;
        let mut caller = Self {
            address,
            socket,
            output: Vec::new(),
            expected: Vec::new(),
            input: Vec::new(),
            tally: Tally::new(),
        };
        caller.queue(&["SELECT", &args.database.to_string()], Expected::OK);
        caller.exchange()?;
        caller.tally.verdict()?;
        Ok(caller)
    }

    /// Removes the read timeout. Returns a handle to the socket; shutting it down ends a blocked
    /// read.
    pub(super) fn remove_timeout(&self) -> Result<TcpStream> {
        let tcp = self.socket.tcp();
        tcp.set_read_timeout(None).and_then(|()| tcp.try_clone()).map_err(|it| self.failure(it))
    }

    /// Adds a request to the next pipeline.
    pub(super) fn queue(&mut self, words: &[&str], expected: Expected) {
        write_request(&mut self.output, words.iter().map(|word| word.as_bytes()));
        self.expected.push(expected);
    }

    /// Sends the pipeline and checks the replies. Returns whether all were right. Bad replies are
    /// counted in the tally.
    pub(super) fn exchange(&mut self) -> Result<bool> {
        self.send()?;
        let mut is_right = true;
        for expected in std::mem::take(&mut self.expected) {
            is_right &= self.receive(|reply, tally| tally.check(&expected, reply))?;
        }
        Ok(is_right)
    }

    /// Sends one request. Returns the last string in its reply, at any depth of nesting.
    pub(super) fn ask_for_string(&mut self, words: &[String]) -> Result<String> {
        write_request(&mut self.output, words.iter().map(String::as_bytes));
        self.send()?;
        self.receive(|reply, tally| {
            let found = last_string(reply);
            if found.is_none() {
                tally.record_bad(reply);
            }
            tally.verdict().map(|()| found.unwrap_or_default())
        })?
    }

    fn send(&mut self) -> Result<()> {
        self.socket.write_all(&self.output).map_err(|source| self.failure(source))?;
        self.output.clear();
        Ok(())
    }

    fn receive<T>(&mut self, take: impl FnOnce(&Reply<'_>, &mut Tally) -> T) -> Result<T> {
        let address = self.address;
        loop {
            let Ok(parsed) = read_reply(&self.input) else {
                let found = shortened(&self.input);
                return Err(Error::Nonsense { address, protocol: Protocol::Redis, found });
            };
            if let Some((reply, len)) = parsed {
                let taken = take(&reply, &mut self.tally);
                self.input.drain(..len);
                return Ok(taken);
            }
            let mut bytes = [0; READ_LEN];
            match self.socket.read(&mut bytes) {
                Ok(0) => return Err(Error::Closed { address, said: None }),
                Ok(len) => self.input.extend_from_slice(bytes.split_at(len).0),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
    }

    fn failure(&self, source: io::Error) -> Error {
        let address = self.address;
        match source.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                Error::Silent { address, after: TIMEOUT }
            }
            _ => Error::Io { address, source },
        }
    }
}

fn last_string(reply: &Reply<'_>) -> Option<String> {
    match reply {
        Reply::Bulk(text) => Some(String::from_utf8_lossy(text).into_owned()),
        Reply::Array(items) => last_string(items.last()?),
        _ => None,
    }
}
