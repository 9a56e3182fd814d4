//! Tests the choice of an execution path, the validation of a read, and the contents of a lock
//! grant (R87 to R90).

use cluster::execution_paths::read::{Copies, Reader, Unanswered};
use cluster::execution_paths::{
    Budget, ClientWait, ExecutionPath, Exit, Nature, Profile, WaitReporter, choose,
};
use cluster::router::Settings;
use cluster::txn::{Answer, Grant, Step, Wire as _};
use cluster::{Bytes, Current, Entry, Event, Lsn, Purpose, SlotId, Time};
use sim::hosts::disk::Disk as _;

use crate::heard::assert_caught;
use crate::host::{Host, ME, slot};
use crate::reads::ms;
use crate::rounds::{Rounds, Script, key_of};
use crate::votes::{alone, ask, lock, name, take, vote};

#[test]
fn the_execution_path_depends_on_the_request_and_on_its_last_call_r87() {
    let write = Profile { nature: Nature::Write, needs_batch: false, expected_exit: None };
    let read = Profile { nature: Nature::Read, ..write };
    let after = |exit, profile| Profile { expected_exit: Some(exit), ..profile };
    for (profile, path) in [
        (write, ExecutionPath::ShortWrite),
        (Profile { needs_batch: true, ..write }, ExecutionPath::Batch),
        (Profile { needs_batch: true, ..read }, ExecutionPath::Read),
        (after(Exit::UndeclaredKey, write), ExecutionPath::ShortWrite),
        (after(Exit::OtherSlot, write), ExecutionPath::Batch),
        (after(Exit::Time, write), ExecutionPath::Batch),
        (after(Exit::Listing, read), ExecutionPath::Batch),
    ] {
        let settings = Settings { own: ME, is_standalone: false };
        assert_eq!(choose(profile, settings, &Budget::USUAL).path, path, "{profile:?}");
    }
}

/// A copy of keys that all share one version, which rises by `step` whenever a value is read.
struct Changing {
    now: Time,
    version: u64,
    step: u64,
}

impl Copies for Changing {
    fn now(&self) -> Time {
        self.now
    }

    fn now_ms(&self) -> u64 {
        0
    }

    fn value(&mut self, _: SlotId, _: &[u8], _: usize) -> Result<Option<Current<'_>>, Unanswered> {
        self.version += self.step;
        Ok(Some(Current { value: b"v", expires_at_ms: None, version: Lsn(self.version) }))
    }

    fn version(&self, _: SlotId, _: &[u8]) -> Result<Entry, Unanswered> {
        Ok(Entry { lsn: Lsn(self.version), is_live: true })
    }

    fn is_durable(&self, _: SlotId) -> bool {
        true
    }
}

#[test]
fn a_read_of_two_keys_counts_only_if_neither_has_changed_r87() {
    assert_caught(&["a read of several keys that is not validated"], || {
        let mut host = Rounds::new().host;
        host.step(Event::PermitWanted(slot(0)));
        host.step(Event::PermitWanted(slot(1)));
        let script = Script(vec![key_of(0), key_of(1)], Vec::new());
        let outcomes = [0, 1].map(|step| {
            let copies = &mut Changing { now: host.now, version: 1, step };
            let permits = &host.machine.permits();
            let reader = Reader {
                copies,
                permits,
                ring: host.machine.map().ring(),
                allowance: Budget::USUAL.read,
            };
            reader.run(slot(0), &script.0[0], &script)
        });
        outcomes == [Ok(Vec::new()), Err(Unanswered::NotNow)]
    });
}

/// Locks and releases a key, and returns the grant that came with the lock.
fn grant_of(host: &mut Host, key: &str) -> Grant {
    let answer = ask(host, lock(9, key)).unwrap();
    ask(host, Step::Resolve(name(9), false));
    match Answer::from_bytes(&answer.to_bytes()).unwrap() {
        Answer::Granted(_, _, grant) => grant,
        _ => Grant::default(),
    }
}

#[test]
fn a_grant_has_the_time_of_an_open_vote_unless_that_is_over_two_seconds_ahead_r89() {
    assert_caught(&["a grant without the time"], || {
        let granted = [12_000_999, 12_001_000].map(|shown_us| {
            let mut host = alone();
            host.storage.inner.set_clock(10_000);
            let timed = Step::Timed(shown_us, Purpose::Any, Box::new(vote(1, "k")));
            take(&mut host, [lock(1, "k"), Step::from_bytes(&timed.to_bytes()).unwrap()]);
            grant_of(&mut host, "other").shown_us
        });
        granted == [12_000_999, 0]
    });
}

fn wait_for(key: &str, condition: &str) -> Vec<ClientWait> {
    vec![ClientWait {
        slot: slot(0),
        key: key.as_bytes().into(),
        condition: condition.as_bytes().into(),
    }]
}

/// Sends reports of blocked clients to a primary. Returns the conditions that the primary then
/// knows to be awaited on the key `k`.
fn conditions_after(host: &mut Host, steps: Vec<(SlotId, Step)>) -> Vec<Bytes> {
    take(host, steps.into_iter().map(|(_, step)| step));
    grant_of(host, "k").awaited.pop().map(|(_, conditions)| conditions).unwrap_or_default()
}

#[test]
fn a_primary_tracks_a_blocked_wait_until_its_last_client_leaves_or_its_server_falls_silent_r90() {
    assert_caught(&["a grant without the waits"], || {
        let host = &mut alone();
        let mut reporter = WaitReporter::new(1);
        let waits = &mut wait_for("k", "l");
        let mut counts = Vec::new();
        for _ in 0..2 {
            counts.push(conditions_after(host, reporter.begin(waits)).len());
        }
        for _ in 0..2 {
            reporter.end(host.now, waits);
            host.wait(ms(10));
            let steps = reporter.tick(host.now);
            counts.push(conditions_after(host, steps).len());
        }
        counts.push(conditions_after(host, reporter.begin(waits)).len());
        host.wait(ms(4_200));
        counts.push(conditions_after(host, Vec::new()).len());
        let renewals = reporter.tick(host.now);
        counts.push(conditions_after(host, renewals).len());
        counts == [1, 1, 1, 0, 1, 0, 1]
    });
}

#[test]
fn waits_are_kept_up_to_their_limits_and_not_one_past_r90() {
    let mut waits = (0..=16_384).flat_map(|number| wait_for("k", &number.to_string())).collect();
    let mut steps = WaitReporter::new(1).begin(&mut waits);
    assert_eq!((steps.len(), waits.len()), (16_384, 16_384));
    steps.truncate(257);
    assert_eq!(conditions_after(&mut alone(), steps).len(), 256);
}

#[test]
fn a_worker_that_waits_again_at_once_costs_no_report_r90() {
    let mut reporter = WaitReporter::new(1);
    let waits = &mut wait_for("k", "l");
    let at = |time_ms| cluster::Time(0) + ms(time_ms);
    assert_eq!(reporter.begin(waits).len(), 1);
    reporter.end(at(100), waits);
    assert_eq!(reporter.tick(at(104)), []);
    assert_eq!(reporter.begin(waits), []);
    assert_eq!(reporter.tick(at(114)), []);
    reporter.end(at(200), waits);
    assert_eq!(reporter.tick(at(204)), []);
    assert!(matches!(reporter.tick(at(205))[..], [(_, Step::EndWait(_))]));
}
