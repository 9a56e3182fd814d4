//! Generates the load. Each connection sends its next put as soon as the previous put is answered.
//!
//! ```text
//!   connect all │ warm-up: puts, not counted │ measured: puts that begin here are counted │ the last replies
//! ```
//!
//! Each connection is a Tokio task with its own histogram, so that nothing is shared during the
//! measurement. Latencies are in nanoseconds, with three significant digits.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::Result;
use crate::etcd::Connection;

/// Significant digits of a latency, the same number as in kvbench.
const LATENCY_DIGITS: u8 = 3;

/// The parameters of the load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) connections: u16,
    pub(crate) keys: u32,
    pub(crate) value_len: usize,
    /// The puts of each transaction; 0 means plain puts.
    pub(crate) transaction_keys: u16,
    pub(crate) warmup: Duration,
    pub(crate) duration: Duration,
}

/// The measurements of one connection, or of all connections together.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    /// The latencies of the measured puts, in nanoseconds.
    pub(crate) latency: Histogram<u64>,
    /// The time from the end of the warm-up to the last reply.
    pub(crate) elapsed: Duration,
    /// Puts answered in the warm-up.
    warmed: u64,
}

impl Found {
    /// Returns the number of answered puts, including those of the warm-up.
    pub(crate) fn answered(&self) -> u64 {
        self.latency.len() + self.warmed
    }

    fn new() -> Result<Self> {
        let latency = Histogram::new(LATENCY_DIGITS)?;
        Ok(Self { latency, elapsed: Duration::ZERO, warmed: 0 })
    }

    fn add(&mut self, other: &Self) -> Result<()> {
        self.latency.add(&other.latency)?;
        self.elapsed = self.elapsed.max(other.elapsed);
        self.warmed += other.warmed;
        Ok(())
    }
}

/// Spreads the connections evenly over `members`, runs the load, and returns the combined
/// measurements.
pub(crate) async fn run(load: &Load, members: &[SocketAddr]) -> Result<Found> {
    let mut connections = Vec::new();
    for (address, _) in members.iter().cycle().zip(0..load.connections) {
        connections.push(Connection::new(*address).await?);
    }

    let measured_at = Instant::now() + load.warmup;
    let tasks: Vec<_> = (connections.into_iter())
        .map(|connection| tokio::spawn(put_until_done(connection, *load, measured_at)))
        .collect();
    let mut all = Found::new()?;
    for task in tasks {
        all.add(&task.await??)?;
    }
    Ok(all)
}

async fn put_until_done(
    mut connection: Connection,
    load: Load,
    measured_at: Instant,
) -> Result<Found> {
    let mut rng = fastrand::Rng::new();
    let mut found = Found::new()?;
    let mut begun_at = Instant::now();
    while begun_at < measured_at + load.duration {
        let key = key(rng.u32(..load.keys));
        let value = std::iter::repeat_with(|| rng.alphanumeric() as u8).take(load.value_len);
        match load.transaction_keys {
            0 => connection.put(key, value.collect()).await?,
            count => {
                let keys =
                    (0..count).map(|index| [&key[..], format!("+{index}").as_bytes()].concat());
                connection.put_all(keys.collect(), value.collect()).await?;
            }
        }
        let answered_at = Instant::now();
        if begun_at < measured_at {
            found.warmed += 1;
        } else {
            let nanos = answered_at.duration_since(begun_at).as_nanos();
            found.latency.record(u64::try_from(nanos)?)?;
        }
        begun_at = answered_at;
    }
    found.elapsed = begun_at.saturating_duration_since(measured_at);
    Ok(found)
}

/// Returns the 16-byte key of `index`, in kvbench's format.
fn key(index: u32) -> Vec<u8> {
    format!("ringcask{index:08x}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_same_format_as_in_kvbench() {
        assert_eq!(key(0xA3F1), b"ringcask0000a3f1");
    }

    #[test]
    fn measurements_add_up_and_the_slowest_connection_sets_the_elapsed_time() {
        let mut all = Found::new().unwrap();
        for (seconds, warmed) in [(3, 1), (2, 10)] {
            let mut one = Found::new().unwrap();
            one.latency.record(1000).unwrap();
            (one.elapsed, one.warmed) = (Duration::from_secs(seconds), warmed);
            all.add(&one).unwrap();
        }
        assert_eq!((all.latency.len(), all.answered()), (2, 13));
        assert_eq!(all.elapsed, Duration::from_secs(3));
    }
}
