//! Decides which keys are requested together, so that reading is a small load for a Redis (R112).
//!
//! Redis executes a whole pipeline at once, and its replies count for `maxmemory` until they are
//! read. So each key is measured first, and a *flight* has only as many keys as fit a bound. A larger
//! key goes alone. Ringcask bounds its unsent replies by itself, so its keys are not measured.
//!
//! A flight has 64 KiB to 1 MiB, and a `DUMP` 1 to 64 MiB. While the Redis evicts keys, the lower
//! bounds hold, with 5 ms between requests. Without `MEMORY USAGE`, collections are requested eight
//! at a time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use std::{io, thread};

use terminal::exit_status::complain;

use crate::connections::key_sizes::Gauge;
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::redis_info::Info;

/// The bytes of requests that are sent before replies are read: as many as sockets hold.
pub(crate) const REQUESTS_LEN_MAX: usize = 32 * 1024;

/// The most requests that name one key, and about how many bytes they have besides it.
const KEY_REQUEST_COUNT: usize = 3;
const KEY_REQUESTS_LEN: usize = 100;

/// The bounds of the bytes of a flight. The upper one keeps a distant Redis busy.
const FLIGHT_LEN_MIN: usize = 64 << 10;
const FLIGHT_LEN_MAX: usize = 1 << 20;

/// The bounds of the size of a key that is read with one `DUMP`, during which a Redis serves nobody.
const DUMP_LEN_MIN: usize = FLIGHT_LEN_MAX;
const DUMP_LEN_MAX: usize = 64 << 20;

/// One flight or `DUMP` may take this part of what is free under `maxmemory`. Redis holds a payload
/// up to three times while it builds the reply.
const FREE_PART: u64 = 8;

/// What a key of unknown size counts, so that eight of them make a flight.
const UNKNOWN_LEN: usize = FLIGHT_LEN_MAX / 8;

/// So many keys are measured at once. More would have time to grow before they are read.
const MEASURED_COUNT_MAX: usize = 1000;

/// How often a Redis is asked for its memory and its evictions.
const INFO_EVERY: Duration = Duration::from_millis(500);

/// The pause before each flight while a Redis evicts. A full cache always does, so its move must
/// still get on.
const EVICTING_PAUSE: Duration = Duration::from_millis(5);

/// A key, and about how many bytes it has.
pub(crate) type Measured = (Vec<u8>, usize);

/// What a Redis can bear, by its last replies to `INFO`. It has no I/O.
#[derive(Debug, Default)]
struct Headroom {
    /// The bytes that are left under `maxmemory`, if there is such a limit.
    free_len: Option<u64>,
    evicted_count: Option<u64>,
    /// Whether the Redis has evicted keys between the last two replies.
    is_evicting: bool,
}

impl Headroom {
    fn note(&mut self, info: &Info) {
        let len_max = info.number("maxmemory").filter(|len| *len > 0);
        let used_len = info.number("used_memory").unwrap_or(0);
        self.free_len = len_max.map(|len_max| len_max.saturating_sub(used_len));
        let evicted_count = info.number("evicted_keys");
        self.is_evicting = self.evicted_count.is_some() && evicted_count > self.evicted_count;
        self.evicted_count = evicted_count;
    }

    /// Returns how many bytes may be under way, within these bounds.
    fn allowed_len(&self, len_min: usize, len_max: usize) -> usize {
        if self.is_evicting {
            return len_min;
        }
        let part = self.free_len.and_then(|len| usize::try_from(len / FREE_PART).ok());
        part.unwrap_or(len_max).clamp(len_min, len_max)
    }
}

/// The flights of one connection. The default is for Ringcask.
#[derive(Debug, Default)]
pub(crate) struct Flights {
    gauge: Option<Gauge>,
    /// The keys of the next flights.
    measured: VecDeque<Measured>,
    headroom: Headroom,
    /// When `INFO` was last read. `None` if it is not read.
    informed_at: Option<Instant>,
    has_warned: bool,
}

impl Flights {
    /// Asks a server what it is, and what it can bear.
    pub(crate) fn of(connection: &mut RedisConnection) -> io::Result<Self> {
        let info = unless_refused(connection.info())?;
        if info.as_ref().is_some_and(Info::is_ringcask) {
            return Ok(Self::default());
        }
        let mut flights = Self { gauge: Some(Gauge::of(connection)), ..Self::default() };
        if let Some(info) = info {
            flights.headroom.note(&info);
            flights.informed_at = Some(Instant::now());
        }
        Ok(flights)
    }

    /// Continues the flights of an earlier connection to the same server, with no second warning.
    pub(crate) fn succeed(&mut self, earlier: &Self) {
        self.has_warned = earlier.has_warned;
    }

    /// Returns whether it holds keys that [`next`](Self::next) has taken and not yet returned.
    pub(crate) fn has_keys(&self) -> bool {
        !self.measured.is_empty()
    }

    /// Returns the most bytes of a flight of several keys.
    pub(crate) fn len_max(&self) -> usize {
        self.headroom.allowed_len(FLIGHT_LEN_MIN, FLIGHT_LEN_MAX)
    }

    /// Returns the size above which a key is read in pieces.
    pub(crate) fn dump_len_max(&self) -> usize {
        self.headroom.allowed_len(DUMP_LEN_MIN, DUMP_LEN_MAX)
    }

    /// Returns the next flight, and takes further keys from `keys` as it needs them. No reply may be
    /// under way on the connection.
    pub(crate) fn next(
        &mut self,
        connection: &mut RedisConnection,
        keys: &mut VecDeque<Vec<u8>>,
    ) -> io::Result<Vec<Measured>> {
        self.pace(connection)?;
        if self.measured.is_empty() {
            let keys: Vec<_> = keys.drain(..keys.len().min(MEASURED_COUNT_MAX)).collect();
            let lens = match self.gauge {
                Some(gauge) => gauge.measure(connection, &keys)?,
                None => vec![Some(0); keys.len()],
            };
            let lens = lens.into_iter().map(|len| len.unwrap_or(UNKNOWN_LEN));
            self.measured.extend(keys.into_iter().zip(lens));
        }
        let count = flight_count(&self.measured, self.len_max());
        Ok(self.measured.drain(..count).collect())
    }

    /// Waits a moment if the Redis evicts keys. No reply may be under way on the connection.
    pub(crate) fn pace(&mut self, connection: &mut RedisConnection) -> io::Result<()> {
        if self.informed_at.is_some_and(|at| at.elapsed() >= INFO_EVERY) {
            if let Some(info) = unless_refused(connection.info())? {
                self.headroom.note(&info);
            }
            self.informed_at = Some(Instant::now());
        }
        if !self.headroom.is_evicting {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            complain(
                &"warning: the source is evicting keys, so it is read more slowly; raise its maxmemory if it must keep them",
            );
        }
        thread::sleep(EVICTING_PAUSE);
        Ok(())
    }
}

/// Returns how many of the first keys make a flight: one, and as many more as fit.
fn flight_count(keys: &VecDeque<Measured>, len_max: usize) -> usize {
    let mut requests_len = 0;
    let mut replies_len = 0_usize;
    let fits = |(key, len): &&Measured| {
        requests_len += KEY_REQUEST_COUNT * key.len() + KEY_REQUESTS_LEN;
        replies_len = replies_len.saturating_add(*len);
        requests_len <= REQUESTS_LEN_MAX && replies_len <= len_max
    };
    keys.iter().take_while(fits).count().max(1).min(keys.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flight_ends_before_the_key_that_would_exceed_its_bound_r112() {
        for (lens, count) in [
            (vec![], 0),
            (vec![1, 999], 2),
            (vec![1, 1000], 1),
            (vec![5000, 1], 1),
            (vec![0; 1000], REQUESTS_LEN_MAX / KEY_REQUESTS_LEN),
        ] {
            let keys = lens.iter().map(|len| (Vec::new(), *len)).collect();
            assert_eq!(flight_count(&keys, 1000), count, "{lens:?}");
        }
    }

    #[test]
    fn flights_shrink_with_the_free_memory_and_while_keys_are_evicted_r112() {
        let mut flights = Flights::default();
        for (len_max, used_len, evicted_count, flight_len, dump_len) in [
            (0, 9, 7, FLIGHT_LEN_MAX, DUMP_LEN_MAX),
            (90 << 20, 10 << 20, 7, FLIGHT_LEN_MAX, 10 << 20),
            (1 << 20, 0, 7, 128 << 10, DUMP_LEN_MIN),
            (1 << 20, 2 << 20, 7, FLIGHT_LEN_MIN, DUMP_LEN_MIN),
            (1 << 30, 0, 8, FLIGHT_LEN_MIN, DUMP_LEN_MIN),
            (1 << 30, 0, 8, FLIGHT_LEN_MAX, DUMP_LEN_MAX),
        ] {
            flights.headroom.note(&Info(format!(
                "maxmemory:{len_max}\nused_memory:{used_len}\nevicted_keys:{evicted_count}"
            )));
            assert_eq!((flights.len_max(), flights.dump_len_max()), (flight_len, dump_len));
        }
    }
}
