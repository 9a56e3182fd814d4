//! Turns events into messages, and tells which subscriptions get them.
//!
//! | channel | message |
//! |---|---|
//! | `__keyspace@<database>__:<key>` | the event |
//! | `__keyevent@<database>__:<event>` | the key |
//!
//! A subscriber hears of the keys that its user may read, whatever the channel is called.

use access::{Login, Need};
use eviction::Databases;

use super::KeyEvent;
use super::letters::{KEYEVENT, KEYSPACE};
use crate::glob;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::{Admission, Kind, Message, Subscribers, queue};
use crate::shared::Shared;

const KEYSPACE_PREFIX: &[u8] = b"__keyspace@";
const KEYEVENT_PREFIX: &[u8] = b"__keyevent@";

/// What both prefixes begin with.
const COMMON_PREFIX: &[u8] = b"__key";

/// So many events are queued under one hold of the registry's lock, and then sent.
const BATCH_COUNT: usize = 1024;

/// Returns whether a subscription can get events.
fn hears_events(kind: Kind, name: &[u8]) -> bool {
    let literal = kind.literal_part(name);
    let is_open = literal.len() < name.len();
    let fits =
        |prefix: &[u8]| literal.starts_with(prefix) || is_open && prefix.starts_with(literal);
    kind != Kind::Shard && (fits(KEYSPACE_PREFIX) || fits(KEYEVENT_PREFIX))
}

/// Returns whether a subscription is meant for events, such as `__key*__:*`.
pub(crate) fn is_for_events(kind: Kind, name: &[u8]) -> bool {
    name.starts_with(COMMON_PREFIX) && hears_events(kind, name)
}

impl Shared {
    /// Sends events to their subscribers. `has_letter` tells the setting's kinds of channels.
    #[doc(hidden)]
    pub fn notify(
        &self,
        events: &mut dyn Iterator<Item = KeyEvent<'_>>,
        has_letter: &dyn Fn(u8) -> bool,
    ) {
        let mut events = events.peekable();
        let mut channel = Vec::new();
        while events.peek().is_some() {
            let names = self.subscriptions.read();
            let all_patterns = names.get(Kind::Pattern).iter();
            let patterns: Vec<_> =
                all_patterns.filter(|(pattern, _)| hears_events(Kind::Pattern, pattern)).collect();
            let channels = names.get(Kind::Channel);
            let first = channels.range(COMMON_PREFIX.to_vec()..).next();
            if patterns.is_empty() && first.is_none_or(|(it, _)| !it.starts_with(COMMON_PREFIX)) {
                return;
            }
            let mut reached = Subscribers::new();
            for event in events.by_ref().take(BATCH_COUNT) {
                let Some((database, key)) = names::users_key_in(event.name) else { continue };
                let admit = |login: &Login| admit(login, database, key);
                for letter in [KEYSPACE, KEYEVENT].into_iter().filter(|it| has_letter(*it)) {
                    let Message { channel, payload, .. } =
                        message_of(letter, database, key, event.what, &mut channel);
                    if let Some(all) = channels.get(channel) {
                        let all = all.within(Databases::ALL);
                        queue(all, &[b"message", channel, payload], &admit, &mut reached);
                    }
                    for (pattern, all) in patterns.iter().filter(|it| glob::matches(it.0, channel))
                    {
                        let all = all.within(Databases::ALL);
                        queue(all, &[b"pmessage", pattern, channel, payload], &admit, &mut reached);
                    }
                }
            }
            drop(names);
            for subscriber in reached.values() {
                subscriber.outlet.flush();
            }
        }
    }

    /// Disconnects the subscribers that can get events, because some may be lost. Others stay.
    #[doc(hidden)]
    pub fn disconnect_event_subscribers(&self) {
        let count = self.subscriptions.disconnect(hears_events);
        if count > 0 {
            log::warn!("disconnected {count} subscribers, because keyspace events may be lost");
        }
    }
}

fn admit(login: &Login, database: u8, key: &[u8]) -> Admission {
    if login.may_read(key) && login.check(Need::Database(database)).is_ok() {
        Admission::Hears
    } else if login.check(Need::ReadSome).is_ok() {
        Admission::Skips
    } else {
        Admission::Goes
    }
}

/// Returns an event's message on one kind of channel, whose name it writes into `buffer`.
fn message_of<'m>(
    letter: u8,
    database: u8,
    key: &'m [u8],
    what: &'m [u8],
    buffer: &'m mut Vec<u8>,
) -> Message<'m> {
    let [prefix, suffix, payload] = if letter == KEYSPACE {
        [KEYSPACE_PREFIX, key, what]
    } else {
        [KEYEVENT_PREFIX, what, key]
    };
    buffer.clear();
    buffer.extend_from_slice(prefix);
    resp::push_decimal(buffer, database.into());
    buffer.extend_from_slice(b"__:");
    buffer.extend_from_slice(suffix);
    Message { space: ChannelSpace::everywhere(Kind::Channel), channel: buffer, payload }
}
