//! Decides which keys are requested together, so that reading puts little load on a Redis (R112).
//!
//! Redis executes a whole pipeline at once, and the replies count toward `maxmemory` until they are
//! read. So each key is measured first, and a *flight* (one pipeline of requests) holds only as
//! many keys as fit a size limit. A larger key is requested alone. Ringcask limits its unsent
//! replies by itself, so its keys are not measured.
//!
//! The limit is between 64 KiB and 1 MiB for a flight, and between 1 and 64 MiB for a `DUMP`. While
//! the Redis evicts keys, the lower bounds apply, with 5 ms between requests. Without
//! `MEMORY USAGE`, collections are requested eight at a time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use std::{io, thread};

use terminal::exit_status::complain;

use crate::connections::key_sizes::SizeCommand;
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::redis_info::Info;

/// How many bytes of requests are sent before replies are read. This much fits into the socket
/// buffers.
pub(crate) const REQUESTS_LEN_MAX: usize = 32 * 1024;

/// The maximum number of requests for one key. `KEY_REQUESTS_LEN` is their approximate total length
/// without the key.
const KEY_REQUEST_COUNT: usize = 3;
const KEY_REQUESTS_LEN: usize = 100;

/// The range of a flight's size limit. The upper bound is enough to keep a distant Redis busy.
const FLIGHT_LEN_MIN: usize = 64 << 10;
const FLIGHT_LEN_MAX: usize = 1 << 20;

/// The range of the size limit for a key that is read with one `DUMP`, during which a Redis serves
/// no other client.
const DUMP_LEN_MIN: usize = FLIGHT_LEN_MAX;
const DUMP_LEN_MAX: usize = 64 << 20;

/// One flight or `DUMP` may take at most `1 / FREE_PART` of the free memory under `maxmemory`.
/// Redis holds up to three copies of a payload while it builds the reply.
const FREE_PART: u64 = 8;

/// The assumed size of a key that cannot be measured. Eight such keys fill a flight.
const UNKNOWN_LEN: usize = FLIGHT_LEN_MAX / 8;

/// The maximum number of keys measured at once. With more, keys would have time to grow before they
/// are read.
const MEASURED_COUNT_MAX: usize = 1000;

/// How often a Redis is asked for its memory use and its eviction count.
const INFO_EVERY: Duration = Duration::from_millis(500);

/// The pause before each flight while a Redis evicts. It is short, because a full cache always
/// evicts, and its migration must still make progress.
const EVICTING_PAUSE: Duration = Duration::from_millis(5);

/// A key, and its approximate size.
pub(crate) type Measured = (Vec<u8>, usize);

/// How much load a Redis can take, judged by its last replies to `INFO`. This type does no I/O.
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

    /// Returns how many bytes may be in flight, clamped to these bounds.
    fn allowed_len(&self, len_min: usize, len_max: usize) -> usize {
        if self.is_evicting {
            return len_min;
        }
        let part = self.free_len.and_then(|len| usize::try_from(len / FREE_PART).ok());
        part.unwrap_or(len_max).clamp(len_min, len_max)
    }
}

/// Plans the flights of one connection. The default value is for Ringcask.
#[derive(Debug, Default)]
pub(crate) struct Flights {
    gauge: Option<SizeCommand>,
    /// The measured keys that wait for the next flights.
    measured: VecDeque<Measured>,
    headroom: Headroom,
    /// When `INFO` was last read. `None` if it is not read.
    informed_at: Option<Instant>,
    has_warned: bool,
}

impl Flights {
    /// Asks a server whether it is Ringcask, and how much load it can take.
    pub(crate) fn of(connection: &mut RedisConnection) -> io::Result<Self> {
        let info = unless_refused(connection.info())?;
        if info.as_ref().is_some_and(Info::is_ringcask) {
            return Ok(Self::default());
        }
        let mut flights = Self { gauge: Some(SizeCommand::of(connection)), ..Self::default() };
        if let Some(info) = info {
            flights.headroom.note(&info);
            flights.informed_at = Some(Instant::now());
        }
        Ok(flights)
    }

    /// Takes over from an earlier connection to the same server, so that the warning is not
    /// repeated.
    pub(crate) fn succeed(&mut self, earlier: &Self) {
        self.has_warned = earlier.has_warned;
    }

    /// Returns whether [`next`](Self::next) has taken keys that it has not yet returned.
    pub(crate) fn has_keys(&self) -> bool {
        !self.measured.is_empty()
    }

    /// Returns the size limit for a flight with more than one key.
    pub(crate) fn len_max(&self) -> usize {
        self.headroom.allowed_len(FLIGHT_LEN_MIN, FLIGHT_LEN_MAX)
    }

    /// Returns the size above which a key is read in pieces.
    pub(crate) fn dump_len_max(&self) -> usize {
        self.headroom.allowed_len(DUMP_LEN_MIN, DUMP_LEN_MAX)
    }

    /// Returns the next flight, taking more keys from `keys` as needed. No reply may be outstanding
    /// on the connection.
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

    /// Pauses briefly if the Redis is evicting keys. No reply may be outstanding on the connection.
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

/// Returns how many of the first keys form a flight: one, and as many more as fit.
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
