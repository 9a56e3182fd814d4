//! One connection's side of tracking: its options, and the keys that it reads.

use std::sync::Arc;

use eviction::Databases;

use super::options::{Mode, Options};
use super::registry::Registry;
use super::tracker::{Client, Tracker};
use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::base::memory_limits::Claim;
use crate::command::Command;
use crate::connection::session::{Context, Session};
use crate::host::Connection;
use crate::pubsub::subscriptions::subscription_len;
use crate::run_state::request::Request;

/// The tracking state of one connection. Dropping it ends the tracking.
#[derive(Debug)]
pub(crate) struct Tracking {
    registry: Arc<Registry>,
    id: i64,
    pub(crate) tracker: Arc<Tracker>,
    pub(crate) options: Options,
    /// Whether `CLIENT CACHING` applies to the next command, or to the open transaction.
    pub(crate) is_caching_given: bool,
    /// Whether invalidations are held back until the replies to reads have been sent.
    is_holding: bool,
    /// The memory of the prefixes.
    claim: Claim,
}

impl Drop for Tracking {
    fn drop(&mut self) {
        self.registry.remove(self.id, &self.options.prefixes);
    }
}

impl Session {
    fn tracked_client(&self, options: &Options) -> Client {
        let Options { is_noloop, redirect, .. } = *options;
        Client { protocol: self.cx.protocol, login: self.login.clone(), is_noloop, redirect }
    }

    /// Tracks keys with these options from now on.
    pub(crate) fn track_with(
        &mut self,
        options: Options,
        connection: &mut dyn Connection,
    ) -> Outcome<()> {
        let client = self.tracked_client(&options);
        let id = self.registration.info.id;
        let budget = self.client_budget();
        let tracking = self.tracking.get_or_insert_with(|| {
            Box::new(Tracking {
                registry: Arc::clone(&self.shared.tracking),
                id,
                tracker: Arc::new(Tracker::new(connection.outlet(), client.clone())),
                options: Options::default(),
                is_caching_given: false,
                is_holding: false,
                claim: Claim::default(),
            })
        });
        let len = options.prefixes.iter().map(|prefix| subscription_len(prefix)).sum();
        tracking.claim.replace(tracking.claim.len(), len, &budget)?;
        tracking.tracker.set_client(client);
        // Register the client before the feed of changes is enabled, so that the client is
        // disconnected if another server ends the feed now.
        tracking.registry.add(id, &tracking.tracker, &options.prefixes);
        self.cx.is_noloop = options.is_noloop;
        tracking.options = options;
        self.registration.change(|info| info.is_tracking = true);
        connection.servers().caches().begin_tracking()
    }

    pub(crate) fn end_tracking(&mut self) {
        self.tracking = None;
        self.cx.is_noloop = false;
        self.registration.change(|info| info.is_tracking = false);
    }

    /// Updates the tracker with the connection's new protocol or user.
    pub(crate) fn follow_tracking(&self) {
        if let Some(tracking) = &self.tracking {
            tracking.tracker.set_client(self.tracked_client(&tracking.options));
        }
    }

    /// Tracks the keys that a request is about to read. For a script these are the declared keys.
    pub(crate) fn track_reads(&mut self, request: &Request<'_>, connection: &dyn Connection) {
        let Some(tracking) = &mut self.tracking else { return };
        let is_tracked = match tracking.options.mode {
            Mode::AllReads => true,
            Mode::OptIn => tracking.is_caching_given,
            Mode::OptOut => !tracking.is_caching_given,
            Mode::Broadcast => false,
        };
        if !is_tracked {
            return;
        }
        for call in request.calls().filter(|it| it.command.is_any(&[Flag::ReadOnly, Flag::Script]))
        {
            if !std::mem::replace(&mut tracking.is_holding, true) {
                tracking.tracker.hold();
            }
            for name in call.named_keys().map(|key| call.cx.name(key)) {
                let version_of = |name: &[u8]| connection.servers().caches().known_version(name);
                tracking.registry.track(tracking.id, &name, &version_of, &self.shared);
            }
        }
    }

    /// Ends the effect of `CLIENT CACHING` after the next command, unless a transaction is open.
    pub(crate) fn note_tracked_command(&mut self, command: Option<&Command>) {
        let is_caching = command.is_some_and(|command| command.name == "client|caching");
        if let Some(tracking) = &mut self.tracking
            && !is_caching
            && self.queue.count().is_none()
        {
            tracking.is_caching_given = false;
        }
    }

    /// Returns whether invalidations are being held back, so that
    /// [`release_invalidations`](Self::release_invalidations) must be called.
    #[must_use]
    #[inline]
    pub fn holds_invalidations(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.is_holding)
    }

    /// Sends the invalidations that were held back for replies. All replies so far must already be
    /// queued ahead of the outlet's messages.
    pub fn release_invalidations(&mut self) {
        if let Some(tracking) = &mut self.tracking {
            tracking.is_holding = false;
            tracking.tracker.release(&self.shared);
        }
    }

    /// Answers the requests so far, and sends their invalidations. A command calls this before it
    /// blocks.
    pub(crate) fn settle_invalidations(&mut self, connection: &mut dyn Connection) {
        if self.holds_invalidations() {
            connection.settle();
            drop(connection.outlet());
            self.release_invalidations();
        }
    }
}

impl Context<'_> {
    /// Tells this server's clients of `databases` to empty their caches, because a flush begins.
    /// The feed invalidates the keys that they read meanwhile, and notifies the clients of other
    /// servers.
    pub(crate) fn invalidate_all(&self, databases: Databases) {
        let shared = &self.session.shared;
        shared.tracking.invalidate_all(databases, shared);
    }
}
