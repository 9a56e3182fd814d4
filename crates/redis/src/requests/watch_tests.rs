//! `WATCH` at chosen times, with and without a sweep before `EXEC`.

use std::collections::BTreeMap;

use bitcask::Lsn;
use collections::{PresentValue, Written};
use hashring::SlotId;
use names::{Deadlines, FieldExpiry};
use records::{Current, Entry, Look, NewState, Records, Refusal};
use resp::{Reply, read_reply};

use super::watch::{DELETE_EXPIRED, FIELD_COUNT_MAX, versions_of};
use crate::call::{Call, CallContext};
use crate::run_state::request::Request;
use crate::run_state::run_records::{RunSettings, Version};

/// Records in memory, each with its version, and the time by which they expire.
#[derive(Default)]
struct Store {
    records: BTreeMap<Vec<u8>, (u64, Written)>,
    lsn: u64,
    now_ms: u64,
}

impl Records for Store {
    fn slot_of(&self, _: &[u8]) -> SlotId {
        SlotId::FIRST
    }

    fn read(&mut self, _: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        let live = self.stored(key).filter(|it| it.expires_at_ms.is_none_or(|ms| ms > self.now_ms));
        look(live.map(|PresentValue { value, expires_at_ms }| Current {
            value,
            expires_at_ms,
            version: Lsn(0),
        }));
        Ok(())
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        let mut is_live = false;
        self.read(slot, key, &mut |current| is_live = current.is_some())?;
        Ok(self.records.get(key).map(|(lsn, _)| Entry { lsn: Lsn(*lsn), is_live }))
    }

    fn write(&mut self, _: SlotId, key: &[u8], state: NewState) {
        self.lsn += 1;
        self.records.insert(key.to_vec(), (self.lsn, state.into_value()));
    }

    fn deadlines(&mut self, _: SlotId, key: &[u8]) -> Result<Deadlines, Refusal> {
        let of =
            |it: PresentValue<'_>| Deadlines::new(it.expires_at_ms, FieldExpiry::in_head(it.value));
        Ok(self.stored(key).map(of).unwrap_or_default())
    }
}

impl Store {
    fn stored(&self, key: &[u8]) -> Option<PresentValue<'_>> {
        let (value, expires_at_ms) = self.records.get(key)?.1.as_ref()?;
        Some(PresentValue { value, expires_at_ms: *expires_at_ms })
    }

    fn cx(&self) -> CallContext {
        let limits = protocol::Limits { key_len_max: 99, value_len_max: 1 << 20 };
        CallContext { now_ms: self.now_ms, ..CallContext::new(limits) }
    }

    fn execute(&mut self, request: &Request<'_>) -> Vec<u8> {
        let mut reply = Vec::new();
        let settings = RunSettings::at_ms(self.now_ms);
        request.run_on(self, &settings, &mut reply);
        assert_ne!(reply[0], b'-', "{}", reply.escape_ascii());
        reply
    }

    fn watch(&mut self) -> Vec<u8> {
        let cx = self.cx();
        let execute = &mut |all: Vec<Request<'_>>| all.iter().map(|it| self.execute(it)).collect();
        let reply = versions_of(&[b"k"[..].into()], cx, execute).remove(0);
        let Ok(Some((Reply::Bulk(version), _))) = read_reply(&reply) else { panic!("no version") };
        version.to_vec()
    }

    fn sweep(&mut self) {
        let cx = self.cx();
        self.execute(&Request::of(Call::of(&DELETE_EXPIRED, [&b"k"[..]], cx)));
        if self.deadlines(SlotId::FIRST, b"k").unwrap().first_field_ms.is_some() {
            self.execute(&Request::remove_expired_fields(b"k", u16::MAX, cx));
        }
    }
}

/// Returns whether `EXEC` commits, after these commands and a `WATCH`.
fn commits(commands: &str, watch_ms: u64, exec_ms: u64, is_swept: bool) -> bool {
    let mut store = Store::default();
    for command in commands.split(',') {
        let args = command.split(' ').map(|word| word.as_bytes().into()).collect();
        store.execute(&Request::parse(args, store.cx()).unwrap());
    }
    store.now_ms = watch_ms;
    let version = store.watch();
    store.now_ms = exec_ms;
    if is_swept {
        store.sweep();
    }
    let newest = store.newest(SlotId::FIRST, b"k", exec_ms).unwrap();
    let present = newest.map(|Entry { lsn, is_live }| Version { number: lsn.0, is_live });
    present.unwrap_or_default().is_still(&version, exec_ms)
}

/// Returns whether `EXEC` fails exactly if something has expired since `WATCH`.
fn goes_by_deadlines() -> bool {
    let fields: Vec<_> = (0..=FIELD_COUNT_MAX).map(|number| format!("f{number}")).collect();
    let many = format!(
        "HSET k {} v stays v,HPEXPIREAT k 10 FIELDS {} {}",
        fields.join(" v "),
        fields.len(),
        fields.join(" ")
    );
    let two = "HSET k a v b v stays v,HPEXPIREAT k 10 FIELDS 1 a,HPEXPIREAT k 20 FIELDS 1 b";
    let cases: [(&str, &[u64]); 4] = [
        ("SET k v PXAT 10", &[10]),
        ("HSET k a v,HPEXPIREAT k 10 FIELDS 1 a", &[10]),
        (two, &[10, 20]),
        (&many, &[10]),
    ];
    let times = [(5, 9), (9, 10), (10, 11), (10, 19), (11, 20), (20, 30)];
    cases.into_iter().all(|(commands, deadlines)| {
        times.into_iter().all(|(watch_ms, exec_ms)| {
            let has_expiry = deadlines.iter().any(|at_ms| (watch_ms + 1..=exec_ms).contains(at_ms));
            [false, true].map(|it| commits(commands, watch_ms, exec_ms, it)) == [!has_expiry; 2]
        })
    })
}

#[test]
fn a_watch_goes_by_deadlines_and_not_by_sweeps_r45() {
    assert!(goes_by_deadlines());
    for name in ["a watch that outlasts a field", "a watch that takes a sweep for a change"] {
        let _planted = mutant::Planted::new(name, [name]);
        assert!(!goes_by_deadlines(), "{name:?} is not found");
    }
}
