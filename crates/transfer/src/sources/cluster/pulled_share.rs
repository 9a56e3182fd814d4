//! Reads the slots that are assigned to one server in a backup, on a separate thread. So all
//! servers work in parallel, and keep working while the keys of their last answers are written.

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

/// How often a server that is waiting for its turn gets a keep-alive request. The server waits
/// eleven minutes for a request.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(60);

/// The error kind for a server that failed while it was being read.
pub const SERVER_LOST: io::ErrorKind = io::ErrorKind::ConnectionAborted;

/// A server that holds a snapshot open.
pub(super) struct Holder {
    pub(super) part: Part,
    pub(super) cut_at: End,
}

/// A message from a reader thread.
pub(super) enum Delivery {
    /// The keys of about one answer. The encoded keys come first. The last of the other keys may
    /// continue in the next delivery.
    Keys(Bodies, VecDeque<Found>),
    /// The server has sent all keys.
    End(Box<Part>),
}

/// The receiving end of a reader thread. When it is dropped, the thread ends and closes its
/// connection.
pub(super) struct Share(Receiver<io::Result<Delivery>>);

impl Share {
    /// Starts a thread that reads the keys that begin with `prefix`.
    pub(super) fn start(holder: Holder, limits: Limits, prefix: Vec<u8>) -> io::Result<Self> {
        // At most one delivery is queued, so the client buffers about three answers for each
        // server.
        let (sender, receiver) = bounded(1);
        let mut reader = ShareReader { holder, keys: PulledKeys::new(limits), prefix, sender };
        thread::Builder::new().name("pull".to_owned()).spawn(move || {
            let outcome = reader.read();
            let ShareReader { holder: Holder { part, .. }, sender, .. } = reader;
            let kind = if part.is_lost { SERVER_LOST } else { io::ErrorKind::Other };
            let last = outcome.map(|()| Delivery::End(Box::new(part)));
            // The send fails only if the receiver has already given up after another failure.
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

    /// Executes a step, and decodes its Base64 answer.
    fn fetch(&mut self, step: &str) -> Result<Vec<u8>, String> {
        BASE64.decode(self.holder.part.demand::<String>(step)?).map_err(|error| error.to_string())
    }

    /// Passes keys to the receiver, and keeps the connection alive while that blocks. An empty
    /// delivery gives the other servers their turn.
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
