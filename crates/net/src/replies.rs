//! Collects the replies of a connection's thread and sends them in one write.

use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use crate::config::Config;
use crate::ending::Ending;
use crate::input::START_LEN;
use crate::input_budget::InputClaim;
use crate::outbox::{Outbox, Pusher, Ticket};
use crate::peer_ends::PeerEndWatch;
use crate::read_ahead::ReadAhead;
use crate::refusal::Refusal;
use crate::reply_budget::ReplyClaim;
use crate::reply_quota::{ReplyQuota, SMALL_REPLY_LEN};
use crate::sender::Sender;
use crate::tenant_quotas::Tenant;

/// Collected replies are sent before the batch ends once they reach this many bytes. This limits
/// the memory of a batch.
const SPILL_LEN: usize = 64 * 1024;

/// Values of this length and more are sent without a copy. Below it, copying is cheaper than a system call.
const LARGE_LEN: usize = 16 * 1024;

/// The reply buffer capacity that an idle connection keeps.
const BUFFER_LEN_KEPT: usize = 16 * 1024;

/// How long a peer that has yet to log in may be idle: enough for a person to type a password.
const UNAUTHENTICATED_IDLE: Duration = Duration::from_secs(60);

/// Collects the replies of one connection, in the order of its requests.
#[derive(Debug)]
pub struct Replies {
    outbox: Arc<Outbox>,
    sender: Sender,
    /// Requests that arrived while replies waited.
    pub(crate) ahead: ReadAhead,
    /// The claim for the memory of the connection's input buffer beyond its initial size.
    pub(crate) input_claim: InputClaim,
    ending: Arc<Ending>,
    /// Whether [`mark_client`](Self::mark_client) was called.
    is_client: bool,
    /// Whether [`sender`](Self::sender) was called, so that only the sender writes to the socket.
    is_sent_to: bool,
    /// Whether [`pusher`](Self::pusher) was called, so that other threads write to the socket too.
    has_pusher: bool,
    /// Whether the connection's input is exempt from the shared limit.
    pub(crate) is_exempt: bool,
    /// Memory claimed for a large reply that is not queued yet.
    room: Option<ReplyClaim>,
    quota: ReplyQuota,
    tenant: Option<Tenant>,
    buffered: Vec<u8>,
    len_max: usize,
    awaited_max: usize,
    line_len_max: usize,
    /// How many bytes the unfinished request may have beyond `line_len_max`.
    extra_len: usize,
    /// The memory that parsing the unfinished request will need; see [`Self::claim_for_parsing`].
    pub(crate) parsed_len: usize,
    idle_timeout: Option<Duration>,
    /// Whether the peer has yet to log in.
    is_stranger: bool,
    /// Whether the session does its own framing, so that it gets all bytes and not only complete
    /// lines.
    pub(crate) is_unframed: bool,
    /// The bytes at the end of the last input that begin an incomplete request.
    pub(crate) rest_len: usize,
    /// The number of bytes that the session wants from the next read.
    pub(crate) wanted_read_len: usize,
    peer_end_watch: Option<PeerEndWatch>,
}

impl Replies {
    pub(crate) fn new(
        outbox: Arc<Outbox>,
        sender: Sender,
        ahead: ReadAhead,
        input_claim: InputClaim,
        ending: Arc<Ending>,
        config: &Config,
    ) -> Self {
        Self {
            quota: ReplyQuota::new(outbox.counters(), config.reply_budget_len),
            outbox,
            sender,
            ahead,
            input_claim,
            ending,
            is_client: false,
            is_sent_to: false,
            has_pusher: false,
            is_exempt: false,
            room: None,
            tenant: None,
            buffered: Vec::new(),
            len_max: config.outbox_len_max,
            awaited_max: config.ticket_count_max,
            line_len_max: config.line_len_max,
            extra_len: 0,
            parsed_len: 0,
            idle_timeout: config.idle_timeout,
            is_stranger: false,
            is_unframed: false,
            rest_len: 0,
            wanted_read_len: 0,
            peer_end_watch: None,
        }
    }

    /// Lets the session do its own framing, for requests that do not end with a line. From the next
    /// read on, the session gets all bytes that have arrived, and calls
    /// [`keep_rest`](Self::keep_rest) for those that begin an incomplete request.
    pub fn frame_by_session(&mut self) {
        self.is_unframed = true;
    }

    /// Keeps the last `len` bytes of the input. The session gets them again, followed by new bytes.
    /// Call this while handling input.
    pub fn keep_rest(&mut self, len: usize) {
        self.rest_len = len;
    }

    /// Lets the next reads take up to `len` bytes, if input memory is plentiful.
    pub fn widen_reads(&mut self, len: usize) {
        self.wanted_read_len = len;
    }

    /// Returns a sender with which any thread can write lines to this connection. From now on only lines are sent, no
    /// replies.
    ///
    /// Lines that the session queues while it opens or handles lines are sent when that call returns. If the session
    /// or the listener closes the connection, queued lines are sent first.
    pub fn sender(&mut self) -> Sender {
        self.is_sent_to = true;
        self.sender.clone()
    }

    /// Returns a pusher for this connection. Its messages follow all replies so far.
    pub fn pusher(&mut self) -> Pusher {
        self.has_pusher = true;
        self.queue();
        Pusher(Arc::clone(&self.outbox))
    }

    /// Sets whether a reply is being appended in parts. No push is inserted between the parts.
    pub fn set_in_parts(&mut self, is_in_parts: bool) {
        if self.has_pusher {
            self.queue();
            self.outbox.defer_pushes(is_in_parts);
        }
    }

    /// Returns whether no other thread can write to the socket now.
    fn may_send_direct(&self) -> bool {
        !self.has_pusher && self.outbox.is_idle()
    }

    /// Sets this connection's maximum line length from the next read on. Call this once the
    /// connection's kind is known.
    pub fn limit_lines(&mut self, line_len_max: usize) {
        self.line_len_max = line_len_max;
    }

    /// Lets lines exceed the maximum length by `extra_len`, from the next read on.
    pub fn extend_lines(&mut self, extra_len: usize) {
        self.extra_len = extra_len;
    }

    /// Declares that parsing the unfinished request will need `len` more bytes. For a long request
    /// they count as input memory, and reading continues once they are available.
    pub fn claim_for_parsing(&mut self, len: usize) {
        self.parsed_len = len;
    }

    /// Gives up this connection's turn for input memory, so that another connection's large request
    /// can be read. Call this before waiting, possibly forever.
    pub fn end_input_turn(&mut self) {
        self.input_claim.end_turn();
    }

    /// Marks the peer as a client, not a server. A client's requests are read ahead while its
    /// replies wait, and it may pause as [`Config::keeps_paused_clients`] allows.
    pub fn mark_client(&mut self) {
        self.is_client = true;
        self.limit_stranger(self.is_stranger);
    }

    /// Marks the peer as another server. Its connection stays open while clients are
    /// [drained](crate::Server::begin_drain), because their requests need it.
    pub fn mark_privileged(&mut self) {
        self.ending.set_privileged();
    }

    /// Sets whether the peer is unauthenticated. Until it logs in, it gets no memory for large
    /// requests or long pipelines, and cannot stay idle or pause for long.
    pub fn limit_stranger(&mut self, is_stranger: bool) {
        self.is_stranger = is_stranger;
        self.outbox.set_client(self.is_client && !is_stranger);
    }

    /// Returns whether the peer has closed the connection, or at least its sending side. Costs a
    /// system call.
    #[must_use]
    pub fn has_peer_ended(&self) -> bool {
        self.outbox.has_peer_ended()
    }

    /// Arranges for another thread to call `callback` as soon as the peer [has
    /// ended](Self::has_peer_ended), on systems that can detect that. Only a connection's first
    /// callback is registered.
    pub fn on_peer_end(&mut self, callback: Box<dyn FnOnce() + Send>) {
        self.peer_end_watch.get_or_insert_with(|| self.outbox.watch_peer_end(callback));
    }

    /// Adds `len` to the listener's count of bytes received from clients.
    pub fn count_received(&self, len: usize) {
        self.outbox.count_received(len);
    }

    /// Returns whether the peer has sent more than the session has been given. It costs a system call.
    #[must_use]
    pub fn has_more_input(&self) -> bool {
        !self.ahead.is_empty() || self.outbox.has_input()
    }

    /// Returns a function with which any thread can check [`has_peer_ended`](Self::has_peer_ended).
    pub fn end_watch(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let outbox = Arc::downgrade(&self.outbox);
        move || outbox.upgrade().is_none_or(|outbox| outbox.has_peer_ended())
    }

    /// Returns a function that does what [`wait_completed`](Self::wait_completed) does.
    pub fn completion_waiter(&self) -> impl Fn() + Send + Sync + use<> {
        let outbox = Arc::downgrade(&self.outbox);
        move || outbox.upgrade().into_iter().for_each(|outbox| outbox.wait_completed())
    }

    /// Returns a function with which any thread can close the connection.
    pub fn closer(&self) -> impl Fn() + Send + Sync + use<> {
        let outbox = Arc::downgrade(&self.outbox);
        move || outbox.upgrade().into_iter().for_each(|outbox| outbox.kill())
    }

    /// Returns a function with which any thread can tell the connection to answer what has arrived
    /// and close, as when the server stops. A connection that is waiting for its peer ends only at
    /// the function's second call.
    pub fn ender(&self) -> impl Fn() + Send + Sync + use<> {
        let outbox = Arc::downgrade(&self.outbox);
        let ending = Arc::clone(&self.ending);
        move || {
            if ending.must_be_woken() {
                outbox.upgrade().into_iter().for_each(|outbox| outbox.shut_input());
            }
            ending.set_due();
        }
    }

    pub(crate) fn line_len_max(&self) -> usize {
        if self.is_stranger {
            self.line_len_max.min(START_LEN - 1)
        } else {
            self.line_len_max.saturating_add(self.extra_len)
        }
    }

    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        self.idle_timeout.into_iter().chain(self.is_stranger.then_some(UNAUTHENTICATED_IDLE)).min()
    }

    /// Returns the refusal for a line that exceeds the limit.
    pub(crate) fn line_too_long(&self) -> Refusal {
        match self.is_stranger {
            true => Refusal::NeedsLogin,
            false => Refusal::LineTooLong { limit: self.line_len_max },
        }
    }

    /// Exempts this connection from the shared limit for large lines. This is for the few peers on
    /// which other connections depend.
    pub fn exempt_input(&mut self) {
        self.is_exempt = true;
    }

    /// Sets the tenant whose quota of the reply memory this connection uses from now on.
    #[inline]
    pub fn set_tenant(&mut self, tenant: Option<Tenant>) {
        if tenant != self.tenant {
            self.tenant = tenant;
            self.quota.set_backlog(self.outbox.set_tenant(tenant));
        }
    }

    /// Returns this connection's quota: how many bytes the replies to its next requests may have
    /// without a claim. The quota lasts until the replies so far are sent, or the connection waits
    /// for a claim.
    #[inline]
    pub fn quota_len(&mut self) -> usize {
        self.quota.take()
    }

    /// Releases a claim that no reply has used.
    #[inline]
    pub fn end_claim(&mut self) {
        self.room = None;
    }

    /// Claims memory for a reply of `len` bytes, if that is possible without waiting. If this
    /// returns `false`, free any large buffer and call [`claim`](Self::claim), which waits.
    ///
    /// A claim is for one reply: the next large one that is pushed or reserved. Collected replies are sent first.
    #[must_use]
    pub fn try_claim(&mut self, len: usize) -> bool {
        self.flush();
        self.room = None;
        self.room = self.outbox.try_claim(len);
        self.room.is_some()
    }

    /// Claims memory like [`try_claim`](Self::try_claim), but waits until all earlier replies are
    /// sent and the memory is available. Returns `false` if the connection has ended.
    ///
    /// The caller must not hold anything that is needed to complete its own tickets.
    pub fn claim(&mut self, len: usize) -> bool {
        let has_room = self.try_claim(len);
        if !has_room {
            self.quota.give_back();
            self.rest();
            self.room = self.outbox.claim(len, &mut self.ahead);
        }
        self.room.is_some()
    }

    /// Raises the claim for the next reply to `len` bytes, if that needs no waiting.
    #[must_use]
    pub fn raise_claim(&mut self, len: usize) -> bool {
        match &self.room {
            Some(claim) => claim.try_raise(len),
            None => self.try_claim(len),
        }
    }

    /// Sets how long this connection may be idle, once its kind is known. `None` means no limit.
    pub fn limit_idle(&mut self, idle_timeout: Option<Duration>) {
        self.idle_timeout = idle_timeout;
    }

    /// Returns the buffer to which complete replies are appended.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffered
    }

    /// Appends `value` and `end`. A large value is sent at once with all collected replies, without a copy.
    pub fn push_value(&mut self, value: &[u8], end: &[u8]) {
        if value.len() < LARGE_LEN || !self.may_send_direct() {
            self.buffered.extend_from_slice(value);
            self.buffered.extend_from_slice(end);
            return;
        }
        let mut pieces = [&self.buffered, value, end].map(IoSlice::new);
        self.outbox.send_direct(&mut pieces, &mut self.ahead);
        self.buffered.clear();
        self.room = None;
    }

    /// Ends a reply. Sends the collected replies if they are large, and waits if the peer is far behind.
    ///
    /// The caller must not hold anything that is needed to complete its own tickets.
    pub fn end_reply(&mut self) {
        if self.buffered.len() >= SPILL_LEN {
            self.flush();
            self.wait_for_room();
        }
    }

    /// Reserves the next place in the order of replies, for a reply that any thread can complete
    /// later.
    ///
    /// Waits first if the connection exceeds its limits. So every earlier ticket must have been
    /// handed to another thread, which can complete it without this thread.
    pub fn reserve(&mut self) -> Ticket {
        self.queue();
        self.wait_for_room();
        self.outbox.reserve(self.room.take())
    }

    /// Arranges for `call` to run when all replies so far are complete, before they are sent. It
    /// does not run if the connection ends first. It runs on the thread that completes the last
    /// reply, and must not block that thread. Use [`is_idle`](Self::is_idle) to check whether the
    /// replies are already complete.
    pub fn call_when_complete(&mut self, call: Box<dyn FnOnce() + Send>) {
        self.queue();
        self.outbox.call_when_complete(call);
    }

    /// Waits until every reserved reply is completed.
    pub fn wait_completed(&self) {
        self.outbox.wait_completed();
    }

    /// Returns whether the connection has ended, because the peer is gone or did not read. The rest
    /// of a batch then need not be answered.
    #[must_use]
    pub fn is_dead(&self) -> bool {
        self.outbox.is_dead()
    }

    /// Returns whether every reply was completed and sent.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.buffered.is_empty() && self.is_idle()
    }

    /// Returns whether all replies except the collected ones were completed and sent.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.outbox.is_idle()
    }

    /// Returns whether the buffer holds more memory than an idle connection may keep.
    pub(crate) fn is_large(&self) -> bool {
        self.buffered.capacity() > BUFFER_LEN_KEPT
    }

    /// Sends the collected replies and the sender's queued lines, and releases the quota and any
    /// unused claim.
    pub fn flush_all(&mut self) {
        self.flush();
        self.room = None;
        self.quota.give_back();
        let capacity = self.buffered.capacity();
        if capacity > SMALL_REPLY_LEN && capacity > self.quota.kept_len_max() {
            self.rest();
        }
        if self.is_sent_to {
            self.sender.flush();
        }
    }

    /// Appends the connection's last line after all others, through the sender if there is one.
    pub fn push_last(&mut self, line: &[u8]) {
        if self.is_sent_to {
            self.sender.queue(|buffer| buffer.extend_from_slice(line));
        } else {
            self.outbox.wait_completed();
            self.buffered.extend_from_slice(line);
        }
    }

    /// Sends everything outstanding and waits for that. Nothing can be sent afterwards.
    pub(crate) fn finish(&mut self) {
        self.flush();
        self.wait_idle();
        self.sender.finish();
    }

    /// Discards the sender's queued lines, because the peer no longer reads.
    pub(crate) fn end_sender(&self) {
        if self.is_sent_to {
            self.sender.close();
        }
    }

    /// Sends the collected replies, or queues them behind outstanding ones.
    pub(crate) fn flush(&mut self) {
        if self.may_send_direct() {
            if !self.buffered.is_empty() {
                self.outbox.send_direct(&mut [IoSlice::new(&self.buffered)], &mut self.ahead);
                self.buffered.clear();
                self.room = None;
            }
            return;
        }
        self.queue();
        self.outbox.write();
    }

    /// Waits until few enough replies are unsent or outstanding that more requests may be read.
    pub fn wait_for_room(&mut self) {
        if !self.outbox.is_idle() {
            self.outbox.write();
            self.outbox.wait_for_room(self.len_max, self.awaited_max, &mut self.ahead);
        }
    }

    /// Waits until everything was sent.
    pub(crate) fn wait_idle(&mut self) {
        self.outbox.wait_idle(&mut self.ahead);
    }

    /// Frees memory that only large replies need.
    pub(crate) fn rest(&mut self) {
        self.buffered.shrink_to(BUFFER_LEN_KEPT);
    }

    /// Moves the collected replies into the outbox.
    fn queue(&mut self) {
        if self.buffered.is_empty() {
            return;
        }
        let reply = if self.buffered.len() >= LARGE_LEN {
            std::mem::take(&mut self.buffered)
        } else {
            self.buffered.as_slice().to_vec()
        };
        self.buffered.clear();
        self.outbox.push(reply, self.room.take());
    }
}

impl Drop for Replies {
    /// Closes the sender, even after a panic, so that other threads learn that the connection has
    /// ended.
    fn drop(&mut self) {
        self.end_sender();
    }
}
