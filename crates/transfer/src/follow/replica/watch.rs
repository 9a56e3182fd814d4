//! Reads the replication stream for `import --finish`, while `import --follow` is still running.
//! This shows which changes the follower must still apply, and whether a client writes to the
//! Redis.

use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;

use super::link::{self, Link, SILENCE_MAX};
use super::stream::Stream;
use super::units::Change;
use crate::migrations::checkpoint::Checkpoint;
use crate::migrations::stop::Stop;

/// The changes of the Redis since a checkpoint.
pub(super) struct Watch {
    stream: Stream,
    offset: u64,
    /// Whether the Redis replicates relative TTLs instead of absolute expiry times.
    pub(super) has_relative_times: bool,
    /// The Redis's clock, if the Redis reports its time.
    pub(super) clock: Option<Clock>,
    first_write: Option<String>,
}

impl Watch {
    /// Connects as a replica. Fails unless the Redis can continue from the checkpoint.
    pub(super) fn open(redis: &Redis, stored: &Checkpoint) -> std::io::Result<Self> {
        let offset = stored.position.offset;
        let link = Link::resume(redis, &stored.replication_id, offset)?;
        let has_relative_times = link.has_relative_times();
        let clock = link.clock;
        let stream = Stream::start(redis, link, stored.position.database)?;
        Ok(Self { stream, offset, has_relative_times, clock, first_write: None })
    }

    /// Visits the changes that the Redis has made up to now.
    pub(super) fn advance(
        &mut self,
        redis: &Redis,
        mut visit: impl FnMut(&Change),
    ) -> Result<(), Stop> {
        let goal_offset = link::offset_of(redis)?;
        while self.offset < goal_offset {
            let change = self.stream.next(SILENCE_MAX)?.ok_or("the Redis sends no changes")?;
            self.offset = change.end.offset;
            visit(&change);
        }
        Ok(())
    }

    /// Names the first client write that [`advance`](Self::advance) has not visited.
    pub(super) fn client_write(&mut self, redis: &Redis) -> Result<Option<&str>, Stop> {
        let mut first = self.first_write.take();
        self.advance(redis, |change| first = first.take().or_else(|| change.client_write()))?;
        self.first_write = first;
        Ok(self.first_write.as_deref())
    }
}
