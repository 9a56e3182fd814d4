//! Tests `WATCH` at chosen times, with and without a sweep before `EXEC`.

use hashring::SlotId;
use records::{Entry, Records as _};
use resp::{Reply, read_reply};

use super::watch::{DELETE_EXPIRED, FIELD_COUNT_MAX, versions_of};
use crate::call::Call;
use crate::run_state::request::Request;
use crate::run_state::run_records::Version;
use crate::run_state::testing::Store;

impl Store {
    /// Runs a request that must not fail.
    fn execute(&mut self, request: &Request<'_>) -> Vec<u8> {
        let reply = self.run(request);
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
    present.unwrap_or_default().is_unchanged_since(&version, exec_ms)
}

/// Returns whether `EXEC` fails if and only if a key or field has expired since `WATCH`.
fn exec_fails_only_after_expiry() -> bool {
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
fn a_watch_fails_when_a_key_expires_and_not_when_it_is_swept_r45() {
    assert!(exec_fails_only_after_expiry());
    for name in ["a watch that outlasts a field", "a watch that takes a sweep for a change"] {
        let _planted = mutant::Planted::new(name, [name]);
        assert!(!exec_fails_only_after_expiry(), "{name:?} is not found");
    }
}
