//! Turns keyspace events into pub/sub messages, and decides which subscriptions receive them.
//!
//! | channel | message |
//! |---|---|
//! | `__keyspace@<database>__:<key>` | the event |
//! | `__keyevent@<database>__:<event>` | the key |
//!
//! A subscriber receives events only for the keys that its user may read, whatever the channel is
//! called. An application's subscribers receive only the events of its own keys, with its own
//! database numbers and its own `notify-keyspace-events` letters (R122).

use access::{Login, Need};
use eviction::Databases;
use records::Gap;
use smallvec::SmallVec;

use super::KeyEvent;
use super::letters::{self, KEYEVENT, KEYSPACE};
use crate::applications::Known;
use crate::base::glob;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::{Admission, Kind, Message, Subscribers, queue};
use crate::shared::Shared;

const KEYSPACE_PREFIX: &[u8] = b"__keyspace@";
const KEYEVENT_PREFIX: &[u8] = b"__keyevent@";

/// The common start of both prefixes.
const COMMON_PREFIX: &[u8] = b"__key";

/// This many events are queued under one hold of the registry's lock, and then sent.
const BATCH_COUNT: usize = 1024;

/// Returns whether a subscription can match channels that begin with `prefix`.
fn can_match_prefix(kind: Kind, name: &[u8], prefix: &[u8]) -> bool {
    let literal = kind.literal_part(name);
    let is_open = literal.len() < name.len();
    kind != Kind::Shard && (literal.starts_with(prefix) || is_open && prefix.starts_with(literal))
}

/// Returns whether a subscription can receive keyspace events.
fn can_receive_events(kind: Kind, name: &[u8]) -> bool {
    can_match_prefix(kind, name, KEYSPACE_PREFIX) || can_match_prefix(kind, name, KEYEVENT_PREFIX)
}

/// Returns whether a subscription is meant for events, such as `__key*__:*`.
pub(crate) fn is_for_events(kind: Kind, name: &[u8]) -> bool {
    name.starts_with(COMMON_PREFIX) && can_receive_events(kind, name)
}

impl Shared {
    /// Sends events to their subscribers. `has_letter` tells whether a letter is in the
    /// `notify-keyspace-events` setting of the clients without an application.
    pub fn notify(
        &self,
        events: &mut dyn Iterator<Item = KeyEvent<'_>>,
        has_letter: &dyn Fn(u8) -> bool,
    ) {
        let mut events = events.peekable();
        let mut channel = Vec::new();
        let applications = self.applications.known();
        while events.peek().is_some() {
            let names = self.subscriptions.read();
            let all_patterns = names.get(Kind::Pattern).iter();
            let patterns: Vec<_> = all_patterns
                .filter(|(pattern, _)| can_receive_events(Kind::Pattern, pattern))
                .collect();
            let channels = names.get(Kind::Channel);
            let first = channels.range(COMMON_PREFIX.to_vec()..).next();
            if patterns.is_empty() && first.is_none_or(|(it, _)| !it.starts_with(COMMON_PREFIX)) {
                return;
            }
            let mut reached = Subscribers::new();
            for event in events.by_ref().take(BATCH_COUNT) {
                let Some((database, key)) = record_names::users_key_in(event.name) else {
                    continue;
                };
                for (audience, letter) in
                    audiences(&[event.class], database, has_letter, &applications)
                {
                    let admit = |login: &Login| audience.admit(login, database, key);
                    let Message { channel, payload, .. } =
                        message_of(letter, audience.number, key, event.what, &mut channel);
                    if let Some(all) = channels.get(channel) {
                        let all = all.within(audience.databases());
                        queue(all, &[b"message", channel, payload], &admit, &mut reached);
                    }
                    for (pattern, all) in &patterns {
                        let mut all = all.within(audience.databases()).peekable();
                        if all.peek().is_some() && glob::matches(pattern, channel) {
                            queue(
                                all,
                                &[b"pmessage", pattern, channel, payload],
                                &admit,
                                &mut reached,
                            );
                        }
                    }
                }
            }
            drop(names);
            for subscriber in reached.values() {
                subscriber.outlet.flush();
            }
        }
    }

    /// Disconnects the subscribers that can receive events, because some events may be lost. Other
    /// subscribers stay connected, as do those whose own setting enables neither kind of channel.
    /// `has_letter` tells whether a letter is in the setting of the clients without an application.
    pub fn disconnect_event_subscribers(&self, has_letter: &dyn Fn(u8) -> bool) {
        let applications = self.applications.known();
        let is_owed_events = |login: &Login| {
            let own = login.numbering().home().and_then(|home| applications.of_database(home));
            [KEYSPACE, KEYEVENT].into_iter().any(|letter| match own {
                Some(application) => application.entry().event_letters.as_bytes().contains(&letter),
                None => has_letter(letter),
            })
        };
        let count = self.subscriptions.disconnect(can_receive_events, is_owed_events);
        if count > 0 {
            log::warn!("disconnected {count} subscribers, because keyspace events may be lost");
        }
    }

    /// Disconnects only the subscribers that could have received the events lost in `gap`: those
    /// that listen to the gap's database, and whose setting includes one of the gap's event classes
    /// (R164).
    pub fn disconnect_subscribers_of(&self, gap: Gap, has_letter: &dyn Fn(u8) -> bool) {
        let Gap { database, classes } = gap;
        let classes: Vec<_> = letters::classes().filter(|class| classes.has(*class)).collect();
        let applications = self.applications.known();
        let mut buffer = Vec::new();
        let mut count = 0;
        for (audience, letter) in audiences(&classes, database, has_letter, &applications) {
            let prefix = message_of(letter, audience.number, b"", b"", &mut buffer).channel;
            count += self.subscriptions.disconnect(
                |kind, name| can_match_prefix(kind, name, prefix),
                |login| login.numbering().home() == audience.home,
            );
        }
        if count > 0 {
            log::warn!(
                "disconnected {count} subscribers, because keyspace events of database {database} may be lost"
            );
        }
    }
}

/// A set of clients with common event settings: those without an application, or those of one
/// application.
#[derive(Clone, Copy)]
struct Audience {
    /// The application's stored database 0.
    home: Option<u8>,
    /// The number by which these clients know the event's database.
    number: u8,
}

impl Audience {
    /// Returns the databases in which these clients subscribe.
    fn databases(self) -> Databases {
        self.home.map_or(Databases::PLAIN, |home| Databases(1 << home))
    }

    fn admit(self, login: &Login, database: u8, key: &[u8]) -> Admission {
        // Skip the database check for an application: an idle subscriber's permissions may lack a
        // database that its application has just been given.
        let may_use_database = self.home.is_some() || login.check(Need::Database(database)).is_ok();
        if login.numbering().home() != self.home {
            Admission::Skips
        } else if login.may_read(key) && may_use_database {
            Admission::Receives
        } else if login.check(Need::ReadSome).is_ok() {
            Admission::Skips
        } else {
            Admission::Goes
        }
    }
}

/// Returns the audiences that want any of these event classes of a stored database, once for each
/// kind of channel that they have enabled. Servers announce every class that any audience wants, so
/// the events must be filtered for each audience.
fn audiences(
    classes: &[u8],
    database: u8,
    has_plain_letter: &dyn Fn(u8) -> bool,
    applications: &Known,
) -> SmallVec<(Audience, u8), 4> {
    let mut found = SmallVec::new();
    let mut add = |audience: Audience, has_letter: &dyn Fn(u8) -> bool| {
        let is_wanted = classes.iter().any(|class| has_letter(*class));
        let kinds = [KEYSPACE, KEYEVENT].into_iter().filter(|it| is_wanted && has_letter(*it));
        found.extend(kinds.map(|letter| (audience, letter)));
    };
    if Databases::PLAIN.has(database) {
        add(Audience { home: None, number: database }, has_plain_letter);
    }
    if let Some(entry) = applications.of_database(database).map(|it| it.entry())
        && let Some(number) = entry.numbering().and_then(|it| it.number_of(database))
    {
        let has_letter = |letter| entry.event_letters.as_bytes().contains(&letter);
        add(Audience { home: Some(entry.home()), number }, &has_letter);
    }
    found
}

/// Returns an event's message on one kind of channel. The channel's name is written into `buffer`.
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
