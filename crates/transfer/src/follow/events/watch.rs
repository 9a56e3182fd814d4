//! Notices a client that writes to the source while a move is being finished.

use std::collections::HashSet;
use std::time::Duration;
use std::{io, thread};

use terminal::show;

use super::backlog::{Cause, Round, SourceKey};
use super::fault::Fault;
use super::origin::Origin;
use super::subscription::{Event, Subscription};

/// How long no client may have written. It finds a busy writer while the follower still runs, and
/// outlasts the delay of Ringcask's events.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// The events of all primaries since the finishing step began.
pub(super) struct Watch {
    subscriptions: Vec<Subscription>,
    /// Whether events are known to be on.
    is_confirmed: bool,
    /// Whether neither events nor the count of changes can rule a write out.
    pub(super) may_have_missed_write: bool,
    /// The keys that the source has evicted by itself.
    evicted: Round,
    /// The hashes in which a field has expired. After its last field, a hash is deleted.
    thinned: HashSet<SourceKey>,
}

impl Watch {
    /// Subscribes, and fails unless the source is quiet for a moment.
    pub(super) fn begin(origin: &mut Origin) -> Result<Self, Fault> {
        let subscriptions = origin.primaries.iter().map(Subscription::open);
        let mut subscriptions: Vec<Subscription> = subscriptions.collect::<io::Result<_>>()?;
        // The events of the last writes before this command may come late.
        thread::sleep(QUIET_TIME);
        for subscription in &mut subscriptions {
            subscription.drain(drop)?;
        }
        let is_confirmed = subscriptions.iter().all(|subscription| subscription.is_confirmed);
        let mut watch = Self {
            subscriptions,
            is_confirmed,
            may_have_missed_write: false,
            evicted: Round::new(),
            thinned: HashSet::new(),
        };
        watch.check(origin)?;
        Ok(watch)
    }

    /// Fails if a client has written. Returns the keys that the source has evicted meanwhile.
    pub(super) fn end(&mut self, origin: &mut Origin) -> Result<Round, Fault> {
        self.check(origin)?;
        Ok(std::mem::take(&mut self.evicted))
    }

    fn check(&mut self, origin: &mut Origin) -> Result<(), Fault> {
        thread::sleep(QUIET_TIME);
        let mut first_write = None;
        for mut subscription in std::mem::take(&mut self.subscriptions) {
            subscription.drain(|event| first_write = first_write.take().or(self.note(event)))?;
            self.subscriptions.push(subscription);
        }
        // If events may be off, the count of changes tells. It includes all other databases.
        for primary in origin.primaries.iter_mut().filter(|_| !self.is_confirmed) {
            match primary.keys.connection().info()?.has_changed_since(&primary.info) {
                Some(false) => {}
                Some(true) if primary.survey.unchosen.is_empty() => {
                    first_write.get_or_insert_with(|| "its count of changes has risen".to_owned());
                }
                Some(true) | None => self.may_have_missed_write = true,
            }
        }
        match first_write {
            Some(write) => Err(format!("a client still writes to the source ({write})").into()),
            None => Ok(()),
        }
    }

    /// Notes an event. Names it if only a client can have caused it.
    fn note(&mut self, Event { key, name }: Event) -> Option<String> {
        match name.as_slice() {
            // The target has the same deadlines.
            b"expired" => {}
            b"hexpired" => drop(self.thinned.insert(key)),
            b"del" if self.thinned.contains(&key) => {}
            b"evicted" => drop(self.evicted.insert(key, Cause::Change)),
            _ => return Some(format!("{} {}", name.escape_ascii(), show::key(&key.name))),
        }
        None
    }
}
