//! Reads one server's share of a backup, on a thread of its own. So all servers work at the same time,
//! and while the keys of their last answers are written.

use std::collections::VecDeque;
use std::time::Duration;
use std::{io, mem, thread};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use client::Limits;
use crossbeam_channel::{Receiver, SendTimeoutError, Sender, bounded};

use super::bodies::Bodies;
use super::pulled_keys::{Next, PulledKeys};
use super::steps::Part;
use crate::keys::entry::{End, Found};

/// How often a server that waits for its turn gets a request. It waits eleven minutes for one.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(60);

/// The kind of error when a server has failed while it was read.
pub const SERVER_LOST: io::ErrorKind = io::ErrorKind::ConnectionAborted;

/// A server that holds its copy.
pub(super) struct Holder {
    pub(super) part: Part,
    pub(super) cut_at: End,
}

/// What comes from a server.
pub(super) enum Delivery {
    /// The keys of about one answer. The encoded ones come first, and the last of the others may be
    /// continued in the next delivery.
    Keys(Bodies, VecDeque<Found>),
    /// The server has sent all keys.
    End(Box<Part>),
}

/// The receiving end. When it is dropped, the thread ends and closes its connection.
pub(super) struct Share(Receiver<io::Result<Delivery>>);

impl Share {
    /// Begins to read the keys that begin with `prefix`.
    pub(super) fn start(holder: Holder, limits: Limits, prefix: Vec<u8>) -> io::Result<Self> {
        // One delivery waits, so a server's memory here is about three answers.
        let (sender, receiver) = bounded(1);
        let mut reader = ShareReader { holder, keys: PulledKeys::new(limits), prefix, sender };
        thread::Builder::new().name("pull".to_owned()).spawn(move || {
            let outcome = reader.read();
            let ShareReader { holder: Holder { part, .. }, sender, .. } = reader;
            let kind = if part.is_lost { SERVER_LOST } else { io::ErrorKind::Other };
            let last = outcome.map(|()| Delivery::End(Box::new(part)));
            // Nobody listens after another failure.
            drop(sender.send(last.map_err(|why| io::Error::new(kind, why))));
        })?;
        Ok(Self(receiver))
    }

    /// Waits for the next delivery.
    pub(super) fn next(&self) -> io::Result<Delivery> {
        self.0.recv().map_err(io::Error::other)?
    }
}

struct ShareReader {
    holder: Holder,
    keys: PulledKeys,
    prefix: Vec<u8>,
    sender: Sender<io::Result<Delivery>>,
}

impl ShareReader {
    fn read(&mut self) -> Result<(), String> {
        let mut found = VecDeque::new();
        loop {
            match self.keys.next()? {
                Next::Found(next) => found.push_back(next),
                Next::Read(request) => {
                    self.deliver(mem::take(&mut found))?;
                    let answer = self.fetch(&format!("read {}", BASE64.encode(request)))?;
                    self.keys.take_replies(&answer, self.holder.cut_at)?;
                }
                Next::Keys => {
                    self.deliver(mem::take(&mut found))?;
                    let answer = self.fetch("values")?;
                    if answer.is_empty() {
                        return Ok(());
                    }
                    self.keys.take_keys(&answer, &self.prefix)?;
                }
            }
        }
    }

    /// Takes a step whose answer is in Base64.
    fn fetch(&mut self, step: &str) -> Result<Vec<u8>, String> {
        BASE64.decode(self.holder.part.demand::<String>(step)?).map_err(|error| error.to_string())
    }

    /// Hands keys over, and keeps the connection alive for as long as that takes. An empty delivery
    /// gives the other servers their turn.
    fn deliver(&mut self, found: VecDeque<Found>) -> Result<(), String> {
        let mut delivery = Ok(Delivery::Keys(mem::take(&mut self.keys.bodies), found));
        loop {
            match self.sender.send_timeout(delivery, KEEP_ALIVE_EVERY) {
                Ok(()) => return Ok(()),
                Err(SendTimeoutError::Timeout(unsent)) => delivery = unsent,
                Err(SendTimeoutError::Disconnected(_)) => {
                    return Err("the reading has ended".into());
                }
            }
            self.holder.part.keep_alive();
        }
    }
}
