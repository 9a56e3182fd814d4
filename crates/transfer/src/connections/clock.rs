//! Measures how far a server's clock is from this machine's.

use std::io;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use client::Client;
use resp::Reply;

use super::redis_connection::{RedisConnection, unless_refused};

/// A reading with a longer round trip is repeated, because the round trip limits its accuracy.
const ROUND_TRIP_GOAL: Duration = Duration::from_millis(100);

/// The maximum number of readings. If three readings are slow, the server is far away or busy, and
/// another reading would not help.
const READING_COUNT_MAX: usize = 3;

/// A clock, expressed as its offset from this machine's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clock {
    pub(crate) ahead_ms: i64,
    /// The maximum error of `ahead_ms`.
    pub(crate) error_ms: u64,
}

impl Clock {
    /// The clock of this machine.
    pub const LOCAL: Self = Self { ahead_ms: 0, error_ms: 0 };

    /// Reads a server's clock. Returns `None` if neither `TIME` nor `INFO` reports the time.
    pub fn of(connection: &mut RedisConnection) -> io::Result<Option<Self>> {
        let mut readings = Vec::new();
        while readings.len() < READING_COUNT_MAX {
            let asked_at = Instant::now();
            let local_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
            let Some(server_ms) = read_time_ms(connection)? else { break };
            let round_trip = asked_at.elapsed();
            let half_ms = millis(round_trip / 2);
            let ahead_ms = server_ms.saturating_sub(local_ms + half_ms);
            readings.push(Self { ahead_ms, error_ms: half_ms.unsigned_abs() });
            if round_trip <= ROUND_TRIP_GOAL {
                break;
            }
        }
        Ok(readings.into_iter().min_by_key(|reading| reading.error_ms))
    }

    /// Reads the clock of the client's server. Falls back to this machine's clock if the server
    /// does not report the time.
    pub fn beside(client: &mut Client) -> Self {
        let read = RedisConnection::beside(client).and_then(|mut own| Self::of(&mut own));
        read.ok().flatten().unwrap_or(Self::LOCAL)
    }
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}

fn read_time_ms(connection: &mut RedisConnection) -> io::Result<Option<i64>> {
    let number = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<i64>().ok();
    let reported = connection.call(&[b"TIME"], |reply| {
        let Reply::Array(parts) = reply else { return None };
        let [Reply::Bulk(seconds), Reply::Bulk(micros)] = parts.as_slice() else { return None };
        number(seconds)?.checked_mul(1000)?.checked_add(number(micros)? / 1000)
    });
    if let Some(time_ms) = unless_refused(reported)? {
        return Ok(Some(time_ms));
    }
    // Fall back to `INFO`: a user with the permissions `+@read +info` may not call `TIME`.
    let micros = unless_refused(connection.info())?.and_then(|it| it.number("server_time_usec"));
    Ok(micros.and_then(|micros| (micros / 1000).try_into().ok()))
}
