//! Sends clients' messages, questions about them, and hints for blocked clients to all other servers.
//!
//! ```text
//! request:  broadcast <1 after a gap, or 0> <word> …    the front end answers the words
//!           hints     <1 after a gap, or 0> <name> …
//! ```
//!
//! They travel in order on one link to each server. A client waits for the answers, so what it
//! publishes next comes later everywhere. [`Audience`] decides whom it waits for. The thread
//! `hints` sends hints, so no writer waits for them, and asks silent servers whether they are back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Map, ServerId};
use crossbeam_channel::{Receiver, Sender, bounded};
use resp::{Arg, write_request};

use crate::node::Node;
use crate::peer::audience::{Audience, Cargo};
use crate::peer::forwarding::Lane;
use crate::request::batch::Outcome;
use crate::request::transactions::batch_of;

const WORDS: &[u8] = b"broadcast";
const HINTS: &[u8] = b"hints";

/// How long a client waits for a server that has answered so far: about as long as a failover takes.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How often a silent server is asked whether it is back.
const PROBE_EVERY: Duration = Duration::from_millis(200);

/// Pause after hints, in which further ones for the same names become one.
const HINT_PAUSE: Duration = Duration::from_millis(1);

/// Most names that wait to be sent as hints. Blocked clients find the others by polling.
const HINT_COUNT_MAX: usize = 4096;

/// What another server has sent to all.
#[derive(Debug)]
pub struct Broadcast<'r, 'a> {
    /// Whether messages of that server may have been lost before it.
    pub has_gap: bool,
    /// Names that clients may be waiting for.
    pub hints: &'r [Arg<'a>],
    /// What was given to [`Node::broadcast`].
    pub words: &'r [Arg<'a>],
}

impl<'r, 'a> Broadcast<'r, 'a> {
    /// Returns what a request of another server says, if it is a broadcast.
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

/// What a server keeps for its broadcasts.
#[derive(Debug)]
pub(crate) struct Broadcasts {
    audience: Arc<Mutex<Audience>>,
    hints: Mutex<BTreeSet<Vec<u8>>>,
    /// Wakes the thread `hints`.
    wake: (Sender<()>, Receiver<()>),
}

impl Default for Broadcasts {
    fn default() -> Self {
        Self { audience: Arc::default(), hints: Mutex::default(), wake: bounded(1) }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A request in both of its forms, which are written when they are first needed.
struct Frames<'w> {
    name: &'static [u8],
    words: &'w [&'w [u8]],
    by_gap: BTreeMap<bool, Vec<u8>>,
}

impl<'w> Frames<'w> {
    fn new(name: &'static [u8], words: &'w [&'w [u8]]) -> Self {
        Self { name, words, by_gap: BTreeMap::new() }
    }

    fn get(&mut self, has_gap: bool) -> &[u8] {
        self.by_gap.entry(has_gap).or_insert_with(|| {
            let (head, mut frame) = ([self.name, if has_gap { b"1" } else { b"0" }], Vec::new());
            write_request(&mut frame, [&head, self.words].concat());
            frame
        })
    }
}

/// A server's answer; `None` if its link has ended.
type Answer = (ServerId, Option<Vec<u8>>);

impl Node {
    /// Sends words to all other servers, and returns the answers that come in time. If they
    /// `have_messages`, a server that misses them learns of that later (R56).
    pub fn broadcast(self: &Arc<Self>, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>> {
        let (map, until) = (self.map(), Instant::now() + ANSWER_WAIT_MAX);
        let (mut frames, mut answers) = (Frames::new(WORDS, words), Vec::new());
        let (sender, receiver) = bounded(map.servers().len());
        let mut awaited: BTreeSet<_> = self.others(&map).collect();
        awaited.retain(|to| self.send_to((*to, &map), &mut frames, have_messages, Some(&sender)));
        while !awaited.is_empty()
            && let Ok((from, answer)) = receiver.recv_deadline(until)
        {
            awaited.remove(&from);
            answers.extend(answer);
        }
        awaited.into_iter().for_each(|late| lock(&self.peers.broadcasts.audience).note_late(late));
        answers
    }

    /// Tells the other servers soon that clients who wait for this name may try again.
    pub fn hint(&self, name: &[u8]) {
        if self.others(&self.borrow_map()).next().is_none() {
            return;
        }
        let mut hints = lock(&self.peers.broadcasts.hints);
        let is_new = hints.len() < HINT_COUNT_MAX && hints.insert(name.to_vec());
        drop(hints);
        if is_new {
            // If the channel is full, the thread is being woken already.
            self.peers.broadcasts.wake.0.try_send(()).unwrap_or_default();
        }
    }

    /// The loop of the thread `hints`.
    pub(crate) fn send_hints(self: &Arc<Self>, stopped: &Receiver<()>) {
        let probes = crossbeam_channel::tick(PROBE_EVERY);
        loop {
            let is_probe = crossbeam_channel::select! {
                recv(stopped) -> _ => return,
                recv(probes) -> _ => true,
                recv(self.peers.broadcasts.wake.1) -> _ => false,
            };
            let (map, mut hints) = (self.map(), BTreeSet::new());
            let mut audience = lock(&self.peers.broadcasts.audience);
            let servers: Vec<_> = if is_probe {
                audience.retain(|id| map.servers().contains_key(&id));
                audience.to_probe().collect()
            } else {
                hints = std::mem::take(&mut *lock(&self.peers.broadcasts.hints));
                self.others(&map).filter(|id| audience.is_awaited(*id)).collect()
            };
            drop(audience);
            let names: Vec<_> = hints.iter().map(Vec::as_slice).collect();
            let mut frames = Frames::new(HINTS, &names);
            servers
                .into_iter()
                .for_each(|to| _ = self.send_to((to, &map), &mut frames, false, None));
            thread::sleep(HINT_PAUSE);
        }
    }

    fn others<'m>(&self, map: &'m Map) -> impl Iterator<Item = ServerId> + use<'m> {
        let (own, is_ending) = (self.id, self.is_ending());
        map.servers().keys().copied().filter(move |id| *id != own && !is_ending)
    }

    /// Sends a request to one server. Returns whether its answer is worth waiting for.
    fn send_to(
        self: &Arc<Self>,
        (to, map): (ServerId, &Map),
        frames: &mut Frames<'_>,
        has_messages: bool,
        answers: Option<&Sender<Answer>>,
    ) -> bool {
        let cargo = Cargo { len: frames.get(false).len(), has_messages };
        let Some(sending) = lock(&self.peers.broadcasts.audience).begin(to, cargo) else {
            return false;
        };
        let (batch, audience) = (batch_of(1), Arc::clone(&self.peers.broadcasts.audience));
        let answers = answers.cloned();
        batch.then(Box::new(move |mut outcomes, _| {
            let answer = match outcomes.pop() {
                Some(Outcome::Forwarded(answer)) if !answer.starts_with(b"-") => Some(answer),
                _ => None,
            };
            lock(&audience).end(sending, answer.is_some());
            // The client may have stopped waiting.
            answers.inspect(|answers| answers.try_send((to, answer)).unwrap_or_default());
        }));
        self.forward((to, map), (0, Lane::Broadcasts), frames.get(sending.has_gap), (&batch, 0..1));
        sending.is_awaited
    }
}
