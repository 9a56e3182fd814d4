//! Detects whether a primary that hides its event setting emits events for its writes (R111). This
//! file does no I/O.
//!
//! Each class of events is enabled separately. So one event proves nothing about other commands:
//! with the setting `Egx`, a source announces `DEL`, but not `SET`. The *ledger* therefore compares
//! the primary's own change counter with the maximum number of changes that the received events can
//! explain.
//!
//! A disabled class of events may still go unnoticed. Only the finishing step copies those changes.

use std::collections::BTreeSet;

use super::subscription::{Channel, Event};
use crate::connections::redis_info::Info;

/// The evidence that a primary takes writes without emitting events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Silence {
    /// Nothing suggests such writes.
    #[default]
    Harmless,
    /// The primary has sent no event for a write of a value, but may have accepted such writes.
    Unexplained,
    /// The primary has counted more changes than its events explain.
    Lossy,
}

/// A class of events that belongs to one value type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Stream,
}

/// Returns an event's class, if the event belongs to a value type, and the maximum number of
/// changes that Redis counts for the event. The maximum is `None` if Redis counts one change per
/// element.
fn classify(name: &[u8]) -> (Option<Class>, Option<u64>) {
    match name {
        b"expired" | b"evicted" | b"new" | b"rename_from" | b"move_from" => (None, Some(0)),
        b"overwritten" | b"type_changed" => (None, Some(0)),
        b"del" | b"expire" | b"persist" | b"restore" | b"rename_to" | b"move_to" | b"copy_to" => {
            (None, Some(1))
        }
        b"set" | b"setrange" | b"append" | b"incrby" | b"incrbyfloat" => {
            (Some(Class::String), Some(1))
        }
        b"setbit" | b"pfadd" => (Some(Class::String), None),
        b"hexpired" => (None, None),
        b"sortstore" | [b'l' | b'r', ..] => (Some(Class::List), None),
        [b's', ..] => (Some(Class::Set), None),
        [b'h', ..] => (Some(Class::Hash), None),
        [b'z' | b'g', ..] => (Some(Class::SortedSet), None),
        [b'x', ..] => (Some(Class::Stream), None),
        _ => (None, None),
    }
}

/// Returns whether the server may count the `EXEC` around a write as a change too, as Redis did
/// before version 7.
fn may_count_exec(info: &Info) -> bool {
    let major = info.field("redis_version").and_then(|version| version.split('.').next());
    major.and_then(|major| major.parse::<u32>().ok()).is_none_or(|major| major < 7)
}

/// The totals of one primary's events since the subscription began.
#[derive(Clone, Debug, Default)]
pub(super) struct ReceivedEvents {
    /// The kind of channel whose events are counted. The other kind, if enabled too, repeats each
    /// event.
    channel: Option<Channel>,
    classes: BTreeSet<Class>,
    /// The maximum number of changes that the events with a known maximum can explain.
    /// `unbounded_count` counts the other events.
    change_count_max: u64,
    unbounded_count: u64,
    /// The number of events that report writes of strings.
    string_count: u64,
}

impl ReceivedEvents {
    pub(super) fn add(&mut self, event: &Event) {
        let (class, change_count_max) = classify(&event.name);
        self.classes.extend(class);
        if *self.channel.get_or_insert(event.channel) != event.channel {
            return;
        }
        self.string_count += u64::from(class == Some(Class::String));
        match change_count_max {
            Some(count) => self.change_count_max += count,
            None => self.unbounded_count += 1,
        }
    }
}

/// A primary's state at one inspection.
#[derive(Debug)]
pub(super) struct Sighting {
    /// The event totals from just before `info` was requested.
    pub(super) heard: ReceivedEvents,
    pub(super) info: Info,
    /// Whether the change counter includes databases that are not followed.
    pub(super) has_other_databases: bool,
}

/// Reconciles one primary's change counter with its events, for one subscription.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The baseline from which changes and events are compared.
    base: Option<Sighting>,
    /// The number of changes between the baseline and the last sighting. Their events have had time
    /// to arrive.
    change_count: u64,
    silence: Silence,
    /// Whether no event for a write of a value has arrived, and the last changes are still
    /// unexplained.
    is_waiting: bool,
    /// The number of event classes received by the last sighting.
    class_count: usize,
}

impl Ledger {
    pub(super) fn silence(&self) -> Silence {
        if self.is_waiting { self.silence.max(Silence::Unexplained) } else { self.silence }
    }

    /// Records the next sighting. Returns `true` if events were enabled after writes without
    /// events, in which case a scan must find those writes.
    pub(super) fn add(&mut self, sighting: Sighting) -> bool {
        let heard = &sighting.heard;
        let has_new_class = heard.classes.len() > self.class_count;
        self.class_count = heard.classes.len();
        if has_new_class && self.silence != Silence::Harmless {
            let was_lossy = std::mem::take(&mut self.silence) == Silence::Lossy;
            self.begin_at(sighting);
            return was_lossy;
        }
        let base = self.base.as_ref();
        let Some(base) = base.filter(|it| it.heard.unbounded_count == heard.unbounded_count) else {
            self.begin_at(sighting);
            return false;
        };

        // Missing events prove nothing if there are stream consumers or clients of other databases,
        // whose changes are counted but emit no event here.
        let may_lack_events = heard.classes.contains(&Class::Stream)
            || sighting.has_other_databases && !heard.classes.is_empty();
        let mut explained_count = heard.change_count_max - base.heard.change_count_max;
        if may_count_exec(&sighting.info) {
            explained_count += heard.string_count - base.heard.string_count;
        }
        if self.change_count > explained_count && !may_lack_events {
            self.silence = Silence::Lossy;
        }
        match sighting.info.change_count_since(&base.info) {
            Some(count) => {
                self.change_count = count;
                self.is_waiting = heard.classes.is_empty() && count > explained_count;
            }
            None => {
                // A save has reset the counter, or the primary reports none.
                if heard.classes.is_empty() {
                    self.silence = self.silence.max(Silence::Unexplained);
                }
                self.begin_at(sighting);
            }
        }
        false
    }

    fn begin_at(&mut self, sighting: Sighting) {
        self.is_waiting = sighting.heard.classes.is_empty();
        self.base = Some(sighting);
        self.change_count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::follow::events::backlog::SourceKey;

    /// Returns the silence after `inspections`, each a change count and the events since the
    /// previous one.
    fn silence_after(inspections: &[(Option<u64>, &str)], channels: &[Channel]) -> Silence {
        let mut ledger = Ledger::default();
        let mut heard = ReceivedEvents::default();
        for (change_count, names) in inspections {
            for name in names.split_whitespace() {
                for &channel in channels {
                    let key = SourceKey { database: 0, name: b"k".to_vec() };
                    heard.add(&Event { key, name: name.into(), channel });
                }
            }
            let field = change_count.map(|count| format!("rdb_changes_since_last_save:{count}"));
            let info = Info(field.unwrap_or_default());
            ledger.add(Sighting { heard: heard.clone(), info, has_other_databases: false });
        }
        ledger.silence()
    }

    #[test]
    fn changes_that_no_event_explains_make_the_lag_unknown_r111() {
        for (change_count, events, late_events, expected) in [
            (0, "", "", Silence::Harmless),
            (1, "", "", Silence::Lossy),
            (1, "del", "", Silence::Harmless),
            (1, "", "del", Silence::Harmless),
            (2, "del", "", Silence::Lossy),
            (2, "rename_from rename_to expired", "", Silence::Lossy),
            (2, "set", "", Silence::Harmless),
            (3, "set", "", Silence::Lossy),
            (900, "sadd", "", Silence::Harmless),
        ] {
            let count = Some(7 + change_count);
            let inspections = [(Some(7), ""), (count, events), (count, late_events)];
            for channels in [&[Channel::ByEvent][..], &[Channel::ByKey, Channel::ByEvent]] {
                assert_eq!(silence_after(&inspections, channels), expected, "{inspections:?}");
            }
        }
    }

    #[test]
    fn without_a_change_counter_only_a_write_event_proves_that_events_are_on_r111() {
        for (events, expected) in [("del expire", Silence::Unexplained), ("set", Silence::Harmless)]
        {
            assert_eq!(silence_after(&[(None, ""), (None, events)], &[Channel::ByKey]), expected);
        }
    }
}
