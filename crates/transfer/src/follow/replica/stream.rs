//! Delivers the changes that a Redis replicates, without gaps or duplicates.
//!
//! A thread copies the changes from the link to the spool, sends acknowledgements, and reconnects
//! when the link breaks. The thread resumes after the last byte received, so the Redis's backlog
//! must cover only the interruption, and not the lag.
//!
//! ```text
//!   a record of the spool:   time of arrival (8 bytes) │ length (8 bytes) │ bytes of the stream
//! ```

use std::io::{self, Read as _};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::is_transient;
use crate::keys::entry::End;
use crate::keys::skew::Skew;
use terminal::exit_status::complain;

use super::link::{Link, READ_LEN, SILENCE_MAX};
use super::spool::Spool;
use super::units::{Change, Units};
use crate::connections::retries::Retries;
use crate::migrations::checkpoint::Position;
use crate::migrations::stop::Stop;

/// The interval between acknowledgements. A client's `WAIT` may take this long.
const ACK_PAUSE: Duration = Duration::from_millis(100);

/// The state that the receiving thread shares with the reader.
#[derive(Debug)]
pub(super) struct State {
    spool: Spool,
    replication_id: String,
    pub(super) received_offset: u64,
    /// The offset that is acknowledged to the Redis.
    pub(super) applied_offset: u64,
    pub(super) is_connected: bool,
    /// Whether the Redis has itself become a replica, whose own lag is unknown.
    pub(super) is_to_replica: bool,
    /// The error that ended the stream.
    failure: Option<io::Error>,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    arrival: Condvar,
}

/// The reading end of the stream. The receiving thread runs until the program exits.
#[derive(Debug)]
pub(super) struct Stream {
    shared: Arc<Shared>,
    units: Units,
    buffer: Vec<u8>,
    /// Converts this machine's clock to the Redis's clock. Until the migration is finished, all
    /// expiry times refer to the Redis's clock.
    local_skew: Skew,
    /// The id of a replication history that includes all changes returned so far.
    pub(super) replication_id: String,
}

impl Stream {
    /// Starts the receiving thread. `database` is the database selected at the link's offset.
    pub(super) fn start(redis: &Redis, link: Link, database: u32) -> io::Result<Self> {
        let units = Units::new(
            Position { offset: link.offset, database },
            redis.databases.clone(),
            link.empty_documents(),
        );
        let state = State {
            spool: Spool::default(),
            replication_id: link.replication_id.clone(),
            received_offset: link.offset,
            applied_offset: 0,
            is_connected: true,
            is_to_replica: link.is_to_replica(),
            failure: None,
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), arrival: Condvar::new() });
        let replication_id = link.replication_id.clone();
        let local_skew = Skew::between(Clock::LOCAL, link.clock.unwrap_or(Clock::LOCAL));
        let receiver = Arc::clone(&shared);
        let redis = redis.clone();
        thread::Builder::new().name("receiver".to_owned()).spawn(move || {
            let failure = receiver.run(&redis, link).err();
            receiver.lock().failure = failure;
            receiver.arrival.notify_one();
        })?;
        Ok(Self { shared, units, buffer: Vec::new(), local_skew, replication_id })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.shared.lock()
    }

    /// Returns the next change, or `None` if nothing arrives within `wait`. Reports a link failure
    /// only after all received changes.
    pub(super) fn next(&mut self, wait: Duration) -> Result<Option<Change>, Stop> {
        loop {
            if let Some(change) = self.units.next()? {
                return Ok(Some(change));
            }
            let is_idle = |state: &mut State| state.spool.is_empty() && state.failure.is_none();
            let waited = self.shared.arrival.wait_timeout_while(self.shared.lock(), wait, is_idle);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            self.replication_id.clone_from(&state.replication_id);
            if state.spool.is_empty() {
                return state.failure.take().map_or(Ok(None), |error| Err(error.into()));
            }
            let received_at = pop_record(&mut state.spool, &mut self.buffer)?;
            self.units.feed(&self.buffer, self.local_skew.apply(received_at));
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, redis: &Redis, mut link: Link) -> io::Result<()> {
        loop {
            let received = self.receive(&mut link);
            self.lock().is_connected = false;
            match received {
                Err(error) if is_transient(&error) => {
                    let why = link.explain_loss(redis, &error);
                    complain(&format!("the link to the Redis broke: {why}; connecting again"));
                }
                other => return other,
            }
            let offset = self.lock().received_offset;
            link = reconnect(redis, &link.replication_id, offset)?;
            if link.is_to_replica() {
                complain(
                    &"note: the Redis is a replica now, and its own lag is not shown; name its primary for --finish, or to run --follow again",
                );
            }
            let mut state = self.lock();
            state.replication_id.clone_from(&link.replication_id);
            state.is_connected = true;
            state.is_to_replica = link.is_to_replica();
        }
    }

    /// Fills the spool until the link breaks.
    fn receive(&self, link: &mut Link) -> io::Result<()> {
        let mut buffer = vec![0; READ_LEN];
        let mut heard_at = Instant::now();
        let mut ack_due_at = heard_at;
        loop {
            if Instant::now() >= ack_due_at {
                let offset = self.lock().applied_offset;
                link.acknowledge(offset)?;
                ack_due_at = Instant::now() + ACK_PAUSE;
            }
            let len = link.receive(&mut buffer, ACK_PAUSE)?;
            if len > 0 {
                heard_at = Instant::now();
                let mut state = self.lock();
                push_record(&mut state.spool, buffer.split_at(len).0)?;
                state.received_offset += len as u64;
                self.arrival.notify_one();
            } else if heard_at.elapsed() > SILENCE_MAX {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }
}

/// Appends bytes that have just arrived.
fn push_record(spool: &mut Spool, bytes: &[u8]) -> io::Result<()> {
    let End(now_ms) = End::after(Duration::ZERO);
    spool.push(&[&now_ms.to_le_bytes(), &(bytes.len() as u64).to_le_bytes(), bytes].concat())
}

/// Moves the bytes of the oldest record into `buffer`, and returns their arrival time.
fn pop_record(spool: &mut Spool, buffer: &mut Vec<u8>) -> io::Result<End> {
    let mut head = [[0; 8]; 2];
    spool.read_exact(head.as_flattened_mut())?;
    let [at_ms, len] = head.map(u64::from_le_bytes);
    buffer.resize(usize::try_from(len).map_err(io::Error::other)?, 0);
    spool.read_exact(buffer)?;
    Ok(End(at_ms))
}

fn reconnect(redis: &Redis, replication_id: &str, offset: u64) -> io::Result<Link> {
    let mut retries = Retries::FOR_REDIS;
    loop {
        match Link::resume(redis, replication_id, offset) {
            Ok(link) => return Ok(link),
            Err(error) => thread::sleep(retries.pause_after(&error).ok_or(error)?),
        }
    }
}
