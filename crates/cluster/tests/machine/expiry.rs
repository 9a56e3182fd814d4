//! Tests that no client sees a value or a field expire while its deadline is being extended, and
//! that key listings wait until they are complete.

use std::sync::Arc;

use bitcask::reserved::{EXPIRING_HASH, PREFIX};
use cluster::txn::{Found, Plan, Step};
use cluster::{
    Action, Ask, Bytes, Condition, Event, ListMark, ListState, Lsn, Reply, Storage as _, Update,
};
use record_names::FieldExpiry;
use sim::hosts::disk::Disk as _;

use crate::deferred::led;
use crate::heard::assert_caught;
use crate::host::{B, Host, ME, put, slot};
use crate::reads::ms;
use crate::rounds::{Rounds, Script, key_of, keys_of};
use crate::votes::{alone, begin_term, lock, name, replicated, take, vote};

const DEADLINE_MS: u64 = 5;

fn put_expiring(condition: Option<Condition>) -> Ask {
    let value = Bytes::from(*b"old");
    Ask::Put { value, expires_at_ms: Some(DEADLINE_MS), condition, request: None }
}

/// Returns a primary with a replica, and a committed value of `k` that will expire.
fn with_lease() -> Host {
    let mut host = replicated();
    host.ask("k", put_expiring(None));
    host.ack(host.out(B));
    host
}

fn pass_deadline(host: &mut Host) {
    host.storage.inner.set_clock(DEADLINE_MS);
}

/// Returns the head of a hash whose first field expires at the deadline.
fn head() -> Vec<u8> {
    let expiry = FieldExpiry { first_ms: DEADLINE_MS, last_ms: None, key_ms: None };
    // The zeros stand for the id, two numbers and three empty strings.
    let head = [&PREFIX[..], &[EXPIRING_HASH], &[0; 16 + 5], &expiry.to_bytes()].concat();
    assert_eq!(FieldExpiry::in_head(&head), Some(expiry));
    head
}

/// Reports an empty result for every read that the state machine has asked for.
fn find_nothing(host: &mut Host) {
    let reads = host.actions.extract_if(.., |action| matches!(action, Action::Read { .. }));
    for action in reads.collect::<Vec<_>>() {
        let Action::Read { ticket, .. } = action else { unreachable!() };
        host.step(Event::ReadDone { ticket, value: None });
    }
}

fn finds_new_value(reply: Option<Reply>) -> bool {
    matches!(reply, Some(Reply::Value(Some((value, _)))) if *value == *b"new")
}

fn mark(host: &Host) -> Option<ListMark> {
    host.machine.mark_list(host.now, slot(0), &host.storage)
}

fn state(host: &Host, mark: &ListMark) -> ListState {
    host.machine.list_state(host.now, mark)
}

#[test]
fn a_get_of_an_expired_value_waits_for_its_pending_renewal_r76() {
    assert_caught(&["an expiry told before a pending renewal"], || {
        let mut host = with_lease();
        host.ask("k", put(b"new"));
        pass_deadline(&mut host);
        host.ask("k", Ask::Get);
        find_nothing(&mut host);
        let has_waited = host.last_reply().is_none();
        host.ack(host.out(B));
        has_waited && finds_new_value(host.last_reply())
    });
}

#[test]
fn a_get_finds_the_renewal_that_was_published_since_its_host_read_r76() {
    assert_caught(&["an expiry told after the renewal is published"], || {
        let mut host = with_lease();
        host.ask("k", put(b"new"));
        pass_deadline(&mut host);
        host.ask("k", Ask::Get);
        host.ack(host.out(B));
        find_nothing(&mut host);
        finds_new_value(host.last_reply())
    });
}

#[test]
fn a_get_of_an_expired_value_waits_for_a_vote_that_is_still_pending_r76() {
    assert_caught(&["an expiry told before a pending vote"], || {
        let mut host = with_lease();
        take(&mut host, [lock(1, "k")]);
        // The get begins before the deadline and the vote, but the host executes the read after
        // both.
        host.ask("k", Ask::Get);
        let op = host.last_op();
        take(&mut host, [vote(1, "k")]);
        pass_deadline(&mut host);
        find_nothing(&mut host);
        host.reply(op).is_none()
    });
}

#[test]
fn a_condition_sees_that_a_pending_value_has_expired_r76() {
    assert_caught(&["a pending value that never expires"], || {
        let mut host = replicated();
        host.ask("k", put_expiring(None));
        pass_deadline(&mut host);
        host.ask("k", put_expiring(Some(Condition::Absent)));
        host.ack(host.out(B));
        matches!(host.last_reply(), Some(Reply::Stored(_)))
    });
}

#[test]
fn a_read_of_a_locked_hash_waits_only_if_a_field_has_expired_r76() {
    assert_caught(&["a field's expiry told under a lock"], || {
        let mut host = alone();
        let key = keys_of(0).next().unwrap();
        let text = str::from_utf8(&key).unwrap();
        host.ask(text, put(&head()));
        let Step::Lock(mut request) = lock(1, text) else { unreachable!() };
        request.read.len_max = None;
        take(&mut host, [Step::Lock(request)]);
        let update = Update(Arc::new(Script(vec![key.clone()], Vec::new())));
        let read = Ask::Update { update, request: None };
        let is_answered_early = host.ask(text, read.clone()).is_some();
        pass_deadline(&mut host);
        let has_waited = host.ask(text, read).is_none();
        let op = host.last_op();
        take(&mut host, [Step::Resolve(name(1), false)]);
        is_answered_early && has_waited && host.reply(op).is_some()
    });
}

#[test]
fn a_snapshot_takes_locks_if_its_own_time_lets_a_value_or_a_field_expire_r76() {
    assert_caught(&["a snapshot that lets a value expire"], || {
        [put_expiring(None), put(&head())].into_iter().all(|ask| {
            let mut rounds = Rounds::new();
            rounds.host.send(slot(0), &key_of(0), ask);
            rounds.play();
            rounds.begin(0, Script(vec![key_of(0)], Vec::new()));
            pass_deadline(&mut rounds.host);
            (0..20).find_map(|_| rounds.play().pop()).unwrap();
            rounds.attempts.len() == 1
        })
    });
}

#[test]
fn an_attempt_restarts_if_a_field_expires_before_its_hash_is_locked_r76() {
    assert_caught(&["a field renewed under a late lock"], || {
        let mut rounds = Rounds::new();
        rounds.host.send(slot(1), &key_of(1), put(&head()));
        rounds.play();
        let version: Lsn = rounds.host.storage.newest(slot(1), &key_of(1)).unwrap().lsn;
        let guess =
            Found { version, is_live: true, value: Some(head().into()), expires_at_ms: None };
        rounds.own_copy.insert(key_of(1), guess);
        let plan = Plan { keys: vec![key_of(0)], is_write: true, ..Plan::default() };
        rounds.begin_with(0, plan, Arc::new(Script(vec![key_of(1)], vec![1])));
        rounds.play();
        assert_eq!(rounds.run_count, 1);
        pass_deadline(&mut rounds.host);
        (0..20).find_map(|_| rounds.play().pop()).unwrap();
        rounds.run_count == 2
    });
}

#[test]
fn the_ttl_of_a_put_that_waits_for_a_lock_counts_from_the_end_of_the_wait() {
    let mut host = alone();
    take(&mut host, [lock(1, "k")]);
    let value = Bytes::from(*b"new");
    let put = Ask::TimedPut { value, ttl_ms: 2, condition: None, request: None };
    assert_eq!(host.ask("k", put), None);
    pass_deadline(&mut host);
    take(&mut host, [Step::Resolve(name(1), false)]);
    assert_eq!(host.storage.expires_at_ms(slot(0), b"k"), Some(DEADLINE_MS + 2));
}

#[test]
fn a_primary_lists_no_keys_before_it_has_reconciled_r77() {
    assert_caught(&["keys listed before the slot is served"], || {
        mark(&Host::new(led(1, ME, B))).is_none() && mark(&replicated()).is_some()
    });
}

#[test]
fn a_list_waits_only_for_pending_records_that_may_renew_an_expired_value_r77() {
    assert_caught(&["keys listed before a pending renewal"], || {
        let mut host = with_lease();
        host.ask("k", put(b"new"));
        let early = mark(&host).unwrap();
        pass_deadline(&mut host);
        let late = mark(&host).unwrap();
        let before = [state(&host, &early), state(&host, &late)];
        host.ack(host.out(B));
        before == [ListState::Ready, ListState::Waits] && state(&host, &late) == ListState::Ready
    });
}

#[test]
fn a_list_waits_for_an_open_vote_and_is_refused_if_that_is_stuck_r77() {
    assert_caught(&["keys listed over a vote"], || {
        let mut host = alone();
        take(&mut host, [lock(1, "k"), vote(1, "k")]);
        let mark = mark(&host).unwrap();
        let first = state(&host, &mark);
        host.wait(ms(2_000));
        let stuck = state(&host, &mark);
        take(&mut host, [Step::Resolve(name(1), true)]);
        [first, stuck, state(&host, &mark)]
            == [ListState::Waits, ListState::Refused, ListState::Ready]
    });
}

#[test]
fn a_listing_is_refused_if_its_slot_had_another_primary_meanwhile_r77() {
    assert_caught(&["keys listed across a change of the role"], || {
        let mut host = alone();
        let mark = mark(&host).unwrap();
        begin_term(&mut host);
        state(&host, &mark) == ListState::Refused
    });
}

fn is_quiet(host: &Host) -> bool {
    let is_quiet = host.machine.quiet_slots(host.now).contains(slot(0));
    assert_eq!(host.machine.quiet_led_slots(host.now).contains(slot(0)), is_quiet);
    is_quiet
}

#[test]
fn a_slot_is_not_quiet_while_it_reconciles_or_has_a_pending_record_or_lacks_a_lease_r98() {
    assert_caught(&["a slot quiet without leases"], || {
        assert!(!is_quiet(&Host::new(led(1, ME, B))));
        let mut host = replicated();
        host.wait(ms(50));
        assert!(is_quiet(&host));
        host.ask("k", put(b"v"));
        assert!(!is_quiet(&host));
        host.ack(host.out(B));
        assert!(is_quiet(&host));
        !host.machine.quiet_slots(host.now + ms(1000)).contains(slot(0))
    });
}

#[test]
fn a_slot_with_an_open_vote_is_not_quiet_r98() {
    let mut host = alone();
    take(&mut host, [lock(1, "k"), vote(1, "k")]);
    host.wait(ms(200));
    assert!(!is_quiet(&host));
    take(&mut host, [Step::Resolve(name(1), true)]);
    host.wait(ms(200));
    assert!(is_quiet(&host));
}
