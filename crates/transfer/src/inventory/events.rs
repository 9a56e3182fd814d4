//! Compares and copies the setting `notify-keyspace-events`. Programs that wait for keys to expire
//! depend on it. The setting's value is a string of letters, which select channels and classes of
//! events.
//!
//! If the target is an application, the source's letters are added to the application's own. The
//! shared databases have one setting for all their clients, so the user must change that one. A
//! migration by events needs all classes enabled at its source. The source's setting then says
//! nothing about what programs need, so such a migration copies no letters.

use std::collections::BTreeSet;
use std::io;

use terminal::exit_status::complain;

use super::Inventory;
use super::gaps::{Gap, Kind};
use super::present::Present;
use crate::connections::redis_connection::RedisConnection;

/// The name of the setting.
pub(crate) const SETTING: &str = "notify-keyspace-events";

/// The note to print if the source hides the setting.
pub(super) const UNREAD: &str = "the source does not tell its notify-keyspace-events. If programs depend on keyspace events, switch them on in Ringcask";

/// The event classes for writes to Redis's built-in types.
const CLASSES: &str = "g$lshzxet";

/// Returns whether a setting enables events for all writes, as a migration by events requires.
pub(crate) fn has_all_classes(letters: &str) -> bool {
    letters.contains('A') || CLASSES.chars().all(|class| letters.contains(class))
}

/// Returns `letters`, or an empty string if they have no effect because they name no channel or no
/// class.
pub(super) fn effective(letters: String) -> String {
    let is_channel = |letter| matches!(letter, 'E' | 'K');
    let has_effect = letters.contains(is_channel) && !letters.chars().all(is_channel);
    if has_effect { letters } else { String::new() }
}

/// Returns the letters of a setting, with the abbreviation `A` expanded.
fn expand(letters: &str) -> BTreeSet<char> {
    letters.replace('A', &format!("{CLASSES}d")).chars().collect()
}

impl Inventory {
    /// Returns the union of all source servers' letters.
    pub(super) fn event_letters(&self) -> String {
        let all = self.servers.iter().flat_map(|server| server.event_letters.chars());
        all.collect::<BTreeSet<char>>().into_iter().collect()
    }

    /// Returns the setting that the target needs, or `None` if it already has all of the source's
    /// letters.
    fn needed_letters(&self, present: &Present) -> Option<String> {
        let letters = self.event_letters();
        let own = present.event_letters.as_deref().unwrap_or_default();
        if expand(&letters).is_subset(&expand(own)) {
            return None;
        }
        let added = letters.chars().filter(|letter| !own.contains(*letter));
        Some(own.chars().chain(added).collect())
    }

    /// Returns a gap if the target lacks some of the source's letters. If the target hides its
    /// setting, prints a note instead.
    pub(crate) fn missing_events(&self, present: &Present) -> Option<Gap> {
        let needed = self.needed_letters(present)?;
        let letters = self.event_letters();
        if present.event_letters.is_none() {
            complain(&format!(
                "note: the source has {SETTING} {letters}, and Ringcask does not tell whether it has that too"
            ));
            return None;
        }
        let what = format!("{SETTING} {letters}: send CONFIG SET {SETTING} {needed} to Ringcask");
        Some(Gap { kind: Kind::Events, what })
    }

    /// Returns the gap that would remain after [`copy_events`](Self::copy_events).
    pub fn event_gap(&self, present: &Present) -> Option<Gap> {
        if self.redis.scope().application().is_some() {
            return None;
        }
        self.missing_events(present)
    }

    /// Returns the gap that `compare` reports. A source with all classes may have enabled them only
    /// for a migration by events, so in that case this prints a note instead.
    pub fn event_difference(&self, present: &Present) -> Option<Gap> {
        if has_all_classes(&self.event_letters()) {
            self.note_uncopied_events(present);
            return None;
        }
        self.missing_events(present)
    }

    /// Prints a note if the target lacks letters that the source may have enabled only for a
    /// migration by events.
    pub(crate) fn note_uncopied_events(&self, present: &Present) {
        if self.needed_letters(present).is_some() {
            complain(&format!(
                "note: the source has {SETTING} {}, as a migration by events needs. Set the letters that your programs need in Ringcask",
                self.event_letters()
            ));
        }
    }

    /// Returns whether [`copy_events`](Self::copy_events) has anything to do.
    pub fn has_events_to_copy(&self, present: &Present) -> bool {
        self.redis.scope().application().is_some() && self.needed_letters(present).is_some()
    }

    /// Adds the source's letters to the target's setting, if the target is an application.
    pub fn copy_events(&self, present: &Present, target: &mut RedisConnection) -> io::Result<()> {
        let Some(name) = self.redis.scope().name() else { return Ok(()) };
        let Some(needed) = self.needed_letters(present) else { return Ok(()) };
        let words = ["CONFIG", "SET", SETTING, &needed];
        target.call(&words.map(str::as_bytes), |_| Some(())).map_err(|error| {
            let advice = "set the letters that programs need, and add --without events";
            io::Error::new(error.kind(), format!("{error}; {advice}"))
        })?;
        complain(&format!("note: the application {name} has {SETTING} {needed} now"));
        Ok(())
    }
}
