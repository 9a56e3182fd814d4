//! Forwards requests to other servers, so that a client can use any key through any server. The
//! connections that carry them are called *links*.
//!
//! ```text
//! opened here:  `redis 1 <me> <peer> [<secret>]`, and after the reply `+OK` requests in Redis's protocol
//! there:        the front end executes them without forwarding them again, and replies in their order
//! ```
//!
//! All clients share a few links to each server. A slow request holds up those behind it, so each
//! [`Lane`] has its own links. If a link ends, the outcome of the requests in flight is unknown.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::fence::Stamp;
use cluster::{Map, ServerId};
use net::{Next, Replies, Sender};
use resp::{Reply, read_reply};

use crate::node::Node;
use crate::peer::dialer::{Purpose, TUM_GREETING, Target};
use crate::peer::fence::stamp_request;
use crate::peer::step_link::{StepTag, read_frame, stamp_frame};
use crate::request::outcomes::{OperationOutcome, ReplyTo};

/// The number of links to each server in most [`Lane`]s. The lanes for broadcasts and steps use one
/// link each.
const LINKS_PER_LANE: u64 = 2;

/// The maximum number of links to each server for searches. A link answers in order, so a search
/// takes an idle link. Each link in use costs the other server a thread.
const SEARCH_LINK_COUNT_MAX: u64 = 16;

/// The kinds of requests that share links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Reads,
    /// Searches of indexes, which may take far longer than other reads.
    Searches,
    Writes,
    /// Writes to relaxed databases, which must not wait behind a sync (R144).
    RelaxedWrites,
    /// Large writes, which may have to wait for flow-control credit while small writes pass.
    LargeWrites,
    /// Messages and hints for all servers (`broadcast`). They use one link, which keeps their
    /// order.
    Broadcasts,
    /// Steps of transactions, whose replies come in any order (`step_link`). They have one link.
    Steps,
}

/// After a link has ended, commands for its server fail at once for this long.
const REDIAL_PAUSE: Duration = Duration::from_millis(50);

/// The pause after a server has refused the link. The usual cause is a wrong secret, or another
/// program at its address, which will not change soon.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// The route that requests take to another server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route<'m> {
    pub(crate) to: ServerId,
    /// The map that contains the address of `to`.
    pub(crate) map: &'m Map,
    pub(crate) lane: Lane,
    /// Selects one of the lane's links, so that a connection's requests stay in order.
    pub(crate) connection_number: u64,
}

impl<'m> Route<'m> {
    /// Returns the route of a lane that has only one link.
    pub(super) fn single(to: ServerId, map: &'m Map, lane: Lane) -> Self {
        Self { to, map, lane, connection_number: 0 }
    }
}

/// How replies are matched with their requests.
#[derive(Clone, Copy, Debug)]
pub(super) enum Matching {
    InOrder,
    ByTag(StepTag),
}

/// This server's links to other servers.
#[derive(Debug, Default)]
pub(super) struct Links(Mutex<BTreeMap<LinkName, Arc<Link>>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkName {
    to: ServerId,
    lane: Lane,
    index: u64,
}

/// The result of [`Links::find_or_add`].
struct FoundLink {
    link: Arc<Link>,
    /// Whether the link was just added, so that the caller must dial it.
    is_new: bool,
}

/// A connection to another server.
#[derive(Debug)]
struct Link {
    name: LinkName,
    /// The run id of the process at the other end.
    run_id: u64,
    state: Mutex<LinkState>,
}

#[derive(Debug, Default)]
struct LinkState {
    /// `None` until the other server has accepted the connection.
    sender: Option<Sender>,
    /// Requests that wait until the other server has accepted the connection.
    queued: Vec<u8>,
    /// The last stamp (see `fence.rs`) that was sent on this link, so that only a changed stamp is
    /// sent again (R177).
    stamp: Option<Stamp>,
    /// Where the replies go, in the order of the requests.
    waiting: VecDeque<ReplyTo>,
    /// Where the replies to steps go.
    tagged: BTreeMap<StepTag, ReplyTo>,
    /// Set when the link has ended. Its replacement is not dialled before this time.
    ended_until: Option<Instant>,
    /// Whether the other process has refused this link or its predecessor. A refusal is logged only
    /// once.
    was_refused: bool,
}

impl Link {
    fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends requests, or queues them until the link is open. If the link has ended, refuses them
    /// and returns `false`.
    fn send(
        &self,
        requests: &[u8],
        stamp: Option<Stamp>,
        reply_to: ReplyTo,
        matching: Matching,
    ) -> bool {
        let mut state = self.lock();
        if state.ended_until.is_some() {
            drop(state);
            reply_to.refuse();
            return false;
        }
        match matching {
            Matching::InOrder => state.waiting.push_back(reply_to),
            Matching::ByTag(tag) => {
                state.tagged.insert(tag, reply_to);
            }
        }
        // If the stamp has changed, send it before the requests.
        let stamp = stamp.filter(|stamp| state.stamp.replace(*stamp) != Some(*stamp));
        let stamp = stamp.map_or_default(|stamp| match matching {
            Matching::InOrder => stamp_request(stamp),
            Matching::ByTag(_) => stamp_frame(stamp),
        });
        let append = |out: &mut Vec<u8>| {
            out.extend_from_slice(&stamp);
            out.extend_from_slice(requests);
        };
        if let Some(sender) = state.sender.clone() {
            // Queue under the lock, so that the requests are sent in the order of `waiting`.
            sender.queue(append);
            drop(state);
            sender.flush();
        } else {
            append(&mut state.queued);
        }
        true
    }

    /// Marks the link as accepted by the other server, and sends the queued requests. Returns
    /// `false` if the link was ended while it was being dialled.
    fn open(&self, sender: &Sender) -> bool {
        let mut state = self.lock();
        if state.ended_until.is_some() {
            sender.close();
            return false;
        }
        let queued = std::mem::take(&mut state.queued);
        sender.queue(|out| out.extend_from_slice(&queued));
        state.sender = Some(sender.clone());
        state.was_refused = false;
        drop(state);
        sender.flush();
        true
    }

    /// Closes the link and ends its requests: as unknown if the link was open, and otherwise as
    /// refused, since none was sent. The next link is dialled after `pause` at the earliest.
    fn end(&self, pause: Duration) {
        let mut state = self.lock();
        state.ended_until = state.ended_until.max(Some(Instant::now() + pause));
        state.queued = Vec::new();
        let sender = state.sender.take();
        let waiting = std::mem::take(&mut state.waiting);
        let tagged = std::mem::take(&mut state.tagged);
        // Unlock first: a batch that gets its last outcome may send further requests.
        drop(state);
        let was_open = sender.is_some();
        for reply_to in waiting.into_iter().chain(tagged.into_values()) {
            if was_open {
                reply_to.give_up();
            } else {
                reply_to.refuse();
            }
        }
        if let Some(sender) = sender {
            sender.close();
        }
    }

    /// Delivers replies to the oldest waiting requests. Returns `false` if a reply has no request.
    fn deliver_in_order(&self, replies: Vec<&[u8]>) -> bool {
        let mut replies = replies.into_iter();
        while replies.len() > 0 {
            let mut state = self.lock();
            let Some(ReplyTo { batch, indexes }) = state.waiting.pop_front() else { return false };
            let end = indexes.end.min(indexes.start + replies.len());
            if end < indexes.end {
                // The other replies of this batch come with a later read.
                state.waiting.push_front(ReplyTo::new(&batch, end..indexes.end));
            }
            drop(state);
            let outcomes =
                replies.by_ref().map(|reply| OperationOutcome::Forwarded(reply.to_vec()));
            batch.add((indexes.start..end).zip(outcomes), None);
        }
        true
    }

    /// Delivers the replies to steps by their tags. Returns `false` if a frame is invalid or has no
    /// request.
    fn deliver_by_tag(&self, frames: Vec<&[u8]>) -> bool {
        for frame in frames {
            let Some((tag, replies)) = read_frame::<Vec<cluster::Reply>>(frame) else {
                return false;
            };
            let Some(ReplyTo { batch, indexes }) = self.lock().tagged.remove(&tag) else {
                return false;
            };
            // The batch must end even if the frame has too few replies.
            let replies = replies.into_iter().chain(std::iter::repeat(cluster::Reply::Unknown));
            batch.add(indexes.zip(replies.map(OperationOutcome::Replied)), None);
        }
        true
    }
}

impl Links {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<LinkName, Arc<Link>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the link to the server's process with this run id. An ended link is replaced once
    /// its pause is over.
    fn find_or_add(&self, name: LinkName, run_id: u64) -> FoundLink {
        let mut links = self.lock();
        if let Some(link) = links.get(&name)
            && link.run_id == run_id
            && link.lock().ended_until.is_none_or(|until| Instant::now() < until)
        {
            return FoundLink { link: Arc::clone(link), is_new: false };
        }
        let was_refused =
            links.get(&name).is_some_and(|old| old.run_id == run_id && old.lock().was_refused);
        let state = Mutex::new(LinkState { was_refused, ..LinkState::default() });
        let link = Arc::new(Link { name, run_id, state });
        let old = links.insert(name, Arc::clone(&link));
        drop(links);
        if let Some(old) = old {
            // Close the old link from this side. A hung process keeps its connections open, even
            // when its successor runs elsewhere.
            old.end(Duration::ZERO);
        }
        FoundLink { link, is_new: true }
    }

    /// Returns the link that a route takes.
    fn name_for(&self, to: ServerId, lane: Lane, connection_number: u64) -> LinkName {
        let name_of = |index| LinkName { to, lane, index };
        if lane != Lane::Searches {
            return name_of(connection_number % LINKS_PER_LANE);
        }
        // Choose the first of the least busy links, so that another link is dialled only when
        // needed.
        let links = self.lock();
        let waiting_count = |name: &_| links.get(name).map_or(0, |link| link.lock().waiting.len());
        (0..SEARCH_LINK_COUNT_MAX).map(name_of).min_by_key(waiting_count).unwrap_or(name_of(0))
    }

    /// Closes all links.
    pub(super) fn end_all(&self) {
        let links = std::mem::take(&mut *self.lock());
        for link in links.into_values() {
            link.end(REDIAL_PAUSE);
        }
    }
}

impl Node {
    /// Sends requests to another server, which answers them in order. Does not wait for the
    /// replies.
    pub(crate) fn forward(self: &Arc<Self>, route: Route<'_>, requests: &[u8], reply_to: ReplyTo) {
        self.send_on_link(route, requests, reply_to, Matching::InOrder);
    }

    /// Sends requests on the route's link, and dials it if necessary.
    pub(super) fn send_on_link(
        self: &Arc<Self>,
        route: Route<'_>,
        requests: &[u8],
        reply_to: ReplyTo,
        matching: Matching,
    ) {
        let Route { to, map, lane, connection_number } = route;
        let Some(server) = map.known_servers().get(&to) else { return reply_to.refuse() };
        let name = self.peers.links.name_for(to, lane, connection_number);
        let FoundLink { link, is_new } = self.peers.links.find_or_add(name, server.life);
        let is_taken = link.send(requests, self.stamp_to_send(map), reply_to, matching);
        if is_new && is_taken {
            self.dial_link(link, server.address.clone());
        }
    }

    fn dial_link(self: &Arc<Self>, link: Arc<Link>, address: String) {
        let LinkName { to, lane, .. } = link.name;
        let purpose = if lane == Lane::Steps { Purpose::Steps } else { Purpose::Requests };
        let of_failure = Arc::clone(&link);
        self.dial(
            Target { purpose, to, address },
            move |_, replies| LinkSession::new(&link, replies),
            move |_, _| of_failure.end(REDIAL_PAUSE),
        );
    }
}

/// Reads the replies on a link.
#[derive(Debug)]
struct LinkSession {
    link: Arc<Link>,
    /// Whether the input may still begin with `TUM_GREETING`, which must be skipped.
    may_get_greeting: bool,
    /// The sender, which the link gets only when the other server has accepted the connection.
    /// Nothing is sent earlier, because another program at that address could mistake lines in
    /// clients' values for requests.
    withheld_sender: Option<Sender>,
}

/// The other server's answer to the handshake.
enum Handshake {
    Accepted,
    Incomplete,
    Refused,
}

impl LinkSession {
    fn new(link: &Arc<Link>, replies: &mut Replies) -> Self {
        replies.frame_by_session();
        Self {
            link: Arc::clone(link),
            may_get_greeting: true,
            withheld_sender: Some(replies.sender()),
        }
    }

    /// Consumes the rest of the handshake from the front of `input`, and then opens the link.
    fn read_handshake(&mut self, input: &mut &[u8]) -> Handshake {
        if self.may_get_greeting && input.starts_with(TUM_GREETING) {
            let Some(len) = memchr::memchr(b'\n', input) else { return Handshake::Incomplete };
            *input = input.get(len + 1..).unwrap_or_default();
        }
        self.may_get_greeting = false;
        if self.withheld_sender.is_none() {
            return Handshake::Accepted;
        }
        let len = match read_reply(input) {
            Ok(Some((Reply::Simple(b"OK"), len))) => len,
            Ok(None) => return Handshake::Incomplete,
            Ok(Some(_)) | Err(_) => return Handshake::Refused,
        };
        if let Some(sender) = self.withheld_sender.take()
            && !self.link.open(&sender)
        {
            // The connection is closed now, so nothing more is read.
            return Handshake::Incomplete;
        }
        *input = input.get(len..).unwrap_or_default();
        Handshake::Accepted
    }
}

/// Takes all complete replies from the front of `input`.
fn take_replies<'i>(input: &mut &'i [u8]) -> Result<Vec<&'i [u8]>, resp::Invalid> {
    let mut whole = Vec::new();
    while let Some((_, len)) = read_reply(input)? {
        let (reply, rest) = input.split_at(len);
        whole.push(reply);
        *input = rest;
    }
    Ok(whole)
}

impl net::Session for LinkSession {
    fn handle(&mut self, mut input: &[u8], replies: &mut Replies) -> Next {
        let LinkName { to, lane, .. } = self.link.name;
        match self.read_handshake(&mut input) {
            Handshake::Accepted => {}
            Handshake::Incomplete => {
                replies.keep_rest(input.len());
                return Next::Continue;
            }
            Handshake::Refused => {
                let line = input.split(|byte| *byte == b'\n').next().unwrap_or_default();
                let line = String::from_utf8_lossy(line);
                if !std::mem::replace(&mut self.link.lock().was_refused, true) {
                    log::warn!("server {to} takes no commands of Redis clients: {line}");
                }
                self.link.end(REFUSED_PAUSE);
                return Next::Close;
            }
        }
        let Ok(whole) = take_replies(&mut input) else { return Next::Close };
        replies.keep_rest(input.len());
        let was_awaited = if lane == Lane::Steps {
            self.link.deliver_by_tag(whole)
        } else {
            self.link.deliver_in_order(whole)
        };
        if was_awaited { Next::Continue } else { Next::Close }
    }
}

impl Drop for LinkSession {
    fn drop(&mut self) {
        self.link.end(REDIAL_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_waits_behind_another_only_when_all_links_are_busy_r176() {
        let links = Links::default();
        let send = || {
            let name = links.name_for(ServerId(1), Lane::Searches, 0);
            let link = links.find_or_add(name, 0).link;
            assert!(link.send(b"", None, ReplyTo::new(&Arc::default(), 0..1), Matching::InOrder));
            link
        };
        let busy: Vec<_> = (0..SEARCH_LINK_COUNT_MAX).map(|_| send()).collect();
        assert!(busy.iter().all(|link| link.lock().waiting.len() == 1));
        busy[5].lock().waiting.clear();
        assert!(Arc::ptr_eq(&send(), &busy[5]));
        assert_eq!(send().lock().waiting.len(), 2);
    }
}
