//! Tests the steps of transactions at one primary, and which requests wait for their locks and
//! votes.

use std::sync::Arc;

use cluster::execution_paths::Exit;
use cluster::txn::{Answer, Commit, Edit, Found, Lock, Name, Read, Settlement, Step, Wire};
use cluster::{
    Action, Ask, Bytes, Compute, Config, Epoch, Event, Lsn, Placements, Records, Refusal, Reply,
    Slot, SlotId, SlotMessage, Standing, State, Storage as _, ToEcs, Update,
};
use sim::hosts::disk::Disk as _;

use crate::heard::assert_caught;
use crate::host::{B, Host, ME, held, put, slot};
use crate::reads::{get, ms, unleased};

const YES: Option<Answer> = Some(Answer::Yes);
const NO: Option<Answer> = Some(Answer::No);

/// Returns the only member of slot 0.
pub fn alone() -> Host {
    Host::new(vec![(slot(0), held(1, ME, &[], None))])
}

/// Returns a primary with leases. Its replica acknowledges only when the test says so.
pub fn replicated() -> Host {
    let (mut host, link) = unleased();
    host.echo(link);
    host
}

pub fn name(number: u64) -> Name {
    Name { run: 1, number }
}

fn read(key: &str) -> Read {
    Read { keys: vec![key.as_bytes().into()], len_max: Some(100), now_ms: 0 }
}

/// Returns the step that asks for a key's lock. `number` is both the attempt's name and its age.
pub fn lock(number: u64, key: &str) -> Step {
    let (name, read) = (name(number), read(key));
    Step::Lock(Lock { name, age: number, lifetime_ms: 800, is_first: true, read })
}

fn edit(key: &str) -> Edit {
    Edit { key: key.as_bytes().into(), value: Some(Bytes::from(*b"new")), expires_at_ms: None }
}

pub fn vote(number: u64, key: &str) -> Step {
    Step::Vote(name(number), slot(1), vec![edit(key)])
}

fn commit(number: u64, key: &str) -> Step {
    let (name, others, edits) = (name(number), vec![slot(1)], vec![(slot(0), edit(key))]);
    Step::Commit(Commit { name, request: None, others, edits, reply: None })
}

fn reply(host: &mut Host, step: Step) -> Option<Reply> {
    host.ask("", Ask::Step(Box::new(step)))
}

/// Returns the answer that a step gets at once.
pub fn ask(host: &mut Host, step: Step) -> Option<Answer> {
    reply(host, step)?.answer().cloned()
}

pub fn take(host: &mut Host, steps: impl IntoIterator<Item = Step>) {
    steps.into_iter().for_each(|step| _ = reply(host, step));
}

/// Gives the slot to another server and back.
pub fn begin_term(host: &mut Host) {
    for (epoch, primary) in [(2, B), (3, ME)] {
        let listed = Slot { term: Epoch(epoch), ..held(epoch, primary, &[], None) };
        host.change(vec![], vec![(slot(0), listed)]);
    }
}

#[test]
fn locks_end_with_the_term_of_their_primary_r40() {
    assert_caught(&["locks kept in a new term", "an attempt goes on without its locks"], || {
        let mut host = alone();
        ask(&mut host, lock(1, "k"));
        begin_term(&mut host);
        ask(&mut host, vote(1, "k")) == NO
    });
}

#[test]
fn an_attempt_that_lost_a_lock_gets_no_more_locks_and_is_not_reported_as_intact_r40() {
    assert_caught(&["lost locks granted anew", "lost locks called intact"], || {
        let mut host = alone();
        take(&mut host, [lock(2, "k"), lock(1, "k")]);
        let Step::Lock(more) = lock(2, "other") else { unreachable!() };
        let steps = [Step::Lock(Lock { is_first: false, ..more }), Step::Resolve(name(2), false)];
        steps.map(|step| ask(&mut host, step)) == [NO, NO]
    });
}

#[test]
fn a_value_that_has_expired_under_its_lock_does_not_come_back_r40() {
    assert_caught(&["an expired value changed"], || {
        [vote, commit].into_iter().all(|step| {
            let (mut host, value) = (alone(), Bytes::from(*b"old"));
            host.ask(
                "k",
                Ask::Put { value, expires_at_ms: Some(5), condition: None, request: None },
            );
            ask(&mut host, lock(1, "k"));
            host.storage.inner.set_clock(5);
            ask(&mut host, step(1, "k")) == NO
        })
    });
}

#[test]
fn a_commit_is_not_revealed_while_a_failover_may_undo_it_r41() {
    let defects = [
        "a step answered before its record is committed",
        "a step answered without commit and leases",
        "a pending commit told to the others",
    ];
    assert_caught(&defects, || {
        let mut host = replicated();
        let is_told = |host: &Host| {
            let is_it = |it: &Action| matches!(it, Action::Settle(Settlement::Resolve { .. }));
            host.actions.iter().any(is_it)
        };
        ask(&mut host, lock(1, "k"));
        let answers = [commit(1, "k"), Step::Decide(name(1))].map(|step| ask(&mut host, step));
        host.wait(ms(1_200));
        let is_secret = answers == [None, None] && !is_told(&host);
        host.ack(host.out(B));
        host.wait(ms(200));
        is_secret && is_told(&host)
    });
}

#[test]
fn an_attempt_that_was_reported_as_aborted_never_commits_r41() {
    assert_caught(&["a no that leaves the locks standing"], || {
        let mut host = alone();
        ask(&mut host, lock(1, "k"));
        let early = ask(&mut host, Step::Decide(name(1)));
        host.wait(ms(800));
        let late = [Step::Decide(name(1)), commit(1, "k")].map(|step| ask(&mut host, step));
        early == Some(Answer::Undecided) && late == [NO, NO]
    });
}

#[test]
fn a_new_primary_has_the_votes_and_commits_of_its_slot_r41() {
    assert_caught(&["votes lost at a failover", "a commit kept in memory only"], || {
        let mut host = alone();
        take(&mut host, [lock(1, "a"), vote(1, "a"), lock(2, "b"), commit(2, "b")]);
        begin_term(&mut host);
        [Step::Resolve(name(1), true), Step::Decide(name(2))].map(|it| ask(&mut host, it))
            == [YES, YES]
    });
}

#[test]
fn a_vote_stays_until_its_home_slot_has_decided_r41() {
    assert_caught(&["a vote dropped without an answer"], || {
        let round = Settlement::Decide { name: name(1), home: slot(1), slot: slot(0) };
        let undecided = Reply::answered(Answer::Undecided, false);
        let replies = [undecided, Reply::Unknown, Reply::Refused(Refusal::Stopped)];
        replies.into_iter().all(|reply| round.clone().next(&[reply]).is_none())
    });
}

#[test]
fn a_commit_that_is_sent_to_a_slot_which_has_voted_leaves_the_vote_open_r41() {
    let mut host = alone();
    take(&mut host, [lock(1, "k"), vote(1, "k")]);
    assert_eq!(ask(&mut host, commit(1, "k")), NO);
    assert_eq!(ask(&mut host, Step::Resolve(name(1), true)), YES);
}

#[test]
fn steps_in_any_order_break_no_invariant_of_locks_and_votes() {
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut host = alone();
        for count in 0..200 {
            let number = random.u64(0..4);
            let key = ["a", "b", "c"][random.usize(0..3)];
            let step = match random.u8(0..10) {
                0..3 => lock(number, key),
                3..5 => vote(number, key),
                5 => commit(number, key),
                6 => Step::Resolve(name(number), random.bool()),
                7 => Step::Decide(name(number)),
                8 => Step::Renew(name(number)),
                _ => Step::Forget(name(number)),
            };
            host.actions.clear();
            reply(&mut host, step);
            if count == 100 {
                begin_term(&mut host);
            } else if count % 30 == 0 {
                host.wait(ms(500));
            }
        }
        take(&mut host, (0..4).map(|number| Step::Resolve(name(number), false)));
        assert!(!host.machine.awaits_resolutions(&host.storage), "seed {seed}: a vote is left");
    }
}

#[test]
fn a_step_does_not_wait_for_a_record_that_a_failed_disk_will_never_commit() {
    let mut host = alone();
    ask(&mut host, lock(1, "k"));
    host.syncs = false;
    assert_eq!(ask(&mut host, commit(1, "k")), None);
    host.step(Event::StorageFailed);
    for step in [Step::Decide(name(1)), Step::Look(read("k")), Step::Resolve(name(2), false)] {
        assert_eq!(reply(&mut host, step), Some(Reply::Refused(Refusal::Broken)));
    }
}

#[test]
fn a_get_waits_for_a_vote_and_then_until_its_changes_are_published_r42() {
    assert_caught(&["a read passes a vote", "a get passes a vote's pending changes"], || {
        let mut host = replicated();
        take(&mut host, [lock(1, "k"), vote(1, "k")]);
        host.ack(host.out(B));
        get(&mut host);
        let op = host.last_op();
        ask(&mut host, Step::Resolve(name(1), true));
        crate::reads::read(&mut host);
        host.ack(host.out(B));
        crate::reads::read(&mut host);
        matches!(host.reply(op), Some(Reply::Value(Some((value, _)))) if *value == *b"new")
    });
}

#[test]
fn a_get_that_comes_before_a_new_primary_has_read_the_votes_does_not_pass_one_r42() {
    assert_caught(&["a get waits by votes that are not read"], || {
        let mut host = replicated();
        take(&mut host, [lock(1, "k"), vote(1, "k")]);
        host.ack(host.out(B));
        take(&mut host, [Step::Resolve(name(1), true), lock(2, "k"), vote(2, "k")]);
        for (epoch, primary, replica) in [(2, B, ME), (3, ME, B)] {
            let listed = Slot { term: Epoch(epoch), ..held(epoch, primary, &[replica], None) };
            host.change(vec![], vec![(slot(0), listed)]);
        }
        host.wait(ms(200));
        let op = host.send(slot(0), b"k", Ask::Get);
        let link = host.greet(B);
        host.echo(link);
        let (commit, held) = (Epoch(1).lsn(3), Epoch(1).lsn(3));
        let state = State { commit, held, is_last: true, ..State::default() };
        host.tell(host.out(B), 3, SlotMessage::State(state));
        host.ack(host.out(B));
        crate::reads::read(&mut host);
        !matches!(host.reply(op), Some(Reply::Value(_)))
    });
}

#[test]
fn a_slot_with_an_open_vote_has_no_permit_r42() {
    assert_caught(&["a permit kept over a vote", "a permit given over a vote"], || {
        let mut host = alone();
        let steps = [lock(1, "k"), vote(1, "k"), Step::Resolve(name(1), true)];
        let permits = steps.map(|step| {
            ask(&mut host, step);
            host.step(Event::PermitWanted(slot(0)));
            host.machine.permits().snapshot(slot(0), host.now).is_some()
        });
        permits == [true, false, true]
    });
}

#[test]
fn a_write_waits_for_a_lock_and_for_whatever_a_vote_has_used_r42() {
    for (defect, vote) in [
        ("a write passes a lock", None),
        ("a write passes a vote", Some(vote(1, "k"))),
        ("a write passes what a vote has read", Some(Step::Vote(name(1), slot(1), vec![]))),
    ] {
        assert_caught(&[defect], || {
            let mut host = alone();
            take(&mut host, [lock(1, "k")].into_iter().chain(vote.clone()));
            let (early, op) = (host.ask("k", put(b"v")), host.last_op());
            ask(&mut host, Step::Resolve(name(1), false));
            early.is_none() && matches!(host.reply(op), Some(Reply::Stored(_)))
        });
    }
}

#[test]
fn a_commit_is_forgotten_only_when_all_slots_have_answered_r43() {
    assert_caught(&["a commit forgotten early"], || {
        let (name, slots, home) = (name(1), vec![slot(1), slot(2)], Some(slot(0)));
        let round = Settlement::Resolve { name, slots, is_committed: true, home };
        let next = |last| round.clone().next(&[Reply::answered(Answer::Yes, true), last]);
        next(Reply::answered(Answer::No, false)) == Some(Settlement::Forget(name, slot(0)))
            && next(Reply::Unknown).is_none()
            && next(Reply::Refused(Refusal::Stopped)).is_none()
    });
}

#[test]
fn an_older_attempt_takes_a_lock_and_a_younger_one_waits_and_both_wait_for_a_vote_r44() {
    assert_caught(&["a lock taken from an older attempt", "a lock taken from a vote"], || {
        let mut host = alone();
        let steps = [lock(3, "k"), lock(4, "k"), lock(2, "k"), vote(2, "k"), lock(1, "k")];
        steps.map(|step| ask(&mut host, step).is_some()) == [true, false, true, true, false]
    });
}

#[test]
fn a_waiting_write_runs_between_two_lock_holders_r44() {
    assert_caught(&["locks granted before waiting writes"], || {
        let mut host = alone();
        take(&mut host, [lock(1, "k"), lock(2, "k")]);
        let second = host.last_op();
        host.ask("k", put(b"between"));
        ask(&mut host, Step::Resolve(name(1), false));
        let reply = host.reply(second).unwrap();
        matches!(reply.answer(), Some(Answer::Found(found, _)) if found[0].is_live)
    });
}

#[test]
fn waiting_scripts_run_between_two_lock_holders_and_later_scripts_do_not_r44() {
    assert_caught(&["locks granted before scripts that wait for a turn"], || {
        let mut host = alone();
        let script =
            || Ask::Update { update: Update(Arc::new(Script(false, false))), request: None };
        take(&mut host, [lock(1, "k"), lock(2, "k")]);
        let holder = host.last_op();
        let early = [(); 5].map(|()| host.send(slot(0), b"k", script()));
        ask(&mut host, Step::Resolve(name(1), false));
        host.now = host.now + ms(1);
        let late = host.send(slot(0), b"k", script());
        for _ in 0..6 {
            host.step(Event::Turn);
        }
        let is_answered = |op| host.reply(op).is_some();
        early.into_iter().all(is_answered) && is_answered(holder) && !is_answered(late)
    });
}

#[test]
fn a_request_for_locks_waits_only_while_its_coordinator_renews_it_r44() {
    assert_caught(&["locks granted to a coordinator that is gone"], || {
        let mut host = alone();
        let ops = [1, 2, 3].map(|number| {
            ask(&mut host, lock(number, "k"));
            host.last_op()
        });
        host.wait(ms(500));
        ask(&mut host, Step::Renew(name(3)));
        host.wait(ms(500));
        ops.map(|op| host.reply(op).is_some_and(|it| it.answer().is_some())) == [true, false, true]
    });
}

/// A script that must run as a transaction if the first field is true, and otherwise writes its
/// key. The second field says whether this is a retry.
#[derive(Debug)]
struct Script(bool, bool);

impl Compute for Script {
    fn byte_len(&self) -> usize {
        2
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        if !(self.0 && records.exit(Exit::Time)) {
            records.write(
                slot,
                key,
                cluster::NewState::Value { value: vec![1], expires_at_ms: None },
            );
        }
        b"done".to_vec()
    }

    fn reply_until_ms(&self) -> Option<u64> {
        Some(u64::MAX)
    }

    fn may_run_long(&self) -> bool {
        true
    }

    fn is_retry(&self) -> bool {
        self.1
    }
}

/// Sends scripts with their request numbers. Returns the refusal of each, if it was refused.
fn refusals<const N: usize>(scripts: [(Script, u64); N]) -> [Option<Refusal>; N] {
    let mut host = alone();
    scripts.map(|(script, number)| {
        let (update, request) = (Update(Arc::new(script)), Some((7, number)));
        let reply = host.ask("k", Ask::Update { update, request });
        if let Some(Reply::Refused(refusal)) = reply { Some(refusal) } else { None }
    })
}

#[test]
fn a_late_first_try_has_no_effect_after_its_retry_was_sent_to_a_transaction_r46() {
    assert_caught(&["a retry sent away without a fence"], || {
        let mut host = alone();
        for script in [Script(true, true), Script(false, false)] {
            host.ask(
                "k",
                Ask::Update { update: Update(Arc::new(script)), request: Some((7, 128)) },
            );
        }
        get(&mut host) == Some(Reply::Value(None))
    });
}

#[test]
fn writes_of_the_same_round_do_not_overtake_an_update_that_was_sent_to_a_transaction_r46() {
    assert_caught(&["an update that was sent away overtaken"], || {
        let scripts = [128, 129, 255, 256].map(|number| (Script(number == 128, false), number));
        let stopped = Some(Refusal::Stopped);
        refusals(scripts) == [Some(Refusal::Left(Exit::Time)), stopped, stopped, None]
    });
}

#[test]
fn a_put_does_not_overtake_a_script_that_was_sent_to_a_transaction_in_a_slow_step_r46() {
    // Without syncs and replicas, the put takes the short path.
    for is_durable_when_written in [false, true] {
        let config = Config { is_durable_when_written, ..Config::default() };
        let mut host =
            Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, &[], None))]);
        let update = Update(Arc::new(Script(true, false)));
        let reply = host.ask("k", Ask::Update { update, request: Some((7, 128)) });
        assert_eq!(reply, Some(Reply::Refused(Refusal::Left(Exit::Time))));
        host.now = host.now + ms(1500);
        host.wait(ms(800));

        let mut behind = put(b"v");
        let Ask::Put { request, .. } = &mut behind else { unreachable!() };
        *request = Some((7, 129));
        assert_eq!(host.ask("k", behind.clone()), Some(Reply::Refused(Refusal::Stopped)));
        // A try whose reply was lost is repeated with the same number, and must not be refused
        // forever.
        host.wait(ms(200));
        host.ask("k", behind);
        assert!(matches!(get(&mut host), Some(Reply::Value(Some(_)))));
    }
}

#[test]
fn a_new_primary_has_the_reply_to_an_update_that_is_sent_again_r47() {
    assert_caught(&["a reply that is not recorded"], || {
        let mut host = alone();
        let [first, second] = [false, true].map(|is_retry| {
            let update = Update(Arc::new(Script(false, is_retry)));
            Ask::Update { update, request: Some((7, 128)) }
        });
        let reply = host.ask("k", first);
        begin_term(&mut host);
        matches!(reply, Some(Reply::Updated { .. })) && host.ask("k", second) == reply
    });
}

#[test]
fn a_slot_keeps_1024_votes_and_as_many_commits_and_not_one_more() {
    let resolve: fn(Name) -> Step = |name| Step::Resolve(name, true);
    for (step, end) in [(vote as fn(u64, &str) -> Step, resolve), (commit, Step::Forget)] {
        let mut host = alone();
        let take_place = |host: &mut Host, number: u64| {
            host.actions.clear();
            ask(host, lock(number, &number.to_string()));
            reply(host, step(number, &number.to_string())).unwrap()
        };
        assert!((0..1024).all(|number| take_place(&mut host, number).answer() == YES.as_ref()));
        assert_eq!(take_place(&mut host, 1024), Reply::Refused(Refusal::Busy));
        assert_eq!(ask(&mut host, end(name(500))), YES);
        assert_eq!(take_place(&mut host, 1025).answer(), YES.as_ref());
    }
}

/// Checks that a value survives encoding and decoding, and that no similar bytes make the decoder
/// panic.
fn assert_decoded<T: Wire + PartialEq + std::fmt::Debug>(value: T) {
    let bytes = value.to_bytes();
    assert_eq!(T::from_bytes(&bytes), Some(value));
    assert_eq!(T::from_bytes(&[&bytes[..], &[0]].concat()), None);
    for at in 0..bytes.len() {
        assert_eq!(T::from_bytes(&bytes[..at]), None, "cut at {at}");
        // The huge numbers check that the decoder allocates no memory for an absurd length or
        // count.
        let huge = [u64::MAX, 1 << 40].map(|number| number.to_bytes());
        for other in (0..=u8::MAX).map(|byte| vec![byte]).chain(huge) {
            let decoded = T::from_bytes(&[&bytes[..at], &other, &bytes[at + 1..]].concat());
            assert_eq!(decoded.as_ref().and_then(|it| T::from_bytes(&it.to_bytes())), decoded);
        }
    }
}

#[test]
fn steps_and_replies_round_trip_and_invalid_bytes_are_rejected() {
    let (name, value) = (Name { run: u64::MAX, number: 300 }, Some(Bytes::from(*b"v")));
    let ends =
        [Step::Renew(name), Step::Resolve(name, true), Step::Decide(name), Step::Forget(name)];
    let steps = [Step::Look(read("k")), lock(1, "k"), vote(1, "k"), commit(1, "k")];
    steps.into_iter().chain(ends).for_each(assert_decoded);
    let found =
        Found { version: Lsn(9), is_live: true, value: value.clone(), expires_at_ms: Some(1) };
    let answers = [Answer::Found(vec![found], 3), Answer::Large(1 << 30), Answer::Repeated(value)];
    let answers = answers.into_iter().chain([Answer::Yes, Answer::No, Answer::Undecided]);
    let others = [Reply::Refused(Refusal::SlotOverflow), Reply::Unknown];
    answers.map(|answer| Reply::answered(answer, true)).chain(others).for_each(assert_decoded);
    assert_eq!(u64::from_bytes(&[0x80; 11]), None, "a number without an end");
    assert_eq!(SlotId::from_bytes(&u64::from(hashring::SLOT_COUNT).to_bytes()), None);
}

#[test]
fn a_tombstone_below_the_floor_does_not_hide_that_newer_ones_may_have_gone_r45() {
    assert_caught(&["an old tombstone taken for the last"], || {
        let mut host = alone();
        host.ask("k", put(b"v"));
        host.ask("k", Ask::Delete { request: None });
        host.ask("later", put(b"v"));
        let floor = host.storage.newest(slot(0), b"later").unwrap().lsn;
        host.storage.raise_tombstone_floors(&[(slot(0), floor)]);
        let Some(Answer::Found(found, _)) = ask(&mut host, lock(1, "k")) else { return false };
        found == [Found { version: floor, ..Found::default() }]
    });
}

#[test]
fn a_vote_is_not_stuck_while_its_long_attempt_is_heard_r61() {
    assert_caught(&["a vote stuck although it is prolonged"], || {
        let mut host = alone();
        take(&mut host, [lock(1, "k"), Step::Prolong(name(1)), vote(1, "k")]);
        for _ in 0..10 {
            host.wait(ms(300));
            ask(&mut host, Step::Prolong(name(1)));
        }
        let has_asked = host.actions.iter().any(|action| matches!(action, Action::Settle(_)));
        let replies = [host.ask("k", put(b"v")), reply(&mut host, lock(2, "k"))];
        host.wait(ms(2000));
        assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::Locked)));
        !has_asked && replies.iter().all(|it| *it == Some(Reply::Refused(Refusal::Occupied)))
    });
}

#[test]
fn only_a_long_attempt_that_has_not_read_an_expired_value_may_delete_it_r61() {
    for (age, len_max, answer) in [(0, None, YES), (0, Some(100), NO), (1, None, NO)] {
        let mut host = alone();
        let value = Bytes::from(*b"old");
        host.ask("k", Ask::Put { value, expires_at_ms: Some(5), condition: None, request: None });
        let Step::Lock(first) = lock(1, "k") else { unreachable!() };
        ask(&mut host, Step::Lock(Lock { age, read: Read { len_max, ..read("k") }, ..first }));
        host.storage.inner.set_clock(5);
        let delete = Edit { value: None, ..edit("k") };
        assert_eq!(ask(&mut host, Step::Vote(name(1), slot(1), vec![delete])), answer);
    }
}

#[test]
fn pages_are_staged_only_under_the_lock_of_their_owner_r63() {
    assert_caught(&["pages staged without a lock"], || {
        let mut host = alone();
        let page = Edit { key: record_names::PagesId(1).page(1).into(), ..edit("") };
        let stage = Step::Stage(name(2), Bytes::from(*b"k"), vec![page]);
        ask(&mut host, lock(2, "k"));
        assert_eq!(ask(&mut host, stage.clone()), YES);
        ask(&mut host, lock(1, "k"));
        ask(&mut host, stage) == NO
    });
}

#[test]
fn staged_pages_wait_at_a_full_disk_only_if_eviction_can_make_space_r93() {
    for (can_evict, expected) in [(true, Refusal::Occupied), (false, Refusal::Full)] {
        let mut host = alone();
        host.machine.note_evictable(can_evict);
        ask(&mut host, lock(1, "k"));
        host.storage.is_low = true;
        let page = Edit { key: record_names::PagesId(1).page(1).into(), ..edit("") };
        let stage = Step::Stage(name(1), Bytes::from(*b"k"), vec![page]);
        host.ask("", Ask::Step(Box::new(stage)));
        assert_eq!(host.last_reply(), Some(Reply::Refused(expected)));
    }
}

fn close_database_0(host: &mut Host) {
    host.change_placements(Placements { closed: Some(0), ..Placements::default() });
}

/// Lets time pass, and returns the counts of the closed database that the server has reported.
fn reported_counts(host: &mut Host) -> Vec<u64> {
    host.wait(ms(100));
    let count = |action: &Action| match action {
        Action::ToEcs(ToEcs::Counted { key_count, .. }) => Some(*key_count),
        _ => None,
    };
    host.actions.iter().filter_map(count).collect()
}

#[test]
fn a_closed_database_takes_no_vote_or_commit_under_an_earlier_lock_and_no_new_lock_r106() {
    assert_caught(
        &["a vote in a closed database", "a closed database that takes requests"],
        || {
            [vote, commit].into_iter().all(|step| {
                let mut host = alone();
                ask(&mut host, lock(1, "k"));
                close_database_0(&mut host);
                ask(&mut host, step(1, "k")) == NO
                    && reply(&mut host, lock(2, "other")) == Some(Reply::Refused(Refusal::Stopped))
            })
        },
    );
}

#[test]
fn a_closed_database_is_counted_when_its_open_vote_is_resolved_r106() {
    assert_caught(&["a count that ignores a vote"], || {
        [true, false].into_iter().all(|is_committed| {
            let mut host = alone();
            take(&mut host, [lock(1, "k"), vote(1, "k")]);
            close_database_0(&mut host);
            let early = reported_counts(&mut host);
            ask(&mut host, Step::Resolve(name(1), is_committed));
            early.is_empty() && reported_counts(&mut host) == [u64::from(is_committed)]
        })
    });
}
