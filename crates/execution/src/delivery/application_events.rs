//! Makes the servers announce the classes of keyspace events that any application wants (R122).
//!
//! Each application's entry holds its own `notify-keyspace-events` letters, but primaries obey one
//! cluster-wide setting (R70). So every server adds the missing classes to that setting before it
//! confirms the entries that it has read. A class that no application wants any longer is removed
//! after a long delay.

use std::sync::Arc;
use std::time::{Duration, Instant};

use applications::Settings;
use cluster::feed::{Classes, Setting};
use node::Node;

/// How long an unwanted class stays enabled. Another server may have added the class for an entry
/// that this server has not read yet.
const UNWANTED_MAX: Duration = Duration::from_secs(30);

/// The state that a server keeps between two reads of the settings.
#[derive(Debug, Default)]
pub(super) struct ApplicationEvents {
    /// The enabled classes that no application wants, and when that set last changed.
    unwanted: Option<(Classes, Instant)>,
    /// Whether the last change of the setting failed. Only the first of a series of failures is
    /// logged.
    has_failed: bool,
}

/// Returns the event classes of the applications that enable a kind of channel (`K` or `E`).
fn wanted_classes(settings: &Settings) -> Classes {
    let letters = settings.applications.values().map(|entry| entry.event_letters.as_str());
    let heard = letters.filter(|letters| letters.contains(['K', 'E']));
    Classes::of(heard.flat_map(str::bytes).filter(|letter| !b"KE".contains(letter)))
}

impl ApplicationEvents {
    /// Updates the cluster's event setting, if the newly read `settings` require that.
    pub(super) fn follow(&mut self, settings: &Settings, node: &Arc<Node>) {
        let wanted = wanted_classes(settings);
        let announced = Setting::application_classes(node.notification_setting().letters);
        let unwanted = Classes(announced.0 & !wanted.0);
        if self.unwanted.is_none_or(|(earlier, _)| earlier != unwanted) {
            self.unwanted = Some((unwanted, Instant::now()));
        }
        let is_over = self.unwanted.is_some_and(|(_, since)| since.elapsed() >= UNWANTED_MAX);
        let due = if is_over { wanted } else { Classes(wanted.0 | announced.0) };
        if due == announced {
            return;
        }
        let changed = node.announce_for_applications(due);
        if let (Err(why), false) = (&changed, self.has_failed) {
            log::warn!("cannot announce the keyspace events of applications: {why}");
        }
        self.has_failed = changed.is_err();
    }
}
