//! Collects the keyspace events of a request's commands.
//!
//! The overlay, which buffers a request's writes, records which keys a command changes. When the
//! command ends, its row in the command table names the events for each changed key. So a command
//! that changes nothing has no events.

use super::KeyEvent;
use super::letters::{self, GENERIC, HASH, NEW};
use crate::call::Call;
use crate::command::Run;
use crate::run_state::run_records::RunRecords;

/// If a request's events take more memory than this, they are dropped and reported as lost (a
/// *gap*). No subscriber could accept that many.
const LEN_MAX: usize = 64 << 20;

/// The events of a run so far.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    events: Vec<Logged>,
    len: usize,
    /// The keys that the running command has changed.
    changed: Vec<ChangedKey>,
}

#[derive(Debug)]
struct Logged {
    class: u8,
    what: &'static str,
    name: Vec<u8>,
}

/// A key that a command has changed.
#[derive(Debug)]
pub(crate) struct ChangedKey {
    pub(crate) name: Vec<u8>,
    /// Whether the key had no value before. This is looked up only while `new` events are enabled.
    pub(crate) is_new: bool,
    pub(crate) is_gone: bool,
    pub(crate) has_expiry: bool,
    /// The event for a side effect of the command.
    pub(crate) side_event: Option<&'static str>,
    /// Whether the key is a hash from which the command has also removed expired fields.
    pub(crate) has_expired_fields: bool,
}

/// The builder through which a command's row emits the events of a changed key.
pub(crate) struct KeyEvents<'e> {
    pub(crate) call: &'e Call<'e>,
    pub(crate) key: &'e ChangedKey,
    log: &'e mut EventLog,
}

impl EventLog {
    pub(crate) fn note_change(&mut self, key: ChangedKey) {
        self.changed.push(key);
    }

    /// Returns the key that the running command has changed last.
    pub(crate) fn last_change(&mut self) -> Option<&mut ChangedKey> {
        self.changed.last_mut()
    }

    /// Adds the events of a command that has ended.
    pub(crate) fn end_command(&mut self, call: &Call<'_>) {
        for key in std::mem::take(&mut self.changed) {
            let mut events = KeyEvents { call, key: &key, log: self };
            if key.is_new {
                events.add(NEW, "new");
            }
            if key.has_expired_fields {
                events.add(HASH, "hexpired");
            }
            (call.command.events)(&mut events);
            if let Some(what) = key.side_event {
                events.own(what);
            }
        }
    }

    pub(crate) fn push(&mut self, class: u8, what: &'static str, name: &[u8]) {
        self.len += size_of::<Logged>() + name.len();
        if self.len <= LEN_MAX {
            self.events.push(Logged { class, what, name: name.to_vec() });
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.events.len()
    }

    /// Keeps only the first `count` events, because the later changes are undone.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.events.truncate(count);
    }

    /// Hands the events to `records`, which holds all of the request's changes.
    pub(crate) fn finish(self, records: &mut RunRecords<'_>) {
        if self.len > LEN_MAX {
            return records.lose_events();
        }
        for Logged { class, what, name } in &self.events {
            records.announce(KeyEvent { class: *class, what: what.as_bytes(), name });
        }
    }
}

impl KeyEvents<'_> {
    /// Adds an event.
    pub(crate) fn add(&mut self, class: u8, what: &'static str) {
        self.log.push(class, what, &self.key.name);
    }

    /// Adds an event in the class of the command's group.
    pub(crate) fn own(&mut self, what: &'static str) {
        self.add(letters::class_of(self.call.command.origin.group), what);
    }

    /// Adds the event for a change to some elements, followed by `del` if no element is left.
    pub(crate) fn edited(&mut self, what: &'static str) {
        self.own(what);
        if self.key.is_gone {
            self.add(GENERIC, "del");
        }
    }

    /// Adds the event for a whole new value, or `del` if the key is gone.
    pub(crate) fn replaced(&mut self, what: &'static str) {
        if self.key.is_gone { self.add(GENERIC, "del") } else { self.own(what) }
    }

    /// Adds the events for a value that comes from elsewhere. Redis reports it as new even if it
    /// replaces another value.
    pub(crate) fn arrived(&mut self, what: &'static str) {
        if !self.key.is_new && !self.key.is_gone {
            self.add(NEW, "new");
        }
        self.replaced(what);
    }

    /// Returns whether the changed key is the key in argument `index`.
    pub(crate) fn is_arg(&self, index: usize) -> bool {
        *self.call.cx.name(self.call.arg(index)) == *self.key.name
    }
}

/// Emits the default event, which has the name of the command.
pub(crate) fn by_name(events: &mut KeyEvents<'_>) {
    let command = events.call.command;
    match command.run {
        Run::Collections(_) => events.edited(command.name),
        _ => events.replaced(command.name),
    }
}
