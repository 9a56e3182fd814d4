//! Sends the invalidations of one client.
//!
//! A key is tracked before it is read, so its invalidation may arrive before the read's reply is
//! sent. The invalidation must follow that reply, or the client would cache the old value forever.
//! So invalidations are *held* while reads are unanswered.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use access::{Login, Need};
use eviction::Databases;
use resp::{Protocol, Writer};

use crate::pubsub::subscriptions::{Kind, Outlet, Subscriber};
use crate::shared::Shared;

/// The channel on which a connection receives redirected invalidations.
pub(crate) const CHANNEL: &[u8] = b"__redis__:invalidate";

/// A client with more held bytes than this is disconnected, like a client with as many unsent
/// bytes.
const HELD_LEN_MAX: usize = 32 << 20;

/// The keys that a client must forget; `None` for all.
pub(super) type Invalidation = Option<Vec<Vec<u8>>>;

/// A client that tracks keys.
#[derive(Debug)]
pub(crate) struct Tracker {
    outlet: Box<dyn Outlet>,
    state: Mutex<State>,
}

/// What a tracker needs to know about its connection.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) protocol: Protocol,
    pub(super) login: Login,
    pub(crate) is_noloop: bool,
    pub(crate) redirect: Option<i64>,
}

#[derive(Debug)]
struct State {
    client: Client,
    /// The held invalidations; `None` while no tracked read is unanswered.
    held: Option<Vec<Invalidation>>,
    held_len: usize,
    is_redirect_broken: bool,
}

fn message(invalidation: &Invalidation, protocol: Protocol) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut out = Writer::new(&mut bytes, protocol);
    if protocol == Protocol::Resp3 {
        out.push(2);
        out.bulk("invalidate");
    } else {
        out.push(3);
        out.bulk("message");
        out.bulk(CHANNEL);
    }
    match invalidation {
        Some(keys) => {
            out.array(keys.len());
            keys.iter().for_each(|key| out.bulk(key));
        }
        None => out.null(),
    }
    bytes
}

impl Tracker {
    pub(super) fn new(outlet: Box<dyn Outlet>, client: Client) -> Self {
        let state = State { client, held: None, held_len: 0, is_redirect_broken: false };
        Self { outlet, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_client(&self, client: Client) {
        let mut state = self.state();
        state.is_redirect_broken &= state.client.redirect == client.redirect;
        state.client = client;
    }

    pub(crate) fn is_noloop(&self) -> bool {
        self.state().client.is_noloop
    }

    pub(crate) fn is_redirect_broken(&self) -> bool {
        self.state().is_redirect_broken
    }

    /// Returns whether the client's user may currently learn of a key. `home` is the stored
    /// database 0 of the application that owns the key's database.
    pub(super) fn may_be_notified_of(&self, database: u8, home: Option<u8>, key: &[u8]) -> bool {
        let login = &mut self.state().client.login;
        login.refresh();
        let may_use_database = match login.numbering().home() {
            Some(own) => home == Some(own),
            None => Databases::PLAIN.has(database) && login.check(Need::Database(database)).is_ok(),
        };
        may_use_database && login.may_read(key)
    }

    /// Returns whether the client can select any of these stored databases.
    pub(super) fn has_any_of(&self, databases: Databases) -> bool {
        self.state().client.login.numbering().mask() & databases.0 != 0
    }

    /// Holds invalidations from now on.
    pub(super) fn hold(&self) {
        self.state().held.get_or_insert_default();
    }

    /// Sends the held invalidations. The replies to all reads must be in the outlet's queue.
    pub(super) fn release(&self, shared: &Shared) {
        let mut state = self.state();
        state.held_len = 0;
        let held = state.held.take().unwrap_or_default();
        for invalidation in &held {
            self.send(invalidation, &mut state, shared);
        }
        drop(state);
        if !held.is_empty() {
            self.flush(shared);
        }
    }

    /// Queues an invalidation, or holds it. [`flush`](Self::flush) must follow.
    pub(crate) fn invalidate(&self, invalidation: Invalidation, shared: &Shared) {
        let mut state = self.state();
        let State { held: Some(held), held_len, .. } = &mut *state else {
            return self.send(&invalidation, &mut state, shared);
        };
        *held_len += invalidation.iter().flatten().map(Vec::len).sum::<usize>();
        held.push(invalidation);
        if *held_len > HELD_LEN_MAX {
            held.clear();
            self.outlet.close();
        }
    }

    /// Like `invalidate`, but on the client's own thread while it writes a reply. Appends the
    /// message to `out`, which follows that reply, unless the message is held, redirected or not in
    /// RESP3.
    pub(super) fn invalidate_behind_reply(
        &self,
        invalidation: Invalidation,
        shared: &Shared,
        out: &mut Vec<u8>,
    ) {
        let state = self.state();
        let Client { protocol, redirect, .. } = state.client;
        if state.held.is_none() && redirect.is_none() && protocol == Protocol::Resp3 {
            return out.extend(message(&invalidation, protocol));
        }
        drop(state);
        self.invalidate(invalidation, shared);
        self.flush(shared);
    }

    fn send(&self, invalidation: &Invalidation, state: &mut State, shared: &Shared) {
        let Client { protocol, redirect, .. } = state.client;
        let Some(target) = redirect else {
            // A RESP2 client gets nothing, because RESP2 has no pushes between replies.
            if protocol == Protocol::Resp3 {
                self.outlet.queue(message(invalidation, protocol).into());
            }
            return;
        };
        if let Some(subscriber) = subscriber_of(target, shared) {
            subscriber.outlet.queue(message(invalidation, subscriber.protocol()).into());
        } else if shared.clients.get(target).is_none() {
            state.is_redirect_broken = true;
            if protocol == Protocol::Resp3 {
                let mut bytes = Vec::new();
                let mut out = Writer::new(&mut bytes, protocol);
                out.push(2);
                out.bulk("tracking-redir-broken");
                out.integer(target);
                self.outlet.queue(bytes.into());
            }
        }
    }

    /// Sends the queued invalidations.
    pub(super) fn flush(&self, shared: &Shared) {
        let redirect = self.state().client.redirect;
        if let Some(subscriber) = redirect.and_then(|target| subscriber_of(target, shared)) {
            subscriber.outlet.flush();
        } else {
            self.outlet.flush();
        }
    }

    /// Disconnects the client, and the connection that it redirects to. The client then empties its
    /// cache.
    pub(super) fn disconnect(&self, shared: &Shared) {
        self.outlet.close();
        let redirect = self.state().client.redirect;
        if let Some(target) = redirect {
            shared.clients.kill(target);
        }
    }
}

/// Returns the connection with this id, if it has subscribed to invalidations.
pub(crate) fn subscriber_of(id: i64, shared: &Shared) -> Option<Arc<Subscriber>> {
    shared.subscriptions.read().get(Kind::Channel).get(CHANNEL)?.get(id).cloned()
}
