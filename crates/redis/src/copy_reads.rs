//! Executes commands that read on a copy of a store, such as a backup.

use bitcask::{SlotId, Store};
use resp::Writer;

use crate::{
    CallContext, Current, Failure, FieldExpiry, Outcome, Records, Request, Version, Written,
};

/// Executes a command that reads one key, and returns its reply. Others get an error.
#[must_use]
pub fn execute(records: &mut SlotRecords<'_>, cx: CallContext, words: Vec<Vec<u8>>) -> Vec<u8> {
    let mut reply = Vec::new();
    match parse(words, cx) {
        Ok(request) => {
            request.run(records, &mut reply);
        }
        Err(Failure(why)) => Writer::new(&mut reply, cx.protocol).error(why.as_bytes()),
    }
    reply
}

fn parse(words: Vec<Vec<u8>>, cx: CallContext) -> Outcome<Request<'static>> {
    let request = Request::parse(words.into_iter().map(Into::into).collect(), cx)?;
    if request.is_write() || request.call().is_script() || !request.has_one_key() {
        return Err("ERR a backup takes only commands that read one key".into());
    }
    Ok(request)
}

/// The records of one slot. A collection's pages are in that of its head.
#[derive(Debug)]
pub struct SlotRecords<'s> {
    store: &'s Store,
    slot: SlotId,
    now_ms: u64,
    /// What the last record that was read says about expiring fields.
    pub field_expiry: Option<FieldExpiry>,
}

impl<'s> SlotRecords<'s> {
    /// Returns the records that are live at the time of `cx`.
    #[must_use]
    pub fn new(store: &'s Store, slot: SlotId, cx: CallContext) -> Self {
        Self { store, slot, now_ms: cx.now_ms, field_expiry: None }
    }
}

impl Records for SlotRecords<'_> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        let record = self.store.record(self.slot, key).map_err(|error| format!("ERR {error}"))?;
        let live = record.filter(|it| it.expires_at_ms.is_none_or(|ms| ms > self.now_ms));
        self.field_expiry = live.as_ref().and_then(|it| FieldExpiry::in_head(it.value.as_ref()?));
        look(live.as_ref().and_then(|record| {
            Some(Current { value: record.value.as_ref()?, expires_at_ms: record.expires_at_ms })
        }));
        Ok(())
    }

    fn version(&mut self, key: &[u8], _: u64) -> Outcome<Version> {
        let number = self.store.entry(self.slot, key).map_or(0, |entry| entry.lsn.0);
        let mut is_live = false;
        self.read(key, &mut |current| is_live = current.is_some())?;
        Ok(Version { number, is_live })
    }

    fn write(&mut self, _: &[u8], _: Written) {
        unreachable!("commands that write are refused");
    }
}
