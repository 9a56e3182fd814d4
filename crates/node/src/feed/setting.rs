//! Keeps the [`Setting`] of keyspace notifications the same on all servers. Any server may change
//! the setting, and then waits until all primaries have adopted it. The setting's *letters* say
//! which classes of events are sent, and on which kinds of channels.
//!
//! The file `notifications` in the data folder has one checksummed line: `RCNOTE1`, the setting's
//! time, its map's version, and the bits of its letters. Without the file notifications are off.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::Version;
use cluster::feed::{Classes, Feed, Setting};
use cluster::router::Router;
use cluster::txn::Wire as _;
use records::questions::NodeQuestion;

use crate::metrics::sync_times::timed;
use crate::node::Node;
use crate::storage::metadata::{MetadataError, with_freed_space};
use crate::{clock, wall_clock};

const FILE_NAME: &str = "notifications";
const FORMAT: &str = "RCNOTE1";

/// The pause before the servers are asked again to confirm a setting.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Why a change of the setting is not acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// The setting could not be stored, and nothing has changed.
    #[error("the setting was not changed: {0}")]
    NotStored(#[from] MetadataError),
    /// Some servers have adopted the setting. The others adopt it when they can be reached.
    #[error("not all servers have confirmed the setting, and it may still take effect")]
    NotConfirmed,
}

/// Returns the setting in a data folder.
pub(crate) fn load(dir: &Path) -> Result<Setting, MetadataError> {
    let path = dir.join(FILE_NAME);
    if !path.exists() {
        return Ok(Setting::default());
    }
    let found = journal::read_snapshot(&path)?.first().and_then(|line| parse(line));
    found.ok_or_else(|| MetadataError::Damaged {
        path,
        line: 1,
        what: format!("it is no {FORMAT}"),
    })
}

fn parse(line: &str) -> Option<Setting> {
    let mut words = line.strip_prefix(FORMAT)?.strip_prefix(' ')?.split(' ');
    let mut number = || words.next()?.parse().ok();
    Some(Setting {
        made_at_ms: number()?,
        map_version: Version(number()?),
        letters: Classes(number()?),
    })
}

impl Node {
    /// Returns the newest setting that this server knows.
    pub fn notification_setting(&self) -> Setting {
        self.notifications.feed().setting()
    }

    /// Changes the cluster's notification letters for subscribers, and waits until all primaries
    /// have adopted them.
    ///
    /// # Errors
    /// [`SettingError`].
    pub fn change_notifications(self: &Arc<Self>, letters: Classes) -> Result<(), SettingError> {
        self.change_setting(|old| {
            Setting::with_application_classes(letters, Setting::application_classes(old))
                .with(Classes::CHANGED, old.has(Classes::CHANGED))
        })
    }

    /// Sets the classes of events that applications get, and waits until all primaries apply them.
    ///
    /// # Errors
    /// [`SettingError`].
    pub fn announce_for_applications(
        self: &Arc<Self>,
        classes: Classes,
    ) -> Result<(), SettingError> {
        // Fetch the newest setting first. This server may have missed a change of the other
        // letters, which must be preserved.
        self.broadcast_feed(NodeQuestion::Setting, &self.notification_setting().to_bytes());
        self.change_setting(|old| Setting::with_application_classes(old, classes))
    }

    /// Switches the events for all changed keys on or off. These events invalidate clients' caches.
    /// Waits until all primaries have applied the change (R95).
    ///
    /// # Errors
    /// [`SettingError`].
    pub fn switch_tracking(self: &Arc<Self>, is_on: bool) -> Result<(), SettingError> {
        let known = self.notification_setting();
        let is_confirmed = *self.confirmed_setting() == Some(known);
        if is_confirmed && known.letters.has(Classes::CHANGED) == is_on {
            return Ok(());
        }
        // Fetch the newest setting first. This server may have missed a change of the other
        // letters, which must be preserved.
        self.broadcast_feed(NodeQuestion::Setting, &known.to_bytes());
        self.change_setting(|old| old.with(Classes::CHANGED, is_on))
    }

    fn confirmed_setting(&self) -> MutexGuard<'_, Option<Setting>> {
        self.notifications.confirmed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change_setting(
        self: &Arc<Self>,
        change: impl Fn(Classes) -> Classes,
    ) -> Result<(), SettingError> {
        let begun_at = clock::now();
        let mut was_broadcast = false;
        loop {
            // Apply the change to the newest setting that this server knows, and store it.
            let map = self.map();
            let mut feed = self.notifications.feed();
            let letters = change(feed.setting().letters);
            let setting = feed.setting().changed_to(letters, &map, wall_clock::now_ms());
            if setting != feed.setting() {
                match self.store_setting(setting) {
                    Ok(()) => {}
                    // An earlier attempt may already have delivered the change to other servers.
                    Err(error) if was_broadcast => {
                        log::warn!("cannot store the setting of keyspace notifications: {error}");
                        return Err(SettingError::NotConfirmed);
                    }
                    Err(error) => return Err(error.into()),
                }
                self.apply_setting(&mut feed, setting);
            }
            drop(feed);
            // Broadcast the setting. Retry if a primary has not confirmed it, or a newer setting
            // has arrived.
            let answers = self.broadcast_feed(NodeQuestion::Setting, &setting.to_bytes());
            was_broadcast = true;
            let others = answers.iter().filter(|(_, theirs)| *theirs == setting).map(|(id, _)| *id);
            let holders: Vec<_> = others.chain([self.id]).collect();
            if setting == self.notification_setting() && setting.is_in_force(&map, &holders) {
                *self.confirmed_setting() = Some(setting);
                return Ok(());
            }
            if self.has_timed_out(begun_at, Router::RETRY_MAX) {
                return Err(SettingError::NotConfirmed);
            }
            clock::sleep(RETRY_PAUSE);
        }
    }

    /// Adopts and stores another server's setting, if it is newer.
    pub(super) fn adopt_setting(&self, setting: Setting) {
        let mut feed = self.notifications.feed();
        if self.apply_setting(&mut feed, setting)
            && let Err(error) = self.store_setting(setting)
        {
            // A warning is enough: after a restart, this server learns the setting from the other
            // servers again.
            log::warn!("cannot store the setting of keyspace notifications: {error}");
        }
    }

    /// Applies a setting if it is newer than this server's, and returns whether it was.
    fn apply_setting(&self, feed: &mut Feed, setting: Setting) -> bool {
        let was_tracking = feed.setting().letters.has(Classes::CHANGED);
        let is_newer = feed.adopt(setting, self.borrow_map().version());
        if is_newer {
            self.notifications.classes.store(setting.classes().0, Ordering::Release);
            self.with_core(|core| core.set_notifications(setting));
            if was_tracking
                && !setting.letters.has(Classes::CHANGED)
                && let Some(subscribers) = self.notifications.subscribers.get()
            {
                subscribers.end_tracking();
            }
        }
        is_newer
    }

    /// Writes the setting again from memory, in case its file is damaged.
    pub(crate) fn rewrite_setting(&self) -> Result<(), MetadataError> {
        let feed = self.notifications.feed();
        if feed.setting() == Setting::default() {
            Ok(())
        } else {
            self.store_setting(feed.setting())
        }
    }

    fn store_setting(&self, setting: Setting) -> Result<(), MetadataError> {
        let Setting { made_at_ms, map_version, letters } = setting;
        let mut line = Vec::new();
        journal::write_line(
            &mut line,
            &format!("{FORMAT} {made_at_ms} {map_version} {}", letters.0),
        );
        with_freed_space(&self.store, || {
            Ok(journal::replace_file(&self.notifications.dir, FILE_NAME, &line, timed)?)
        })
    }
}
