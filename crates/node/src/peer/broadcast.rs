//! Sends requests to all other servers: for example clients' published messages, questions about
//! subscriptions, and hints. A *hint* names a key for which blocked clients should try again. A
//! subscriber or a blocked client may be connected to any server.
//!
//! ```text
//! request:  broadcast <1 after a gap, or 0> <word> …    the front end answers the words
//!           hints     <1 after a gap, or 0> <name> …
//! ```
//!
//! Broadcasts travel in order, on one link to each server. A client waits for the answers, so every
//! server sees its messages in the order of publication. [`Audience`] decides which servers the
//! client waits for. The thread `hints` sends the hints, so that no writer waits for them. It also
//! probes silent servers.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Map, ServerId};
use crossbeam_channel::{Receiver, Sender, bounded};
use resp::{Arg, Reply, read_reply, write_request};

use crate::node::Node;
use crate::peer::audience::{Audience, Cargo};
use crate::peer::forwarding::{Lane, Route};
use crate::request::outcomes::{OperationOutcome, Outcomes, ReplyTo};

const WORDS: &[u8] = b"broadcast";
const HINTS: &[u8] = b"hints";

/// How long a client waits for a server that has answered so far: about as long as a failover
/// takes.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How often a silent server is probed to see whether it is back.
const PROBE_EVERY: Duration = Duration::from_millis(200);

/// Pause after sending hints. Further hints for the same name are merged meanwhile.
const HINT_PAUSE: Duration = Duration::from_millis(1);

/// The maximum number of names that wait to be sent as hints. Further hints are dropped, and their
/// blocked clients find the change by polling.
const HINT_COUNT_MAX: usize = 4096;

/// A broadcast that another server has sent.
#[derive(Debug)]
pub struct Broadcast<'r, 'a> {
    /// Whether earlier messages from the sender may have been lost.
    pub has_gap: bool,
    /// Names that clients may be waiting for.
    pub hints: &'r [Arg<'a>],
    /// The words that the sender passed to [`Node::broadcast`].
    pub words: &'r [Arg<'a>],
}

impl<'r, 'a> Broadcast<'r, 'a> {
    /// Parses another server's request, if it is a broadcast.
    #[must_use]
    pub fn read(args: &'r [Arg<'a>]) -> Option<Self> {
        let ([name, gap], rest) = args.split_first_chunk()?;
        let has_gap = **gap == *b"1";
        match &**name {
            WORDS => Some(Self { has_gap, hints: &[], words: rest }),
            HINTS => Some(Self { has_gap, hints: rest, words: &[] }),
            _ => None,
        }
    }
}

/// A server's state for sending broadcasts.
#[derive(Debug)]
pub(crate) struct Broadcasts {
    audience: Arc<Mutex<Audience>>,
    hints: Mutex<BTreeSet<Vec<u8>>>,
    /// Wakes the thread `hints`.
    wake: Sender<()>,
    woken: Receiver<()>,
}

impl Default for Broadcasts {
    fn default() -> Self {
        let (wake, woken) = bounded(1);
        Self { audience: Arc::default(), hints: Mutex::default(), wake, woken }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A request for several servers.
struct Request<'w> {
    name: &'static [u8],
    words: &'w [&'w [u8]],
    /// Whether losing the request leaves a gap.
    has_messages: bool,
    /// The encoded request, once it has been needed.
    frame: Option<Vec<u8>>,
    /// The encoded request for a server that must be told of a gap.
    frame_after_gap: Option<Vec<u8>>,
}

impl<'w> Request<'w> {
    fn new(name: &'static [u8], words: &'w [&'w [u8]]) -> Self {
        Self { name, words, has_messages: false, frame: None, frame_after_gap: None }
    }

    fn frame(&mut self) -> &[u8] {
        self.frame.get_or_insert_with(|| frame_of([self.name, b"0"], self.words))
    }

    fn frame_after_gap(&mut self) -> &[u8] {
        self.frame_after_gap.get_or_insert_with(|| frame_of([self.name, b"1"], self.words))
    }
}

fn frame_of(head: [&[u8]; 2], words: &[&[u8]]) -> Vec<u8> {
    let mut frame = Vec::new();
    write_request(&mut frame, [&head, words].concat());
    frame
}

/// A server's answer.
struct Answer {
    from: ServerId,
    /// `None` if the answer is an error, or if the link has ended.
    reply: Option<Vec<u8>>,
}

impl Node {
    /// Sends words to all other servers, and returns the answers that arrive in time and are not
    /// errors. If `have_messages` is set, a server that misses the words is told of the gap later
    /// (R56).
    pub fn broadcast(self: &Arc<Self>, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>> {
        let map = self.map();
        let until = Instant::now() + ANSWER_WAIT_MAX;
        let mut request = Request { has_messages: have_messages, ..Request::new(WORDS, words) };
        let (sender, receiver) = bounded(map.known_servers().len());
        let mut awaited = BTreeSet::new();
        for to in self.others(&map) {
            let is_awaited = self.send_to(to, &map, &mut request, Some(&sender));
            if is_awaited {
                awaited.insert(to);
            }
        }
        let mut replies = Vec::new();
        while !awaited.is_empty()
            && let Ok(Answer { from, reply }) = receiver.recv_deadline(until)
        {
            awaited.remove(&from);
            replies.extend(reply);
        }
        for late in awaited {
            lock(&self.peers.broadcasts.audience).note_late(late);
        }
        replies
    }

    /// Broadcasts a [question](records::questions) whose answer is one string. Returns the strings
    /// that arrive in time.
    pub fn ask_others(self: &Arc<Self>, words: &[&[u8]]) -> Vec<Vec<u8>> {
        let have_messages = false;
        let text_of = |reply: Vec<u8>| match read_reply(&reply) {
            Ok(Some((Reply::Bulk(text), _))) => Some(text.to_vec()),
            _ => None,
        };
        self.broadcast(words, have_messages).into_iter().filter_map(text_of).collect()
    }

    /// Queues a hint for the other servers: clients that wait for this name may try again.
    pub fn hint(&self, name: &[u8]) {
        if self.others(&self.borrow_map()).next().is_none() {
            return;
        }
        let mut hints = lock(&self.peers.broadcasts.hints);
        let is_new = hints.len() < HINT_COUNT_MAX && hints.insert(name.to_vec());
        drop(hints);
        if is_new {
            // If the channel is full, the thread is being woken already.
            self.peers.broadcasts.wake.try_send(()).unwrap_or_default();
        }
    }

    /// The loop of the thread `hints`.
    pub(crate) fn send_hints(self: &Arc<Self>, stopped: &Receiver<()>) {
        let probes = crossbeam_channel::tick(PROBE_EVERY);
        loop {
            let is_probe = crossbeam_channel::select! {
                recv(stopped) -> _ => return,
                recv(probes) -> _ => true,
                recv(self.peers.broadcasts.woken) -> _ => false,
            };
            // A probe goes to the servers that are silent or have a gap. Hints go to the servers
            // that are answering.
            let map = self.map();
            let mut hints = BTreeSet::new();
            let mut audience = lock(&self.peers.broadcasts.audience);
            let servers: Vec<_> = if is_probe {
                audience.retain(|id| map.known_servers().contains_key(&id));
                audience.to_probe().collect()
            } else {
                hints = std::mem::take(&mut *lock(&self.peers.broadcasts.hints));
                self.others(&map).filter(|id| audience.is_awaited(*id)).collect()
            };
            drop(audience);
            let names: Vec<_> = hints.iter().map(Vec::as_slice).collect();
            let mut request = Request::new(HINTS, &names);
            for to in servers {
                self.send_to(to, &map, &mut request, None);
            }
            thread::sleep(HINT_PAUSE);
        }
    }

    /// Returns the receivers of a broadcast. They include servers that have left the ring, because
    /// such a server's subscribers must get messages until it has closed their connections.
    fn others<'m>(&self, map: &'m Map) -> impl Iterator<Item = ServerId> + use<'m> {
        let own = self.id;
        let is_ending = self.is_ending();
        map.known_servers().keys().copied().filter(move |id| *id != own && !is_ending)
    }

    /// Sends a request to one server. Returns whether its answer is worth waiting for.
    fn send_to(
        self: &Arc<Self>,
        to: ServerId,
        map: &Map,
        request: &mut Request<'_>,
        answers: Option<&Sender<Answer>>,
    ) -> bool {
        let audience = Arc::clone(&self.peers.broadcasts.audience);
        let cargo = Cargo { len: request.frame().len(), has_messages: request.has_messages };
        let Some(sending) = lock(&audience).begin(to, cargo) else { return false };
        let answers = answers.cloned();
        let batch = Outcomes::unordered(1);
        batch.then(Box::new(move |mut outcomes, _| {
            let reply = match outcomes.pop() {
                Some(OperationOutcome::Forwarded(reply)) if !reply.starts_with(b"-") => Some(reply),
                _ => None,
            };
            lock(&audience).end(sending, reply.is_some());
            if let Some(answers) = answers {
                // The client may have stopped waiting.
                answers.try_send(Answer { from: to, reply }).unwrap_or_default();
            }
        }));
        let frame = if sending.has_gap { request.frame_after_gap() } else { request.frame() };
        let route = Route::single(to, map, Lane::Broadcasts);
        self.forward(route, frame, ReplyTo { batch, indexes: 0..1 });
        sending.is_awaited
    }
}
