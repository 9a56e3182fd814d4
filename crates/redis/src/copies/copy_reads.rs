//! Executes read commands on a copy of a store, such as a backup.

use bitcask::{SlotId, Store};
use record_names::FieldExpiry;
use records::{Current, Entry, Look, NewState, Records, Refusal};
use resp::Writer;

use crate::base::failure::{Failure, Outcome};
use crate::call::CallContext;
use crate::requests::run::RunSettings;
use crate::run_state::request::Request;

pub use crate::copies::small::encode_small_collection;

/// Executes a command that reads one key, and returns its reply. Any other command gets an error.
#[must_use]
pub fn execute(records: &mut SlotRecords<'_>, cx: CallContext, words: Vec<Vec<u8>>) -> Vec<u8> {
    match parse(words, cx) {
        Ok(request) => records.run(&request),
        Err(failure) => error_reply(&failure, cx),
    }
}

fn error_reply(Failure(why): &Failure, cx: CallContext) -> Vec<u8> {
    let mut reply = Vec::new();
    Writer::new(&mut reply, cx.protocol).error(why.as_bytes());
    reply
}

fn parse(words: Vec<Vec<u8>>, cx: CallContext) -> Outcome<Request<'static>> {
    let request = Request::parse(words.into_iter().map(Into::into).collect(), cx)?;
    if request.is_write() || request.call().runs_script() || !request.has_one_key() {
        return Err("ERR a backup takes only commands that read one key".into());
    }
    Ok(request)
}

/// The records of one slot of a store. A collection's pages are in the same slot as its head.
#[derive(Debug)]
pub struct SlotRecords<'s> {
    store: &'s Store,
    slot: SlotId,
    now_ms: u64,
    /// The error from reading the store. It is kept here because a `Refusal` would not name the
    /// cause.
    failure: Option<Failure>,
    /// The field expiry in the last record that was read.
    pub field_expiry: Option<FieldExpiry>,
}

impl<'s> SlotRecords<'s> {
    /// Returns the records that are live at the time of `cx`.
    #[must_use]
    pub fn new(store: &'s Store, slot: SlotId, cx: CallContext) -> Self {
        Self { store, slot, now_ms: cx.now_ms, failure: None, field_expiry: None }
    }

    /// Runs a read-only request, and returns its reply.
    pub fn run(&mut self, request: &Request<'_>) -> Vec<u8> {
        let mut reply = Vec::new();
        request.run_on(self, &RunSettings::at_ms(request.now_ms()), &mut reply);
        self.failure.take().map_or(reply, |failure| error_reply(&failure, request.call.cx))
    }
}

impl Records for SlotRecords<'_> {
    /// Returns a placeholder. All records are read from `self.slot`, whatever this returns.
    fn slot_of(&self, _: &[u8]) -> hashring::SlotId {
        hashring::SlotId::FIRST
    }

    fn read(&mut self, _: hashring::SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        let record = self.store.record(self.slot, key).map_err(|error| {
            self.failure.get_or_insert_with(|| format!("ERR {error}").into());
            Refusal::Broken
        })?;
        let live = record.filter(|it| it.expires_at_ms.is_none_or(|ms| ms > self.now_ms));
        self.field_expiry = live.as_ref().and_then(|it| FieldExpiry::in_head(it.value.as_ref()?));
        look(live.as_ref().and_then(|record| {
            let value = record.value.as_ref()?;
            Some(Current { value, expires_at_ms: record.expires_at_ms, version: record.lsn })
        }));
        Ok(())
    }

    fn newest(
        &mut self,
        slot: hashring::SlotId,
        key: &[u8],
        _: u64,
    ) -> Result<Option<Entry>, Refusal> {
        let mut is_live = false;
        self.read(slot, key, &mut |current| is_live = current.is_some())?;
        Ok(self.store.entry(self.slot, key).map(|entry| Entry { lsn: entry.lsn, is_live }))
    }

    fn write(&mut self, _: hashring::SlotId, _: &[u8], _: NewState) {
        unreachable!("commands that write are refused");
    }
}
