//! A connection on which one primary sends the keyspace events of the followed databases.
//!
//! Redis publishes each event on two channels, and both name the key. The setting
//! `notify-keyspace-events` selects which are enabled. This code only reads the setting, and many
//! providers refuse even that.

use std::io;
use std::time::{Duration, Instant};

use resp::Reply;

use super::backlog::SourceKey;
use super::origin::Primary;
use crate::connections::redis_connection::{RedisConnection, error_of, refused};
use crate::inventory::events::{SETTING, has_all_classes};

/// Advice for a source whose events may be disabled, and whose setting is unknown.
pub(super) const SWITCH_ON: &str =
    "add EA to notify-keyspace-events at the source, with CONFIG SET or in the provider's settings";

const BY_KEY: &str = "__keyspace@";
const BY_EVENT: &str = "__keyevent@";

/// The subscription pings the source after this much silence.
const PING_EVERY: Duration = Duration::from_secs(1);

/// The source counts as lost after this much silence. A migration by replication uses the same
/// timeout.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The kind of channel on which an event arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    ByKey,
    ByEvent,
}

/// A key that has changed, and the name of the change.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) key: SourceKey,
    pub(super) name: Vec<u8>,
    pub(super) channel: Channel,
}

/// A message received on the connection.
enum Message {
    Event(Event),
    Pong,
    Other,
}

/// A subscription to one primary's keyspace events.
pub(super) struct Subscription {
    connection: RedisConnection,
    /// The prefix of the subscribed channels, if the source has confirmed that events are enabled.
    pub(super) confirmed_prefix: Option<&'static str>,
    heard_at: Instant,
}

impl Subscription {
    /// Subscribes. The subscription receives every event that the source emits after this returns.
    pub(super) fn open(primary: &Primary) -> io::Result<Self> {
        let mut connection = primary.redis.connect()?;
        let confirmed_prefix = read_prefix(&mut connection)?;
        let prefixes = confirmed_prefix.map_or(vec![BY_KEY, BY_EVENT], |prefix| vec![prefix]);
        let mut patterns = Vec::new();
        for database in primary.redis.databases.watched() {
            patterns.extend(prefixes.iter().map(|prefix| format!("{prefix}{database}__:*")));
        }
        // A single `PSUBSCRIBE` is atomic, so no event arrives between its replies.
        let mut words: Vec<&[u8]> = vec![b"PSUBSCRIBE"];
        words.extend(patterns.iter().map(String::as_bytes));
        connection.call(&words, |_| Some(()))?;
        connection.set_timeout(PING_EVERY)?;
        Ok(Self { connection, confirmed_prefix, heard_at: Instant::now() })
    }

    /// Returns the next event, or `None` after a second without one.
    pub(super) fn next(&mut self) -> io::Result<Option<Event>> {
        match self.receive()? {
            Some(Message::Event(event)) => return Ok(Some(event)),
            Some(Message::Pong | Message::Other) => {}
            None => self.ping()?,
        }
        Ok(None)
    }

    /// Passes all events that the source has sent so far to `visit`.
    pub(super) fn drain(&mut self, mut visit: impl FnMut(Event)) -> io::Result<()> {
        self.heard_at = Instant::now();
        self.ping()?;
        loop {
            match self.receive()? {
                Some(Message::Event(event)) => visit(event),
                Some(Message::Pong) => return Ok(()),
                Some(Message::Other) | None => {}
            }
        }
    }

    fn ping(&mut self) -> io::Result<()> {
        self.connection.add(&[b"PING"]);
        self.connection.send()
    }

    fn receive(&mut self) -> io::Result<Option<Message>> {
        match self.connection.reply(parse) {
            Err(error)
                if error.kind() == io::ErrorKind::TimedOut
                    && self.heard_at.elapsed() < SILENCE_MAX =>
            {
                Ok(None)
            }
            received => {
                self.heard_at = Instant::now();
                received?.map(Some)
            }
        }
    }
}

/// Returns the prefix of the channels that report all writes; `None` if the source hides its
/// setting. Fails if no channels report all writes.
pub(super) fn read_prefix(connection: &mut RedisConnection) -> io::Result<Option<&'static str>> {
    let Some(letters) = connection.setting(SETTING)? else { return Ok(None) };
    prefix_for(&letters).map(Some).ok_or_else(|| {
        // Advise adding letters, not replacing them: other applications may depend on the existing
        // letters.
        let added: String = "EA".chars().filter(|letter| !letters.contains(*letter)).collect();
        io::Error::other(format!(
            "notify-keyspace-events is {letters:?}; set notify-keyspace-events to {letters}{added} at the source, with CONFIG SET or in the provider's settings"
        ))
    })
}

/// Returns the prefix of the channels that report all writes under this setting, if any do.
fn prefix_for(letters: &str) -> Option<&'static str> {
    if !has_all_classes(letters) {
        None
    } else if letters.contains('E') {
        Some(BY_EVENT)
    } else {
        letters.contains('K').then_some(BY_KEY)
    }
}

fn parse(reply: &Reply<'_>) -> io::Result<Message> {
    let Reply::Array(items) = reply else { return Err(refused(error_of(reply))) };
    Ok(match items.as_slice() {
        [Reply::Bulk(b"pmessage"), _, Reply::Bulk(channel), Reply::Bulk(payload)] => {
            parse_event(channel, payload).map_or(Message::Other, Message::Event)
        }
        [Reply::Bulk(b"pong"), ..] => Message::Pong,
        _ => Message::Other,
    })
}

fn parse_event(channel: &[u8], payload: &[u8]) -> Option<Event> {
    let (prefix, rest) = channel.split_at_checked(BY_KEY.len())?;
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'_')?);
    let database = str::from_utf8(digits).ok()?.parse().ok()?;
    let suffix = rest.strip_prefix(b"__:")?;
    let (key, name, channel) = if prefix == BY_KEY.as_bytes() {
        (suffix, payload, Channel::ByKey)
    } else {
        (payload, suffix, Channel::ByEvent)
    };
    // Ignore misses. With the event class `m` enabled, the follower's own read of a missing key
    // would emit another event, in an endless loop.
    if name == b"keymiss" {
        return None;
    }
    Some(Event { key: SourceKey { database, name: key.to_vec() }, name: name.to_vec(), channel })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_accepted_if_it_enables_all_write_classes_on_either_channel() {
        for (letters, prefix) in [
            ("AKE", Some(BY_EVENT)),
            ("AK", Some(BY_KEY)),
            ("g$lshzxetE", Some(BY_EVENT)),
            ("g$lshzxeE", None),
            ("A", None),
            ("", None),
        ] {
            assert_eq!(prefix_for(letters), prefix, "{letters}");
        }
    }

    #[test]
    fn events_are_parsed_from_both_channels_and_a_key_miss_is_ignored() {
        let key = SourceKey { database: 12, name: b"a__:\xff".to_vec() };
        let on = |channel| Some(Event { key: key.clone(), name: b"set".to_vec(), channel });
        assert_eq!(parse_event(b"__keyspace@12__:a__:\xff", b"set"), on(Channel::ByKey));
        assert_eq!(parse_event(b"__keyevent@12__:set", b"a__:\xff"), on(Channel::ByEvent));
        assert_eq!(parse_event(b"__keyevent@12__:keymiss", b"a"), None);
    }
}
