//! The links on which a server takes a restore point: the commit points of
//! all slots at one instant. The server asks all primaries to note their commit points and stop
//! committing, and releases them when all have answered (R128).
//!
//! Each link is a [link for steps](super::step_link) that serves a single restore point and nothing
//! else, so that no other request prolongs the pause. A request is a frame with a reserved tag, and
//! a reply is a line.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::history::{Reply, Request, TakerEvent};
use cluster::{Map, ServerId};
use crossbeam_channel::{Receiver, unbounded};
use net::{Next, Replies, Sender};

use crate::node::Node;
use crate::peer::dialer::{Purpose, TUM_GREETING, Target};
use crate::peer::step_link::{RESTORE_POINT_TAG, frame_of};

/// How long a restore point waits for its links to open. The restore point is incomplete if a link
/// is missing.
const OPEN_WAIT_MAX: Duration = Duration::from_secs(2);

/// The open links of one restore point. Dropping this value closes them.
#[derive(Debug)]
pub(crate) struct RestorePointLinks {
    senders: BTreeMap<ServerId, Sender>,
    events: Receiver<TakerEvent>,
    /// Keeps the channel open, so that a wait runs until its timeout even when all links have
    /// ended.
    _events: crossbeam_channel::Sender<TakerEvent>,
}

/// This server's end of a link.
struct RestorePointSession {
    peer: ServerId,
    /// Receives the link's sender when the peer has accepted the link, or `None` if the peer has
    /// not.
    opened: crossbeam_channel::Sender<(ServerId, Option<Sender>)>,
    events: crossbeam_channel::Sender<TakerEvent>,
    is_open: bool,
}

impl RestorePointLinks {
    /// Connects to `peers`, and waits until each has accepted or failed, for at most
    /// `OPEN_WAIT_MAX`. The result contains only the links that were accepted.
    pub(crate) fn open(node: &Arc<Node>, map: &Map, peers: &BTreeSet<ServerId>) -> Self {
        let (opened, outcomes) = unbounded();
        let (event_sender, events) = unbounded();
        for &peer in peers {
            let address =
                map.known_servers().get(&peer).map(|it| it.address.clone()).unwrap_or_default();
            let failed = opened.clone();
            let (opened, events) = (opened.clone(), event_sender.clone());
            node.dial(
                Target { purpose: Purpose::Steps, to: peer, address },
                move |_, _| {
                    let (opened, events) = (opened.clone(), events.clone());
                    RestorePointSession { peer, opened, events, is_open: false }
                },
                move |_, _| failed.send((peer, None)).unwrap_or_default(),
            );
        }
        let deadline = Instant::now() + OPEN_WAIT_MAX;
        let outcomes = peers.iter().map_while(|_| outcomes.recv_deadline(deadline).ok());
        let senders = outcomes.filter_map(|(peer, sender)| Some((peer, sender?))).collect();
        Self { senders, events, _events: event_sender }
    }

    /// Sends a request. Returns whether the link is open.
    pub(crate) fn send(&self, to: ServerId, request: Request) -> bool {
        let Some(sender) = self.senders.get(&to) else { return false };
        let mut frame = frame_of(RESTORE_POINT_TAG, request);
        let is_open = sender.queue(|out| out.append(&mut frame));
        sender.flush();
        is_open
    }

    /// Returns the next answer or failure, or a tick if neither arrives within `wait`.
    pub(crate) fn next_event(&self, wait: Duration) -> TakerEvent {
        self.events.recv_timeout(wait).unwrap_or(TakerEvent::Tick)
    }
}

impl Drop for RestorePointLinks {
    fn drop(&mut self) {
        self.senders.values().for_each(Sender::close);
    }
}

impl net::Session for RestorePointSession {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        for line in input.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end) {
            let is_wanted = if self.is_open {
                let answer = Reply::from_line(line).map(|it| TakerEvent::Answered(self.peer, it));
                answer.is_some_and(|answer| self.events.send(answer).is_ok())
            } else if line == b"+OK" {
                self.is_open = true;
                self.opened.send((self.peer, Some(replies.sender()))).is_ok()
            } else {
                line.starts_with(TUM_GREETING)
            };
            if !is_wanted {
                return Next::Close;
            }
        }
        Next::Continue
    }
}

impl Drop for RestorePointSession {
    fn drop(&mut self) {
        if self.is_open {
            self.events.send(TakerEvent::Failed(self.peer)).unwrap_or_default();
        } else {
            self.opened.send((self.peer, None)).unwrap_or_default();
        }
    }
}
