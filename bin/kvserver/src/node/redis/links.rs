//! Connections on which this server passes commands of Redis clients on to other servers.
//!
//! ```text
//! opened here:  `redis 1 <me> <peer> [<secret>]`, and after the reply `+OK` requests in Redis's protocol, each with a tag before its name
//! there:        the session `passed_on` carries them out without passing them on again, and replies in their order
//! ```
//!
//! All clients share a few connections to each server. A command holds up those behind it, so reads, small writes and large writes
//! have connections of their own. If a connection ends, the outcome of what it carried is unknown.

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use cluster::ServerId;
use cluster::lines::{Opening, write_opening};
use net::{Next, Peer, Refusal, Replies, Sender};
use resp::{Reply, read_reply};

use super::super::host::Node;
use super::super::peers::TUM_GREETING;
use super::link_state::{Answer, Link};

/// Connections to each server for each [`Lane`].
const LANE_COUNT: usize = 2;

/// The kinds of commands that share connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Reads,
    Writes,
    /// Writes that may have to wait for credit while small ones pass.
    LargeWrites,
}

/// Time limit for connecting. Another attempt follows.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Pause after a connection has ended, in which commands for that server fail at once.
const REDIAL_PAUSE: Duration = Duration::from_millis(50);

/// The same if the server does not know these connections: it has an older version, and will have it for a while.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// How long a server may read nothing before the connection is closed. It reads nothing while a write waits for credit and for
/// slow disks.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Bytes that may wait for a server. The clients' input budget limits them long before this.
const QUEUE_LEN_MAX: usize = 1 << 30;

impl Node {
    /// Passes `count` commands on to another server.
    pub(super) fn pass_on(
        self: &Arc<Self>,
        (to, address): (ServerId, &str),
        (number, lane): (u64, Lane),
        requests: &[u8],
        count: usize,
    ) -> Arc<Answer> {
        let answer = Arc::new(Answer::default());
        answer.lock().count = count;
        let lane =
            lane as usize * LANE_COUNT + usize::try_from(number).unwrap_or_default() % LANE_COUNT;
        let (link, is_new) = self.link_to(to, lane);
        let mut state = link.lock();
        if state.ended_until.is_some() {
            drop(state);
            answer.lose(false);
            return answer;
        }
        state.waiting.push_back(Arc::clone(&answer));
        let sender = state.sender.clone();
        match &sender {
            Some(sender) => {
                sender.queue(|out| out.extend_from_slice(requests));
            }
            None => state.queued.extend_from_slice(requests),
        }
        drop(state);
        if let Some(sender) = sender {
            sender.flush();
        }
        if is_new {
            self.dial_link(to, address, &link);
        }
        answer
    }

    fn link_to(&self, to: ServerId, lane: usize) -> (Arc<Link>, bool) {
        let mut links = self.redis.links.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_usable =
            |link: &&Arc<Link>| link.lock().ended_until.is_none_or(|until| Instant::now() < until);
        if let Some(link) = links.get(&(to, lane)).filter(is_usable) {
            return (Arc::clone(link), false);
        }
        let link = Arc::new(Link::default());
        links.insert((to, lane), Arc::clone(&link));
        (link, true)
    }

    fn dial_link(self: &Arc<Self>, to: ServerId, address: &str, link: &Arc<Link>) {
        let service = Arc::new(LinkDialer { node: Arc::clone(self), to, link: Arc::clone(link) });
        let of_failure = Arc::clone(link);
        let failed = move |error: std::io::Error| {
            log::debug!("cannot pass commands on to server {to}: {error}");
            of_failure.end(REDIAL_PAUSE);
        };
        let config = net::Config {
            line_len_max: usize::MAX / 2,
            write_timeout: WRITE_TIMEOUT,
            queue_len_max: QUEUE_LEN_MAX,
            idle_timeout: None,
            ..net::Config::default()
        };
        let tls = self.tls.clone();
        if let Err(error) = net::dial(address, tls, &config, CONNECT_TIMEOUT, service, failed) {
            log::warn!("cannot connect to server {to}: {error}");
            link.end(REDIAL_PAUSE);
        }
    }

    /// Closes the connections on which commands were passed on.
    pub(in crate::node) fn end_redis_links(&self) {
        let links =
            std::mem::take(&mut *self.redis.links.0.lock().unwrap_or_else(PoisonError::into_inner));
        for link in links.into_values() {
            let sender = link.lock().sender.clone();
            link.end(REDIAL_PAUSE);
            if let Some(sender) = sender {
                sender.close();
            }
        }
    }
}

/// Makes the session of a connection that this server opened.
#[derive(Debug)]
struct LinkDialer {
    node: Arc<Node>,
    to: ServerId,
    link: Arc<Link>,
}

impl net::Service for LinkDialer {
    type Session = LinkSession;

    fn open(&self, _: &Peer, replies: &mut Replies) -> LinkSession {
        replies.frame_by_session();
        let sender = replies.sender();
        let (from, to, secret) = (self.node.id, self.to, self.node.secret.clone());
        sender.queue(|line| write_opening(line, &Opening::Redis { from, to, secret }));
        let (link, sender) = (Arc::clone(&self.link), Some(sender));
        LinkSession { to: self.to, link, may_get_greeting: true, sender }
    }

    fn refusal(&self, _: Refusal) -> Vec<u8> {
        Vec::new()
    }
}

/// A connection on which commands are passed on.
#[derive(Debug)]
struct LinkSession {
    to: ServerId,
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
        loop {
            let len = match read_reply(rest) {
                Ok(Some((_, len))) => len,
                Ok(None) => break,
                Err(_) => return Next::Close,
            };
            let (reply, tail) = rest.split_at(len);
            rest = tail;
            let first = self.link.lock().waiting.front().cloned();
            let Some(answer) = first else { return Next::Close };
            if answer.add(reply) {
                self.link.lock().waiting.pop_front();
            }
        }
        replies.keep_rest(rest.len());
        Next::Continue
    }
}

impl Drop for LinkSession {
    fn drop(&mut self) {
        self.link.end(REDIAL_PAUSE);
    }
}
