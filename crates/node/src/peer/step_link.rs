//! The link on which a server sends the steps of transactions to another.
//!
//! ```text
//! opened by the sender:  `steps 1 <me> <peer> [<secret>]`, and the reply `+OK`
//! request:               a bulk string of Redis's protocol: a number, and steps with their slots
//! reply:                 the same with that number, and the steps' replies
//! stamp:                 the same with a reserved number, and the sender's stamp (R177)
//! ```
//!
//! Replies come in any order, because a request for locks may wait for a step that was sent after
//! it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use cluster::fence::Stamp;
use cluster::txn::Wire;
use cluster::{Map, Reply, ServerId};
use net::{Next, Replies, Sender};
use resp::{Protocol, Writer, read_reply};

use crate::node::Node;
use crate::peer::forwarding::{Lane, Matching, Route};
use crate::request::outcomes::{OperationOutcome, Outcomes, ReplyTo};
use crate::request::steps::Steps;

/// The longest request: far more than the changes and keys of a transaction.
const REQUEST_LEN_MAX: usize = 256 << 20;

/// The overhead of a bulk string: `$`, its length, and two line ends.
const FRAMING_LEN_MAX: usize = 16;

/// The number of a request, which its reply repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StepTag(u64);

/// The tag of the requests that take a restore point (`restore_point_links.rs`). The counter of
/// ordinary tags never reaches this value.
pub(super) const RESTORE_POINT_TAG: StepTag = StepTag(u64::MAX);

/// The tag of a [stamp](super::fence).
const STAMP_TAG: StepTag = StepTag(u64::MAX - 1);

/// Returns the frame that carries a stamp.
pub(super) fn stamp_frame(stamp: Stamp) -> Vec<u8> {
    frame_of(STAMP_TAG, stamp)
}

pub(super) fn frame_of(tag: StepTag, message: impl Wire) -> Vec<u8> {
    let bytes = (tag.0, message).to_bytes();
    let mut frame = Vec::with_capacity(bytes.len() + FRAMING_LEN_MAX);
    Writer::new(&mut frame, Protocol::Resp2).bulk(bytes);
    frame
}

/// Returns the tag and the message of a complete frame; `None` if the frame is invalid.
pub(super) fn read_frame<T: Wire>(frame: &[u8]) -> Option<(StepTag, T)> {
    let Ok(Some((resp::Reply::Bulk(bytes), _))) = read_reply(frame) else { return None };
    let (tag, message) = Wire::from_bytes(bytes)?;
    Some((StepTag(tag), message))
}

impl Node {
    /// Sends steps to another server. Does not wait for the replies.
    pub(crate) fn forward_steps(
        self: &Arc<Self>,
        to: ServerId,
        map: &Map,
        steps: Steps,
        reply_to: ReplyTo,
    ) {
        let tag = StepTag(self.peers.last_tag.fetch_add(1, Ordering::Relaxed));
        let route = Route::single(to, map, Lane::Steps);
        self.send_on_link(route, &frame_of(tag, steps), reply_to, Matching::ByTag(tag));
    }
}

/// A link on which another server's steps arrive.
#[derive(Debug)]
pub(crate) struct StepSession {
    node: Arc<Node>,
    sender: Sender,
    /// The server that sends the steps. `stamp` is the last stamp that it has sent.
    from: ServerId,
    stamp: Stamp,
}

impl StepSession {
    pub(crate) fn accepted(node: &Arc<Node>, from: ServerId, replies: &mut Replies) -> Self {
        replies.frame_by_session();
        replies.limit_idle(None);
        replies.limit_lines(REQUEST_LEN_MAX);
        // Exempt this link from the clients' input budget: transactions hold their locks until
        // these steps arrive, so clients must not delay them.
        replies.exempt_input();
        let sender = replies.sender();
        sender.queue(|out| out.extend_from_slice(b"+OK\r\n"));
        Self { node: Arc::clone(node), sender, from, stamp: Stamp::UNSTATED }
    }

    /// Executes `frame` and returns `true` if it is a request that belongs to taking a restore
    /// point.
    fn answer_restore_point(&self, frame: &[u8]) -> bool {
        let Some(mut bytes) = frame.splitn(2, |byte| *byte == b'\n').nth(1) else { return false };
        if u64::take(&mut bytes) != Some(RESTORE_POINT_TAG.0) {
            return false;
        }
        let Some(request) = Wire::take(&mut bytes) else { return false };
        let line = self.node.answer_taker(request).to_line() + "\n";
        self.sender.queue(|out| out.extend_from_slice(line.as_bytes()));
        self.sender.flush();
        true
    }

    /// Queues a request's steps in the state machine's inbox. The thread that finishes the last of
    /// them sends the reply.
    fn begin(&self, tag: StepTag, steps: Steps) {
        let batch = Outcomes::unordered(steps.len());
        let sender = self.sender.clone();
        batch.then(Box::new(move |outcomes, _| {
            let replies: Vec<Reply> =
                outcomes.into_iter().map(OperationOutcome::into_reply).collect();
            let mut frame = frame_of(tag, replies);
            sender.queue(|out| out.append(&mut frame));
            sender.flush();
        }));
        if let Some(pass) = self.node.admit_stamp(self.from, self.stamp) {
            batch.keep_pass(pass);
            self.node.fetch_for(&steps);
            return self.node.queue_steps(&steps, &batch, 0);
        }

        // The sender is behind the fence, so it may only end its transactions (R177).
        for (index, (slot, step)) in steps.into_iter().enumerate() {
            match step.behind_fence() {
                Some(step) => self.node.queue_steps(&[(slot, step)], &batch, index),
                None => ReplyTo::new(&batch, index..index + 1).refuse(),
            }
        }
    }
}

impl net::Session for StepSession {
    fn handle(&mut self, mut input: &[u8], replies: &mut Replies) -> Next {
        let next = loop {
            let request = match read_reply(input) {
                Ok(None) => break Next::Continue,
                Ok(Some((_, len))) => input.split_off(..len),
                Err(_) => None,
            };
            if request.is_some_and(|frame| self.answer_restore_point(frame)) {
                continue;
            }
            if let Some((STAMP_TAG, stamp)) = request.and_then(read_frame::<Stamp>) {
                self.stamp = stamp;
                continue;
            }
            let Some((tag, steps)) = request.and_then(read_frame::<Steps>) else {
                log::warn!(
                    "closed a connection on which a server sent invalid steps of transactions"
                );
                break Next::Close;
            };
            self.begin(tag, steps);
        };
        replies.keep_rest(input.len());
        // This thread must not sync the disk, because later requests for locks on this link would
        // wait behind the sync.
        self.node.serve_inbox_without_sync();
        next
    }
}
