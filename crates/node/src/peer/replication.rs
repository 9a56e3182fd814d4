//! Carries records from primaries to their replicas, and acknowledgements back. Two servers have
//! one data connection in each direction, opened by the server that is the primary on it.
//!
//! ```text
//! opened here:   dial ─▶ `peer 1 <me> <peer> [<secret>]` ─▶ Connected(Out) ─▶ the state machine's Hello …
//! opened there:  the session recognises that line ─▶ its first message is a Hello ─▶ In(peer, session)
//! ```
//!
//! The thread that queues messages for a server also sends them, in one write (`net::Sender`). The
//! state machine gets all lines of one read under one lock. Messages are numbered and none may be
//! skipped, so an invalid line ends the connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::lines::{Fault, LineError, Reader, message_len_max};
use cluster::{Event, Link, Message, ServerId};
use net::{Next, Replies};

use crate::host::machine::Core;
use crate::node::Node;
use crate::peer::LIMITS;
use crate::peer::dialer::{Purpose, TUM_GREETING, refusal_line};

/// The maximum capacity, in messages, that a connection's buffer keeps between reads: as many as an
/// ordinary read brings.
const KEPT_MESSAGE_COUNT_MAX: usize = 512;

/// The open data connections. They are under the state machine's lock, which orders their messages.
#[derive(Debug, Default)]
pub(crate) struct ReplicationLinks(BTreeMap<Link, net::Sender>);

impl ReplicationLinks {
    /// Queues a message if the connection is open. Returns its sender, which the caller must flush.
    pub(crate) fn queue(
        &self,
        link: Link,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Option<&net::Sender> {
        let sender = self.0.get(&link)?;
        sender.queue(write);
        Some(sender)
    }

    /// Forgets a connection, and returns it for the caller to close.
    pub(crate) fn remove(&mut self, link: Link) -> Option<net::Sender> {
        self.0.remove(&link)
    }

    /// Forgets all connections, and returns them for the caller to close.
    pub(crate) fn take_senders(&mut self) -> Vec<net::Sender> {
        std::mem::take(&mut self.0).into_values().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the bytes that wait to be sent.
    pub(crate) fn queued_len(&self) -> usize {
        self.0.values().map(net::Sender::queued_len).sum()
    }
}

impl Node {
    /// Forgets a connection that has ended, and reports that to the state machine.
    fn link_closed(self: &Arc<Self>, link: Link) {
        self.run(|core| {
            core.links.remove(link);
            core.step(Event::Closed(link));
        });
    }

    /// Opens a data connection to a peer.
    pub(crate) fn dial_peer(self: &Arc<Self>, link: Link, address: String) {
        self.dial_for_machine(Purpose::Replication, link, address, move |node, replies| {
            node.peers.unreachable.note_connected(link.peer());
            let sender = replies.sender();
            node.run(|core| {
                core.links.0.insert(link, sender);
                core.step(Event::Connected(link));
            });
            PeerSession::new(Arc::clone(node), link.peer(), Some(link), replies)
        });
    }
}

/// A connection with a peer.
#[derive(Debug)]
pub(crate) struct PeerSession {
    node: Arc<Node>,
    peer: ServerId,
    /// `None` before the Hello, if the peer opened the connection.
    link: Option<Link>,
    reader: Reader,
    /// The messages of one read. The memory is reused.
    messages: Vec<Message>,
    /// Whether the next line may be `TUM_GREETING`, which must be skipped.
    may_get_greeting: bool,
}

impl net::Session for PeerSession {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        self.handle_input(input, replies)
    }
}

impl PeerSession {
    pub(crate) fn new(
        node: Arc<Node>,
        peer: ServerId,
        link: Option<Link>,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_lines(message_len_max(&LIMITS));
        // The connection is silent while clients write nothing, so it has no idle timeout. The
        // kernel's keepalive finds a peer that is gone.
        replies.limit_idle(None);
        // Exempt this connection from the clients' input budget: other servers' writes depend on
        // these messages, so clients must not delay them.
        replies.exempt_input();
        let reader = Reader::new(LIMITS);
        Self { node, peer, link, reader, messages: Vec::new(), may_get_greeting: link.is_some() }
    }

    /// Parses `input` into `messages`. Returns the length of the incomplete line at its end.
    fn read(&mut self, mut input: &[u8], messages: &mut Vec<Message>) -> Result<usize, LineError> {
        if self.may_get_greeting {
            let Some(len) = memchr::memchr(b'\n', input) else { return Ok(input.len()) };
            self.may_get_greeting = false;
            if input.starts_with(TUM_GREETING) {
                input = input.get(len + 1..).unwrap_or_default();
            }
        }
        let consumed = self.reader.read_bytes(input, messages)?;
        if let Some(link) = self.link
            && consumed.value_len > 0
        {
            self.node.peers.heartbeats.count_received(link, consumed.value_len as u64);
        }
        Ok(input.len() - consumed.len)
    }

    /// Gives the state machine the messages that `input` completes.
    pub(crate) fn handle_input(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let mut messages = std::mem::take(&mut self.messages);
        let outcome = self.read(input, &mut messages).map(|rest_len| replies.keep_rest(rest_len));
        // If the peer opened the connection, its first message identifies the link.
        if let Some(Err(why)) = messages.first().map(|first| self.learn_link(first, replies)) {
            replies.buffer().extend_from_slice(&refusal_line(why));
            return Next::Close;
        }
        if let Some(link) = self.link
            && !messages.is_empty()
        {
            // Leases depend on their renewals, so a renewal takes the lock without yielding.
            let has_lease_renewal =
                messages.iter().any(|message| matches!(message, Message::Beacon(_)));
            let give = |core: &mut Core| {
                core.step_all(messages.drain(..).map(|message| Event::Received(link, message)));
            };
            if has_lease_renewal {
                self.node.run(give);
            } else {
                self.node.run_bulk_work(give);
            }
        }
        // Keep the buffer. An invalid line closes the connection, after the messages before it were
        // handled.
        messages.clear();
        messages.shrink_to(KEPT_MESSAGE_COUNT_MAX);
        self.messages = messages;
        match outcome {
            Ok(()) => Next::Continue,
            Err(error) => self.refuse(&error, replies),
        }
    }

    /// If the peer opened the connection, identifies the link from its first message.
    fn learn_link(&mut self, first: &Message, replies: &mut Replies) -> Result<(), &'static str> {
        if self.link.is_some() {
            return Ok(());
        }
        let Message::Hello { session, .. } = first else {
            return Err("a connection of a server begins with a hello");
        };
        let link = Link::In(self.peer, *session);
        let sender = replies.sender();
        let mut is_new = false;
        self.node.run(|core| {
            is_new = !core.links.0.contains_key(&link);
            if is_new {
                core.links.0.insert(link, sender);
            }
        });
        if !is_new {
            return Err("this session has a connection already");
        }
        self.link = Some(link);
        Ok(())
    }

    fn refuse(&self, error: &LineError, replies: &mut Replies) -> Next {
        if matches!(error.fault, Fault::Refused { .. }) {
            log::warn!("server {} refuses this one: {error}", self.peer);
        } else {
            log::warn!("invalid message from server {}: {error}", self.peer);
            replies.buffer().extend_from_slice(&refusal_line(&error.to_string()));
        }
        Next::Close
    }
}

impl Drop for PeerSession {
    fn drop(&mut self) {
        if let Some(link) = self.link {
            self.node.link_closed(link);
        }
    }
}
