//! Has the servers announce the classes of events that any application wants (R122).
//!
//! Each application's letters are in its entry, but primaries go by the cluster's one setting (R70).
//! So every server adds to that setting what it lacks, before it confirms the entries that it has
//! read. A class that nobody wants any longer is taken out much later.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::feed::{Classes, Setting};
use node::Node;
use settings::Settings;

/// How long a class stays without an application that wants it. Other servers may have added it for
/// entries that this one has not read yet.
const UNWANTED_MAX: Duration = Duration::from_secs(30);

/// What a server remembers between two reads of the settings.
#[derive(Debug, Default)]
pub(super) struct ApplicationEvents {
    /// Since when the same unwanted classes are announced.
    unwanted: Option<(Classes, Instant)>,
    /// Whether the last change of the setting has failed, which is logged once.
    has_failed: bool,
}

/// Returns the classes of the applications that have a kind of channel.
fn wanted_classes(settings: &Settings) -> Classes {
    let letters = settings.applications.values().map(|entry| entry.event_letters.as_str());
    let heard = letters.filter(|letters| letters.contains(['K', 'E']));
    Classes::of(heard.flat_map(str::bytes).filter(|letter| !b"KE".contains(letter)))
}

impl ApplicationEvents {
    /// Changes the cluster's setting if the settings that the server has just read need another.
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
