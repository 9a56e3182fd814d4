//! The interface between the request path and its server. [`Node`] implements it in production. The
//! simulator implements it with a model, and so runs the same path.

use std::sync::Arc;
use std::time::Duration;

use cluster::feed::Classes;
use cluster::txn::{Answer, CopyCheck, KEY_COUNT_MAX, Read, Settlement};
use cluster::{Map, Permits, ServerId, SlotId, Time};
use eviction::Databases;
use hashring::Token;

use crate::clock;
pub use crate::host::BorrowedMap;
use crate::node::Node;
pub use crate::request::RequestState;
use crate::request::front_end::{AnyPath, Tries};
use crate::request::optimistic_reads::{answer_by_permit, answer_unchecked};
pub use crate::request::outcomes::ReplyTo;
use crate::request::outcomes::park;

pub use crate::request::steps::{Delivery, Steps};

/// The rules for the writes that arrive at a server now.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteRules {
    /// The classes of events that writes must announce.
    pub event_classes: Classes,
    /// The databases that refuse writes which add data (R93).
    pub refused: Databases,
    /// The databases whose new pages are marked as cache data (R131).
    pub disposable: Databases,
    /// Whether this server is full, or one that shares slots with it (R65).
    pub has_full_disk: bool,
}

/// What a request must know to choose its execution path. No method takes the state machine's lock.
pub trait ServerView {
    /// Returns the state that the requests of all connections share.
    fn requests(&self) -> &RequestState;

    /// Returns the map that is in force.
    fn borrow_map(&self) -> BorrowedMap;

    /// Returns the slot of a key's token.
    fn slot_of(&self, token: Token) -> SlotId;

    /// Returns the permits, which say what may be read without the lock.
    fn permits(&self) -> &Permits;

    /// Returns the rules for writes.
    fn write_rules(&self) -> WriteRules;

    /// Returns when this server and all its peers last made progress.
    fn well_at(&self) -> Time;
}

/// The operations that a connection's thread asks of its server. No method waits for another
/// server. The defaults are those of a cluster, where no reply is held back for a sync.
pub trait RequestHost: ServerView {
    /// Parks this thread, at most for `limit`. It may wake early.
    fn park(&self, limit: Duration);

    /// Sends tries to a server, which may be this one.
    fn send_tries<R: AnyPath>(self: &Arc<Self>, to: ServerId, map: &Map, tries: Tries<'_, R>);

    /// Sends the steps of a transaction to a server, which may be this one.
    fn send_steps(
        self: &Arc<Self>,
        to: ServerId,
        map: &Map,
        steps: Steps,
        reply_to: ReplyTo,
        delivery: Delivery,
    );

    /// Starts a settlement: the rounds of steps that end an attempt. They run in the background.
    fn settle(self: &Arc<Self>, settlement: Settlement);

    /// Asks the state machine for the permits of these slots.
    fn ask_permits(self: &Arc<Self>, slots: Vec<SlotId>);

    /// Reads this server's own copy of a slot. Returns `None` if the copy fails `check`, or cannot
    /// answer.
    fn read_copy(self: &Arc<Self>, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer>;

    /// Calls `ask`, in which a run waits for the answers of other servers (R88).
    fn ask_servers(&self, ask: &mut dyn FnMut()) {
        ask();
    }

    /// If other servers will refuse all further requests of the connection with this number,
    /// returns how long it may keep retrying to learn the replies to its writes (R177).
    fn search_max_if_shut_out(&self, _connection_number: u64) -> Option<Duration> {
        None
    }

    /// Returns how many more bytes may be written before the disk counts as full.
    fn free_len(&self) -> u64 {
        0
    }

    /// Returns whether a standalone server's writes are synced up to this position, so that the
    /// replies that wait for it may be sent.
    fn is_synced(&self, _position: u64) -> bool {
        true
    }

    /// Calls `then` when the sync of a position has ended.
    fn after_sync(&self, _position: Option<u64>, then: impl FnOnce() + Send + 'static) {
        then();
    }

    /// Waits until the visible writes of a slot are durable, and returns whether they are.
    fn await_slot_sync(&self, _slot: SlotId) -> bool {
        true
    }
}

/// Returns whether no single primary of a cluster can execute a request that names these keys: they
/// lie in several slots, there are too many, or there are none.
pub fn spans_slots<'k>(server: &impl ServerView, keys: impl Iterator<Item = &'k [u8]>) -> bool {
    let mut slots = keys.map(|key| server.slot_of(record_names::token_of(key)));
    let Some(first) = slots.next() else { return true };
    let has_other_slot = slots.by_ref().take(KEY_COUNT_MAX - 1).any(|slot| slot != first);
    // A request with too many keys also runs as a batch, which processes them in pieces.
    has_other_slot || slots.next().is_some()
}

/// Parks this thread until `is_done`, or until the deadline. Returns whether it is done.
pub(super) fn wait_until(
    host: &impl RequestHost,
    deadline: Time,
    is_done: impl Fn() -> bool,
) -> bool {
    while !is_done() {
        let left = deadline.since(clock::now());
        if left.is_zero() {
            return false;
        }
        host.park(left);
    }
    true
}

impl ServerView for Node {
    #[inline]
    fn requests(&self) -> &RequestState {
        &self.requests
    }

    #[inline]
    fn borrow_map(&self) -> BorrowedMap {
        Node::borrow_map(self)
    }

    #[inline]
    fn slot_of(&self, token: Token) -> SlotId {
        self.shape.slot_of(token)
    }

    #[inline]
    fn permits(&self) -> &Permits {
        &self.permits
    }

    #[inline]
    fn write_rules(&self) -> WriteRules {
        WriteRules {
            event_classes: self.classes_to_announce(),
            refused: self.refused_databases(),
            disposable: self.disposable_databases(),
            has_full_disk: self.knows_of_full_disk(),
        }
    }

    #[inline]
    fn well_at(&self) -> Time {
        Node::well_at(self)
    }
}

impl RequestHost for Node {
    fn park(&self, limit: Duration) {
        park(limit);
    }

    fn send_tries<R: AnyPath>(self: &Arc<Self>, to: ServerId, map: &Map, tries: Tries<'_, R>) {
        if to == self.id {
            let mut is_halted = false;
            self.try_here(tries.iter(), tries.outcomes, &mut is_halted);
        } else {
            self.forward_tries(to, map, &tries);
        }
    }

    fn send_steps(
        self: &Arc<Self>,
        to: ServerId,
        map: &Map,
        steps: Steps,
        reply_to: ReplyTo,
        delivery: Delivery,
    ) {
        if delivery == Delivery::Background && self.is_ending() {
            reply_to.refuse();
        } else if to == self.id {
            self.execute_steps(&steps, &reply_to, delivery);
        } else {
            self.forward_steps(to, map, steps, reply_to);
        }
    }

    fn settle(self: &Arc<Self>, settlement: Settlement) {
        Node::settle(self, settlement);
    }

    fn ask_permits(self: &Arc<Self>, slots: Vec<SlotId>) {
        self.run(|core| core.step_all(slots.into_iter().map(cluster::Event::PermitWanted)));
    }

    fn read_copy(self: &Arc<Self>, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer> {
        match check {
            CopyCheck::None => answer_unchecked(&self.store, slot, read),
            CopyCheck::Permit => {
                answer_by_permit(&self.store, &self.permits, slot, read, clock::now)
            }
            CopyCheck::Busy(head) => self.read_stored(|server, storage| {
                server.read_busy_copy(clock::now(), slot, read, head, storage)
            }),
        }
    }

    fn search_max_if_shut_out(&self, connection_number: u64) -> Option<Duration> {
        self.search_max_behind_fence(connection_number)
    }

    fn free_len(&self) -> u64 {
        self.store.room().unwrap_or(0)
    }

    #[inline]
    fn is_synced(&self, position: u64) -> bool {
        Node::is_synced(self, position)
    }

    fn after_sync(&self, position: Option<u64>, then: impl FnOnce() + Send + 'static) {
        self.when_synced(position, move |_| then());
    }

    fn await_slot_sync(&self, slot: SlotId) -> bool {
        Node::await_slot_sync(self, slot)
    }
}
