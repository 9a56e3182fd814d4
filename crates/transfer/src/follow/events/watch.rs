//! Detects a client that writes to the source while a migration is being finished.
//!
//! Redis disconnects a subscriber that does not read, and many keys may expire during a comparison.
//! So one thread per primary reads continuously.

use std::collections::HashSet;
use std::panic::resume_unwind;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;
use std::{io, thread};

use terminal::show;

use super::backlog::{Cause, Round, SourceKey};
use super::fault::Fault;
use super::origin::Origin;
use super::subscription::{Event, Subscription};

/// How long the source must be free of client writes. The wait detects a busy writer before
/// `import --follow` is stopped. It is longer than Ringcask takes to deliver an event.
const QUIET_TIME: Duration = Duration::from_millis(100);

/// How long a thread pauses after it has read all events. The pause is short enough for the socket
/// buffers to hold the events that arrive meanwhile.
const READ_PAUSE: Duration = Duration::from_millis(10);

/// What the events of one primary have shown.
#[derive(Default)]
struct Seen {
    /// The first event that only a client can have caused.
    first_write: Option<String>,
    /// The keys that the source has evicted by itself.
    evicted: Round,
    /// The hashes in which a field has expired. Redis deletes a hash when its last field expires,
    /// so a `del` event for these hashes does not prove a client's write.
    thinned: HashSet<SourceKey>,
    /// Whether the subscription was lost.
    has_gap: bool,
}

impl Seen {
    fn note(&mut self, Event { key, name, .. }: Event) {
        match name.as_slice() {
            // An expiry is harmless: the target expires the key at the same time.
            b"expired" => {}
            b"hexpired" => drop(self.thinned.insert(key)),
            b"del" if self.thinned.contains(&key) => {}
            b"evicted" => drop(self.evicted.insert(key, Cause::Change)),
            _ if self.first_write.is_some() => {}
            _ => {
                self.first_write = Some(format!("{} {}", name.escape_ascii(), show::key(&key.name)))
            }
        }
    }
}

/// The thread that reads the events of one primary.
struct Reader {
    stop: Sender<()>,
    thread: JoinHandle<Seen>,
}

impl Reader {
    fn start(mut subscription: Subscription, mut seen: Seen) -> io::Result<Self> {
        let (stop, stopped) = channel();
        let thread = thread::Builder::new().name("watch".to_owned()).spawn(move || {
            let mut is_last = false;
            while !is_last && !seen.has_gap {
                is_last = stopped.recv_timeout(READ_PAUSE) != Err(RecvTimeoutError::Timeout);
                seen.has_gap = subscription.drain(|event| seen.note(event)).is_err();
            }
            seen
        })?;
        Ok(Self { stop, thread })
    }

    /// Stops the thread, and returns what all events so far have shown.
    fn end(self) -> Seen {
        drop(self.stop);
        self.thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// The events of all primaries since the finishing step began.
pub(super) struct Watch {
    readers: Vec<Reader>,
    /// Whether events are known to be enabled, and none was lost.
    is_complete: bool,
    /// Whether neither the events nor the change counter can rule out a write.
    pub(super) may_have_missed_write: bool,
}

impl Watch {
    /// Subscribes, and fails unless the source stays free of writes for a short time.
    pub(super) fn begin(origin: &mut Origin) -> Result<Self, Fault> {
        let subscriptions = origin.primaries.iter().map(Subscription::open);
        let mut subscriptions: Vec<Subscription> = subscriptions.collect::<io::Result<_>>()?;
        // Discard the events of writes from before this command, which may arrive late.
        thread::sleep(QUIET_TIME);
        for subscription in &mut subscriptions {
            subscription.drain(drop)?;
        }
        let is_complete = subscriptions.iter().all(|it| it.confirmed_prefix.is_some());
        let mut watch = Self { readers: Vec::new(), is_complete, may_have_missed_write: false };
        thread::sleep(QUIET_TIME);
        for mut subscription in subscriptions {
            let mut seen = Seen::default();
            subscription.drain(|event| seen.note(event))?;
            check_no_write(seen.first_write.take())?;
            watch.readers.push(Reader::start(subscription, seen)?);
        }
        watch.check_counts(origin)?;
        Ok(watch)
    }

    /// Fails if a client has written. Returns the keys that the source has evicted meanwhile.
    pub(super) fn end(&mut self, origin: &mut Origin) -> Result<Round, Fault> {
        thread::sleep(QUIET_TIME);
        let mut evicted = Round::new();
        for mut seen in std::mem::take(&mut self.readers).into_iter().map(Reader::end) {
            check_no_write(seen.first_write)?;
            evicted.append(&mut seen.evicted);
            self.is_complete &= !seen.has_gap;
        }
        self.check_counts(origin)?;
        Ok(evicted)
    }

    /// If events may be missing, checks the source's change counter for writes. The counter also
    /// covers databases that are not followed, so a rise is an error only if there are none.
    fn check_counts(&mut self, origin: &mut Origin) -> Result<(), Fault> {
        if self.is_complete {
            return Ok(());
        }
        for primary in &mut origin.primaries {
            match primary.keys.connection().info()?.has_changed_since(&primary.info) {
                Some(false) => {}
                Some(true) if primary.inventory.unchosen.is_empty() => {
                    check_no_write(Some("its count of changes has risen".to_owned()))?;
                }
                Some(true) | None => self.may_have_missed_write = true,
            }
        }
        Ok(())
    }
}

fn check_no_write(write: Option<String>) -> Result<(), Fault> {
    write.map_or(Ok(()), |it| Err(format!("a client still writes to the source ({it})").into()))
}
