//! The released trait [`Records`], as the [trait](records::Records) that requests run on.

use bitcask::Lsn;
use budget::Exit;
use collections::Written;
use hashring::SlotId;
use records::{Entry, NewState, Refusal};
use resp::Writer;

use super::Current;
use crate::base::failure::{Failure, Outcome};
use crate::base::run_time::RunTime;
use crate::execution::request::Request;
use crate::execution::run_records::{RunSettings, Version};
use crate::pubsub::envelope::Notices;

/// The stored records, which nobody else changes while a request runs. Any error ends the run.
pub trait Records {
    /// Gives a key's value to `look`.
    ///
    /// # Errors
    /// It cannot be read.
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()>;

    /// Returns a key's newest record, without its value.
    ///
    /// # Errors
    /// It cannot be read.
    fn version(&mut self, key: &[u8], now_ms: u64) -> Outcome<Version>;

    /// Takes a change. It is called when the request has run, at most once for each key.
    fn write(&mut self, key: &[u8], written: Written);

    /// Returns a version that every later write of the key will exceed, although it has no value now.
    fn mark(&self, _key: &[u8]) -> u64 {
        0
    }

    /// Says that the request cannot end here: it needs more time, or its client's own server. Returns
    /// whether it will get that. This run then counts for nothing.
    fn leave(&mut self) -> bool {
        false
    }
}

impl Request<'_> {
    /// [Runs](Self::run_at) it at the time of its arrival.
    pub fn run(&self, records: &mut dyn Records, out: &mut Vec<u8>) -> Notices {
        self.run_at(RunTime::at_ms(self.now_ms()), records, out)
    }

    /// Runs it: gives its changes to `records`, and appends the reply. Returns what others must hear of.
    /// `records` must have all values that are live at `time`.
    pub fn run_at(&self, time: RunTime, records: &mut dyn Records, out: &mut Vec<u8>) -> Notices {
        let begin = out.len();
        let settings = RunSettings { time, ..RunSettings::at_ms(time.now_ms) };
        let mut adapter = Adapter { records, last_key: Vec::new(), failure: None };
        let notices = self.run_on(&mut adapter, &settings, out);
        if let Some(Failure(text)) = adapter.failure {
            out.truncate(begin);
            Writer::new(out, self.call.protocol()).error(text.as_bytes());
        }
        notices
    }
}

struct Adapter<'r> {
    records: &'r mut dyn Records,
    /// The key whose version was read last. A run asks for a commit point right after that.
    last_key: Vec<u8>,
    /// The first error of the records, which no refusal can carry.
    failure: Option<Failure>,
}

impl Adapter<'_> {
    fn refuse(&mut self, failure: Failure) -> Refusal {
        self.failure.get_or_insert(failure);
        Refusal::Broken
    }
}

impl records::Records for Adapter<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        names::token_of(key).slot()
    }

    fn read(&mut self, _: SlotId, key: &[u8], look: records::Look<'_>) -> Result<(), Refusal> {
        let read = self.records.read(key, &mut |current| {
            look(current.map(|Current { value, expires_at_ms }| records::Current {
                value,
                expires_at_ms,
                version: Lsn(0),
            }));
        });
        read.map_err(|failure| self.refuse(failure))
    }

    fn newest(&mut self, _: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        key.clone_into(&mut self.last_key);
        let version = self.records.version(key, now_ms).map_err(|failure| self.refuse(failure))?;
        Ok(Some(Entry { lsn: Lsn(version.number), is_live: version.is_live }))
    }

    fn write(&mut self, _: SlotId, key: &[u8], state: NewState) {
        self.records.write(key, state.into_value());
    }

    fn commit_point(&self, _: SlotId) -> Lsn {
        Lsn(self.records.mark(&self.last_key))
    }

    fn exit(&mut self, _: Exit) -> bool {
        self.records.leave()
    }

    /// Such records belong to no server, so there is nothing to wait for.
    fn ask_servers(&mut self, _: Exit, _: &mut dyn FnMut()) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Returns a keyspace on such records, for tests that look inside it.
#[cfg(test)]
pub(crate) fn keyspace_on(
    records: &mut dyn Records,
    len_max: usize,
) -> crate::execution::keyspace::Keyspace<'_> {
    use crate::execution::keyspace::Keyspace;
    use crate::execution::read_cache::ReadCache;
    use crate::execution::run_records::{RunNotes, RunRecords};

    let stored = Box::leak(Box::new(Adapter { records, last_key: Vec::new(), failure: None }));
    let settings = Box::leak(Box::new(RunSettings::at_ms(0)));
    let notes = Box::leak(Box::new(RunNotes::new(settings)));
    Keyspace::new(ReadCache::new(RunRecords { stored, settings, notes }), len_max)
}
