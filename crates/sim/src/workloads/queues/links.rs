//! Delivers broadcasts between servers, following the decisions of an `Audience`, as `node` does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cluster::ServerId;
use node::audience::{Cargo, Sending};
use resp::Arg;

use super::{Happening, SERVER_COUNT, State, World};
use crate::queue::{MS, Nanos, SECOND};

/// How long a publisher waits for a server's answer. `PROBE_EVERY` is how often a server that has
/// not answered is probed.
pub const ANSWER_WAIT_MAX: Nanos = SECOND;
const PROBE_EVERY: Nanos = 200 * MS;

/// The content of a broadcast.
#[derive(Clone, Debug)]
enum Content {
    Words(Vec<Arg<'static>>),
    Hints(Vec<Arg<'static>>),
}

/// A broadcast to one server. Without content, it stands for the answer, or for the failure of the
/// link.
#[derive(Debug)]
pub struct Letter {
    from: usize,
    to: usize,
    sending: Sending,
    content: Option<Content>,
    is_answered: bool,
    has_ended: Arc<AtomicBool>,
}

/// The servers whose answers a client waits for, each with whether that wait is over.
pub type Awaited = Vec<(usize, Arc<AtomicBool>)>;

/// The other servers, as one connection sees them.
#[derive(Clone, Debug)]
pub struct Peers {
    pub world: Arc<World>,
    pub server: usize,
    /// The answers that the connection waits for after the production code has returned.
    pub awaited: Arc<std::sync::Mutex<Awaited>>,
}

pub fn id_of(server: usize) -> ServerId {
    ServerId(server as u128)
}

impl Peers {
    fn others(&self) -> impl Iterator<Item = usize> {
        (0..SERVER_COUNT).filter(|to| *to != self.server)
    }
}

impl redis::Peers for Peers {
    fn broadcast(&self, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>> {
        let content = Content::Words(words.iter().map(|word| word.to_vec().into()).collect());
        for to in self.others() {
            let sent = self.world.state().send((self.server, to), content.clone(), have_messages);
            self.awaited.lock().unwrap().extend(sent.map(|has_ended| (to, has_ended)));
        }
        Vec::new()
    }

    fn hint(&self, name: &[u8]) {
        let mut state = self.world.state();
        for to in self.others() {
            if state.audiences[self.server].is_awaited(id_of(to)) {
                state.send((self.server, to), Content::Hints(vec![name.to_vec().into()]), false);
            }
        }
    }
}

impl State {
    /// Sends a broadcast to one server, behind the earlier ones on that link. If the sender waits
    /// for the answer, returns a flag that is set when the answer arrives or the link fails.
    fn send(
        &mut self,
        (from, to): (usize, usize),
        content: Content,
        has_messages: bool,
    ) -> Option<Arc<AtomicBool>> {
        let sending = self.audiences[from].begin(id_of(to), Cargo { len: 0, has_messages })?;
        let earliest = self.now + self.delay();
        let last = self.last_arrivals.entry((from, to)).or_default();
        *last = earliest.max(*last);
        let (at, has_ended) = (*last, Arc::<AtomicBool>::default());
        let content = (!self.has_message_fault()).then_some(content);
        let letter =
            Letter { from, to, sending, content, is_answered: false, has_ended: has_ended.clone() };
        self.plan(at, Happening::Letter(letter));
        sending.is_awaited.then_some(has_ended)
    }
}

impl World {
    pub(super) fn deliver(&self, mut letter: Letter) {
        let (server, has_gap) = (&self.servers[letter.to], letter.sending.has_gap);
        match letter.content.take() {
            Some(Content::Words(words)) => server.hear(has_gap, &[], &words),
            Some(Content::Hints(names)) => server.hear(has_gap, &names, &[]),
            None => {
                letter.has_ended.store(true, Relaxed);
                return self.state().audiences[letter.from].end(letter.sending, letter.is_answered);
            }
        };
        let mut state = self.state();
        letter.is_answered = !state.has_message_fault();
        let at = state.now + state.delay();
        state.plan(at, Happening::Letter(letter));
    }

    pub(super) fn probe(&self) {
        let mut state = self.state();
        for from in 0..SERVER_COUNT {
            for to in state.audiences[from].to_probe().collect::<Vec<_>>() {
                state.send((from, to.0 as usize), Content::Hints(Vec::new()), false);
            }
        }
        let at = state.now + PROBE_EVERY;
        state.plan(at, Happening::Probe);
    }
}
