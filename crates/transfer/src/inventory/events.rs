//! The setting `notify-keyspace-events`, on which programs depend that wait for expired keys.
//!
//! An application gets the source's letters besides its own. The plain clients share their setting,
//! so the user changes that. A move by events needs all classes at its source, which then says
//! nothing of what programs need: such a move copies no letters.

use std::collections::BTreeSet;
use std::io;

use terminal::exit_status::complain;

use super::Inventory;
use super::gaps::{Gap, Kind};
use super::present::Present;
use crate::connections::redis_connection::RedisConnection;

/// The name of the setting.
pub(crate) const SETTING: &str = "notify-keyspace-events";

/// The note for a source that hides it.
pub(super) const UNREAD: &str = "the source does not tell its notify-keyspace-events. If programs depend on keyspace events, switch them on in Ringcask";

/// The classes of events for writes to the types of Redis itself.
const CLASSES: &str = "g$lshzxet";

/// Returns whether a setting has the events of all writes, as a move by events needs.
pub(crate) fn has_all_classes(letters: &str) -> bool {
    letters.contains('A') || CLASSES.chars().all(|class| letters.contains(class))
}

/// Returns a setting, or nothing if it names no channel or no class, and so has no effect.
pub(super) fn effective(letters: String) -> String {
    let is_channel = |letter| matches!(letter, 'E' | 'K');
    let has_effect = letters.contains(is_channel) && !letters.chars().all(is_channel);
    if has_effect { letters } else { String::new() }
}

/// Returns the letters of a setting, without the abbreviation `A`.
fn expand(letters: &str) -> BTreeSet<char> {
    letters.replace('A', &format!("{CLASSES}d")).chars().collect()
}

impl Inventory {
    /// Returns the letters of all servers.
    pub(super) fn event_letters(&self) -> String {
        let all = self.servers.iter().flat_map(|server| server.event_letters.chars());
        all.collect::<BTreeSet<char>>().into_iter().collect()
    }

    /// Returns the setting that the target needs, unless it has all of the source's letters.
    fn needed_letters(&self, present: &Present) -> Option<String> {
        let letters = self.event_letters();
        let own = present.event_letters.as_deref().unwrap_or_default();
        if expand(&letters).is_subset(&expand(own)) {
            return None;
        }
        let added = letters.chars().filter(|letter| !own.contains(*letter));
        Some(own.chars().chain(added).collect())
    }

    /// Returns the gap of a target that lacks some of the source's letters. A target that hides its
    /// setting gets a note.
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

    /// Returns the gap that [`copy_events`](Self::copy_events) leaves.
    pub fn event_gap(&self, present: &Present) -> Option<Gap> {
        if self.redis.scope().application().is_some() {
            return None;
        }
        self.missing_events(present)
    }

    /// Returns the gap that `compare` reports. A source with all classes may have them only for a
    /// move by events, so it gets a note.
    pub fn event_difference(&self, present: &Present) -> Option<Gap> {
        if has_all_classes(&self.event_letters()) {
            self.note_uncopied_events(present);
            return None;
        }
        self.missing_events(present)
    }

    /// Says that the target lacks letters which the source may have only for a move by events.
    pub(crate) fn note_uncopied_events(&self, present: &Present) {
        if self.needed_letters(present).is_some() {
            complain(&format!(
                "note: the source has {SETTING} {}, as a move by events needs. Set the letters that your programs need in Ringcask",
                self.event_letters()
            ));
        }
    }

    /// Returns whether [`copy_events`](Self::copy_events) has anything to do.
    pub fn has_events_to_copy(&self, present: &Present) -> bool {
        self.redis.scope().application().is_some() && self.needed_letters(present).is_some()
    }

    /// Adds the source's letters to those of the target, if that is an application.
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
