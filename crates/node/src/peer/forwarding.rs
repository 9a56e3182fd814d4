//! Links: the connections on which this server forwards requests to other servers.
//!
//! ```text
//! opened here:  `redis 1 <me> <peer> [<secret>]`, and after the reply `+OK` requests in Redis's protocol
//! there:        the front end executes them without forwarding them again, and replies in their order
//! ```
//!
//! All clients share a few links to each server. A request holds up those behind it, so each [`Lane`]
//! has links of its own. If a link ends, the outcome of what it carried is unknown.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::{Map, ServerId};
use net::{Next, Replies, Sender};
use resp::{Reply, read_reply};

use crate::node::Node;
use crate::peer::dialer::{Purpose, TUM_GREETING, Target};
use crate::peer::step_link::read_frame;
use crate::request::batch::{Batch, Outcome};

/// Links to each server for each [`Lane`].
const LANE_COUNT: u64 = 2;

/// The kinds of requests that share links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Reads,
    Writes,
    /// Writes that may have to wait for credit while small ones pass.
    LargeWrites,
    /// Writes that an older server may answer by closing the link.
    HugeWrites,
    /// Messages and hints for all servers (`broadcast`). They use one link, which keeps their order.
    Broadcasts,
    /// Steps of transactions, whose replies come in any order (`step_link`). They have one link.
    Steps,
}

/// Pause after a connection has ended, in which commands for that server fail at once.
const REDIAL_PAUSE: Duration = Duration::from_millis(50);

/// The same if the server does not know these connections: it has an older version, and will have it for a while.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// The links of a server, by the other server and the lane, each with the run id of the process that it leads to.
#[derive(Debug, Default)]
pub(crate) struct Links(Mutex<BTreeMap<LinkName, (u64, Arc<Link>)>>);

type LinkName = (ServerId, Lane, u64);

/// A connection to another server.
#[derive(Debug, Default)]
struct Link(Mutex<LinkState>);

#[derive(Debug, Default)]
struct LinkState {
    /// It is there when the other server has accepted the connection. Before, nothing is sent.
    sender: Option<Sender>,
    /// Requests from before that.
    queued: Vec<u8>,
    /// Where the replies go, in the order of the requests.
    waiting: VecDeque<(Arc<Batch>, Range<usize>)>,
    /// The same for steps, by the numbers of their requests.
    tagged: BTreeMap<u64, (Arc<Batch>, Range<usize>)>,
    /// It has ended, and no other one is tried before this time.
    ended_until: Option<Instant>,
}

/// Ends tries that get no reply.
fn lose(batch: &Batch, indexes: Range<usize>, was_sent: bool) {
    let reply = if was_sent {
        cluster::Reply::Unknown
    } else {
        cluster::Reply::Refused(cluster::Refusal::Stopped)
    };
    batch.add(indexes.map(|index| (index, Outcome::Replied(reply.clone()))), None);
}

impl Link {
    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes it. The next one's time comes after `pause` at the earliest.
    fn end(&self, pause: Duration) {
        let mut state = self.lock();
        state.ended_until = state.ended_until.max(Some(Instant::now() + pause));
        state.queued = Vec::new();
        let (sender, waiting) = (state.sender.take(), std::mem::take(&mut state.waiting));
        let tagged = std::mem::take(&mut state.tagged).into_values();
        drop(state);
        waiting
            .into_iter()
            .chain(tagged)
            .for_each(|(batch, indexes)| lose(&batch, indexes, sender.is_some()));
        sender.inspect(Sender::close);
    }

    /// Gives replies to those who wait for them. Returns `false` if nobody does.
    fn deliver(&self, replies: Vec<&[u8]>) -> bool {
        let mut replies = replies.into_iter();
        while replies.len() > 0 {
            let mut state = self.lock();
            let Some((batch, indexes)) = state.waiting.pop_front() else { return false };
            let end = indexes.end.min(indexes.start + replies.len());
            if end < indexes.end {
                state.waiting.push_front((Arc::clone(&batch), end..indexes.end));
            }
            drop(state);
            let outcomes = replies.by_ref().map(|reply| Outcome::Forwarded(reply.to_vec()));
            batch.add((indexes.start..end).zip(outcomes), None);
        }
        true
    }

    /// Gives the replies to steps to those who wait for them. Returns `false` if nobody does.
    fn deliver_tagged(&self, frame: &[u8]) -> bool {
        let Some((tag, replies)) = read_frame::<Vec<cluster::Reply>>(frame) else { return false };
        let Some((batch, indexes)) = self.lock().tagged.remove(&tag) else { return false };
        let replies = replies.into_iter().chain(std::iter::repeat(cluster::Reply::Unknown));
        batch.add(indexes.zip(replies.map(Outcome::Replied)), None);
        true
    }
}

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<LinkName, (u64, Arc<Link>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the link to one run of a server, and whether it has yet to be dialled.
    fn get(&self, name: LinkName, run_id: u64) -> (Arc<Link>, bool) {
        let mut links = self.lock();
        if let Some((_, link)) = links.get(&name).filter(|(known, _)| *known == run_id)
            && link.lock().ended_until.is_none_or(|until| Instant::now() < until)
        {
            return (Arc::clone(link), false);
        }
        let link = Arc::new(Link::default());
        let old = links.insert(name, (run_id, Arc::clone(&link)));
        drop(links);
        // A process that hangs keeps its connections open, also when its successor runs elsewhere.
        old.inspect(|(_, old)| old.end(Duration::ZERO));
        (link, true)
    }

    /// Closes all links.
    pub(crate) fn end_all(&self) {
        let links = std::mem::take(&mut *self.lock());
        links.into_values().for_each(|(_, link)| link.end(REDIAL_PAUSE));
    }
}

impl Node {
    /// Sends requests to another server. Their replies go to these positions of a batch. `number` selects
    /// the link, or is that of a request with steps.
    pub(crate) fn forward(
        self: &Arc<Self>,
        (to, map): (ServerId, &Map),
        (number, lane): (u64, Lane),
        requests: &[u8],
        (batch, indexes): (&Arc<Batch>, Range<usize>),
    ) {
        let Some(server) = map.servers().get(&to) else { return lose(batch, indexes, false) };
        let is_steps = lane == Lane::Steps;
        let name = (to, lane, if is_steps { 0 } else { number % LANE_COUNT });
        let (link, is_new) = self.peers.links.get(name, server.life);
        let mut state = link.lock();
        if state.ended_until.is_some() {
            drop(state);
            return lose(batch, indexes, false);
        }
        match is_steps {
            true => _ = state.tagged.insert(number, (Arc::clone(batch), indexes)),
            false => state.waiting.push_back((Arc::clone(batch), indexes)),
        }
        let sender = state.sender.clone();
        match &sender {
            Some(sender) => drop(sender.queue(|out| out.extend_from_slice(requests))),
            None => state.queued.extend_from_slice(requests),
        }
        drop(state);
        sender.inspect(Sender::flush);
        if is_new {
            self.dial_link((to, is_steps), &server.address, &link);
        }
    }

    fn dial_link(
        self: &Arc<Self>,
        (to, is_steps): (ServerId, bool),
        address: &str,
        link: &Arc<Link>,
    ) {
        let purpose = if is_steps { Purpose::Steps } else { Purpose::Requests };
        let of_session = Arc::clone(link);
        let of_failure = Arc::clone(link);
        self.dial(
            Target { purpose, to, address: address.to_owned() },
            move |_, replies| {
                replies.frame_by_session();
                LinkSession {
                    to,
                    is_steps,
                    link: Arc::clone(&of_session),
                    may_get_greeting: true,
                    sender: Some(replies.sender()),
                }
            },
            move |_, _| of_failure.end(REDIAL_PAUSE),
        );
    }
}

/// A connection on which requests are forwarded.
#[derive(Debug)]
struct LinkSession {
    to: ServerId,
    is_steps: bool,
    link: Arc<Link>,
    /// Whether the greeting that a server of the dialect `tum` sends on every connection may come.
    may_get_greeting: bool,
    /// It is here until the other server has accepted the connection. An older one would take lines in clients' values for requests.
    sender: Option<Sender>,
}

impl LinkSession {
    /// Sends what waits, when the other server has accepted the connection. Returns the length of its word, or `None` if that is not complete.
    fn begin(&mut self, input: &[u8]) -> Result<Option<usize>, resp::Invalid> {
        let len = match read_reply(input)? {
            None => return Ok(None),
            Some((Reply::Simple(b"OK"), len)) => len,
            Some(_) => return Err(resp::Invalid),
        };
        if let Some(sender) = self.sender.take() {
            let mut state = self.link.lock();
            if state.ended_until.is_some() {
                // It was given up while it was being dialled.
                sender.close();
                return Ok(None);
            }
            let queued = std::mem::take(&mut state.queued);
            sender.queue(|out| out.extend_from_slice(&queued));
            state.sender = Some(sender.clone());
            drop(state);
            sender.flush();
        }
        Ok(Some(len))
    }
}

impl net::Session for LinkSession {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let mut rest = input;
        if self.may_get_greeting && rest.starts_with(TUM_GREETING) {
            let Some(len) = memchr::memchr(b'\n', rest) else {
                replies.keep_rest(rest.len());
                return Next::Continue;
            };
            rest = rest.get(len + 1..).unwrap_or_default();
        }
        self.may_get_greeting = false;
        if self.sender.is_some() {
            match self.begin(rest) {
                Ok(Some(len)) => rest = rest.get(len..).unwrap_or_default(),
                Ok(None) => {
                    replies.keep_rest(rest.len());
                    return Next::Continue;
                }
                Err(_) => {
                    let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
                    let line = String::from_utf8_lossy(line);
                    log::warn!("server {} takes no commands of Redis clients: {line}", self.to);
                    self.link.end(REFUSED_PAUSE);
                    return Next::Close;
                }
            }
        }
        let mut whole = Vec::new();
        loop {
            let len = match read_reply(rest) {
                Ok(Some((_, len))) => len,
                Ok(None) => break,
                Err(_) => return Next::Close,
            };
            let (reply, tail) = rest.split_at(len);
            whole.push(reply);
            rest = tail;
        }
        replies.keep_rest(rest.len());
        let is_awaited = match self.is_steps {
            true => whole.into_iter().all(|frame| self.link.deliver_tagged(frame)),
            false => self.link.deliver(whole),
        };
        if is_awaited { Next::Continue } else { Next::Close }
    }
}

impl Drop for LinkSession {
    fn drop(&mut self) {
        self.link.end(REDIAL_PAUSE);
    }
}
