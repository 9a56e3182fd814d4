//! The thread `settings`, which delivers the cluster's settings to this server.
//!
//! The thread reads the settings at least twice a second, and immediately when another server wakes
//! it. It applies them to the applications, and ends the connections that they revoke (R117). The
//! thread `evict` gets the settings from this thread, so slow eviction rounds never delay the
//! closing of an application.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use applications::{LEASE, Settings};
use cluster::Time;
use cluster::fence::SettingsRead;
use crossbeam_channel::{Sender, bounded};
use node::{Node, wall_clock};
use record_names::SYSTEM_DATABASE;
use redis::{EVICTION_KEY, OwnChannels};

use super::application_events::ApplicationEvents;
use super::{completion, questions};
use crate::context::server_context::ServerContext;
use crate::context::shared_delivery::AppliedSettings;
use crate::request::level::can_serve_by;
use crate::request::reads::peek;

/// The usual pause between two reads. A server notices a missed change within this time.
const USUAL_PAUSE: Duration = Duration::from_millis(500);

/// The pause after a failed read, and while eviction rounds run. Each read renews their lease.
const SHORT_PAUSE: Duration = Duration::from_millis(100);

/// The pause while revoked connections are being closed. An application's clients may be waiting
/// for that.
const ENDING_PAUSE: Duration = Duration::from_millis(10);

/// Evictions stop this long before their lease expires, to allow for clock drift.
const LEASE_MARGIN: Duration = Duration::from_millis(100);

/// A handle to the thread that delivers the settings.
#[derive(Debug)]
pub struct SettingsDelivery {
    context: Arc<ServerContext>,
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl SettingsDelivery {
    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system cannot create the thread.
    pub fn start(context: &Arc<ServerContext>, node: &Arc<Node>) -> io::Result<Self> {
        if context.site.is_closed() {
            node.assume_closed_site();
        }
        let (stop, stopped) = bounded(0);
        let mut reader = SettingsReader {
            context: Arc::clone(context),
            node: Arc::clone(node),
            application_events: ApplicationEvents::default(),
        };
        // Wake the thread at each change of placement, so that a backup right after the change
        // includes it.
        let weak = Arc::downgrade(context);
        node.on_placement_change(move || weak.upgrade().iter().for_each(|it| it.delivery.wake()));
        let thread = thread::Builder::new().name("settings".into()).spawn(move || {
            while stopped.try_recv().is_err_and(|error| error.is_empty()) {
                let mut pause = reader.step();
                if reader.context.redis.end_connections(Instant::now()) {
                    pause = pause.min(ENDING_PAUSE);
                }
                reader.context.delivery.sleep(pause);
            }
        })?;
        Ok(Self { context: Arc::clone(context), stop, thread })
    }

    /// Stops the thread, and waits for it to exit.
    pub fn stop(self) {
        drop(self.stop);
        self.context.delivery.wake();
        if self.thread.join().is_err() {
            log::error!("the thread that reads the settings panicked");
        }
    }
}

/// The state of the thread.
struct SettingsReader {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    application_events: ApplicationEvents,
}

impl SettingsReader {
    /// Reads and applies the settings, and returns the pause before the next read.
    fn step(&mut self) -> Duration {
        if self.node.is_ending() {
            return USUAL_PAUSE;
        }
        if !can_serve_by(&self.node.map()) {
            return SHORT_PAUSE;
        }

        // Count the lease, during which keys may be evicted under these settings, from before the
        // read (R93).
        let lease_ms = u64::try_from(LEASE.saturating_sub(LEASE_MARGIN).as_millis()).unwrap_or(0);
        let lease_end_ms = wall_clock::now_ms() + lease_ms;
        let begun_at = self.node.now();
        let Some((settings, stored)) = self.read() else {
            self.pass_to_eviction(None);
            return SHORT_PAUSE;
        };

        self.apply_applications(&settings, begun_at);
        if self.node.is_behind_fence() {
            // Skip the remaining steps: other servers refuse this server's requests until the
            // revoked connections are closed (R177).
            return ENDING_PAUSE;
        }
        let has_limit = settings.pools().iter().any(|pool| pool.rule.len_max > 0);
        self.node.note_limit_of_data(has_limit);
        completion::complete(&self.context, &self.node, &settings, stored.as_deref());
        let pause = if settings.is_active() { SHORT_PAUSE } else { USUAL_PAUSE };
        self.pass_to_eviction(Some(AppliedSettings { settings, lease_end_ms }));
        pause
    }

    /// Returns the settings and their stored bytes; `None` if they cannot be read now.
    fn read(&self) -> Option<(Settings, Option<Vec<u8>>)> {
        let stored = peek(&self.context, &self.node, SYSTEM_DATABASE, EVICTION_KEY).ok()?;
        Some((Settings::from_stored(stored.as_deref()).ok()?, stored))
    }

    /// Applies the settings to the applications, the channels and the durability of writes.
    fn apply_applications(&mut self, settings: &Settings, begun_at: Time) {
        // Apply the closed state of the site, the events and the durability first, because the
        // server then confirms the settings.
        self.context.site.follow(settings.site, wall_clock::now_ms());
        self.application_events.follow(settings, &self.node);
        self.node.set_relaxed_databases(settings.relaxed_databases());
        self.node.set_disposable_databases(settings.disposable_databases());
        // Update the stamp, which tells other servers how current this server's settings are. Do
        // that before admitting logins, so that all their requests carry it (R177).
        self.node.note_settings_read(SettingsRead {
            begun_at,
            revision: settings.revision,
            fence: settings.fence,
            has_applications: !settings.applications.is_empty(),
            is_site_closed: !settings.site.is_open(),
        });
        self.context.redis.apply_settings(settings, OwnChannels::of(settings));
        questions::confirm(&self.context, &self.node);
    }

    /// Gives the thread `evict` the result of a read, and wakes it if the settings have changed.
    fn pass_to_eviction(&self, applied: Option<AppliedSettings>) {
        if self.context.delivery.set_applied(applied) {
            self.context.rounds.wakeup.wake();
        }
    }
}
