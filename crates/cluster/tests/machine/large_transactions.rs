//! Counts the runs and steps of transactions that use many keys, undeclared keys or pages.

use std::fmt;
use std::sync::Arc;

use bitcask::reserved::PREFIX;
use cluster::execution_paths::Budget;
use cluster::router::TryOutcome;
use cluster::txn::{
    Answer, CopyCheck, Edit, Found, Names, Need, Plan, Read, RunHost, Step, Supply, Transaction,
    TxnAction, TxnEvent, TxnView, VotePart,
};
use cluster::{
    Ask, Bytes, Compute, Lsn, NewState, Records, Refusal, Reply, SlotId, Storage as _, Time,
};
use record_names::{Cut, PagesId, Subtree};
use sim::workloads::client::slot_of;

use crate::heard::assert_caught;
use crate::host::{Host, put, slot};
use crate::reads::ms;
use crate::rounds::{Rounds, key_of, keys_of, refusal_in};
use crate::votes::{ask, lock, name, take};

struct Function<F>(F);

impl<F> fmt::Debug for Function<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Function")
    }
}

impl<F: Fn(&mut dyn Records) + Send + Sync> Compute for Function<F> {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, _: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        self.0(records);
        Vec::new()
    }
}

fn get(records: &mut dyn Records, key: &[u8]) -> Option<Vec<u8>> {
    let mut value = None;
    let slot = records.slot_of(key);
    records.read(slot, key, &mut |found| value = found.map(|it| it.value.to_vec())).ok()?;
    value
}

fn set(records: &mut dyn Records, key: &[u8], value: &[u8]) {
    let state = NewState::Value { value: value.to_vec(), expires_at_ms: None };
    records.write(records.slot_of(key), key, state);
}

impl Rounds {
    /// Executes a function that declares only the first key of slot 0, and lets its transaction
    /// settle.
    fn execute(&mut self, function: impl Fn(&mut dyn Records) + Send + Sync + 'static) -> Reply {
        let plan = Plan { keys: vec![key_of(0)], is_write: true, ..Plan::default() };
        assert_eq!(self.begin_with(0, plan, Arc::new(Function(function))), None);
        let (_, reply) = (0..1000).find_map(|_| self.play().pop()).unwrap();
        for _ in 0..3 {
            self.play();
        }
        reply
    }

    fn store(&mut self, key: &[u8], value: &[u8]) {
        self.host.send(slot_of(key, 4), key, put(value));
        self.play();
    }

    fn stored(&self, key: &[u8]) -> Option<Bytes> {
        self.host.storage.read(slot_of(key, 4), key)?.value
    }

    /// Stores a collection under the first key of slot 0.
    fn store_collection(&mut self, page_count: u64, page_len: usize) {
        self.store(&key_of(0), &head());
        for number in 1..=page_count {
            self.store(&id().page(number), &vec![1; page_len]);
        }
    }

    /// Returns the record names in each batch of pages that was staged (stored ahead of the
    /// commit).
    fn staged(&self) -> Vec<Vec<Bytes>> {
        let mut batches = Vec::new();
        for step in self.waves.iter().flatten() {
            if let Step::Stage(_, _, pages) = step {
                batches.push(pages.iter().map(|page| page.key.clone()).collect());
            }
        }
        batches
    }
}

fn id() -> PagesId {
    PagesId::new(&key_of(0), 7)
}

fn head() -> Vec<u8> {
    [&PREFIX[..], &[1], &id().0.to_be_bytes()].concat()
}

/// Writes a collection of twenty pages over the first key of slot 0.
fn write_collection(records: &mut dyn Records) {
    get(records, &key_of(0));
    for number in 1..=20 {
        set(records, &id().page(number), &[2; 100]);
    }
    set(records, &id().anchor(), &key_of(0));
    set(records, &key_of(0), &head());
}

fn write_keys(count: usize) -> impl Fn(&mut dyn Records) {
    move |records| {
        for key in (0..4).flat_map(|slot| keys_of(slot).take(count / 4)) {
            get(records, &key);
            set(records, &key, b"new");
        }
    }
}

#[test]
fn a_run_whose_guesses_are_right_is_the_only_one_r60() {
    let mut rounds = Rounds::new();
    assert_eq!(refusal_in(&rounds.execute(write_keys(2000))), None);
    // The transaction takes four round trips: locks, validation, votes and commit.
    assert_eq!((rounds.run_count, rounds.waves.len()), (1, 4));
}

#[test]
fn a_few_keys_without_a_local_copy_are_locked_on_first_use_without_a_second_run_r60() {
    for (key_count, run_count) in [(16, 1), (17, 2)] {
        let mut rounds = Rounds::new();
        rounds.has_copies = false;
        for key in keys_of(1).take(key_count) {
            rounds.store(&key, b"present");
        }
        rounds.execute(move |records| {
            keys_of(1).take(key_count).for_each(|key| _ = get(records, &key));
        });
        assert_eq!(rounds.run_count, run_count, "{key_count} keys");
    }
}

#[test]
fn a_guess_with_the_right_bytes_and_another_version_is_wrong_r60() {
    assert_caught(&["a guess validated by its bytes"], || {
        let mut rounds = Rounds::new();
        rounds.store(&key_of(1), b"same");
        let value = Some(Bytes::from(*b"same"));
        let old = Found { version: Lsn(1), is_live: true, value, expires_at_ms: None };
        rounds.own_copy.insert(key_of(1), old);
        rounds.execute(|records| _ = get(records, &key_of(1)));
        rounds.run_count == 2
    });
}

#[test]
fn a_chain_of_keys_takes_three_runs_and_a_round_trip_for_each_key_r60() {
    assert_caught(&["a third run that guesses", "a guess that is not validated"], || {
        [10, 100].into_iter().all(|count| {
            let mut rounds = Rounds::new();
            let keys: Vec<_> = keys_of(1).take(count).collect();
            for pair in keys.windows(2) {
                rounds.store(&pair[0], &pair[1]);
            }
            rounds.execute(|records| {
                let mut key = key_of(1).to_vec();
                while let Some(next) = get(records, &key) {
                    key = next;
                }
                set(records, &key_of(0), &key);
            });
            rounds.stored(&key_of(0)).as_ref() == keys.last()
                && rounds.run_count == 3
                && rounds.waves.len() == count + 3
        })
    });
}

#[test]
fn a_run_waits_for_pages_and_fetches_the_announced_ones_together_r53() {
    // Pages of 100 KB are fetched ten at a time, each time after an answer that gives their size.
    for (page_count, page_len, read_count) in [(40, 100, 1), (400, 100, 10), (40, 100_000, 10)] {
        let mut rounds = Rounds::new();
        rounds.store_collection(page_count, page_len);
        let reply = rounds.execute(move |records| {
            get(records, &key_of(0));
            for numbers in (1..=page_count).collect::<Vec<_>>().chunks(40) {
                records.read_ahead(id(), numbers);
                for number in numbers {
                    assert_eq!(get(records, &id().page(*number)).unwrap().len(), page_len);
                }
            }
        });
        assert_eq!((refusal_in(&reply), rounds.run_count), (None, 1));
        assert!(rounds.waves.len() <= read_count + 2, "{} waves", rounds.waves.len());
    }
}

#[test]
fn ten_times_the_keys_take_ten_times_the_steps_and_no_larger_waves_r62() {
    assert_caught(&["all steps sent at once"], || {
        let key_count = |step: &Step| match step {
            Step::Lock(lock) => lock.read.keys.len(),
            Step::Vote(_, _, edits) => edits.len(),
            _ => 0,
        };
        let [few, many] = [800, 8000].map(|count| {
            let mut rounds = Rounds::new();
            assert_eq!(refusal_in(&rounds.execute(write_keys(count))), None);
            assert!(keys_of(3).take(count / 4).all(|key| rounds.stored(&key).is_some()));
            rounds.waves
        });
        let mut counts = many.iter().map(|wave| wave.iter().map(key_count).sum::<usize>());
        many.concat().len() <= 10 * few.concat().len()
            && counts.all(|count| count <= Budget::USUAL.wave_count)
    });
}

#[test]
fn the_keys_of_a_transaction_may_use_up_to_the_byte_limit_and_no_more_r62() {
    for (less, refusal) in [(0, None), (1, Some(Refusal::TooMuchUsed))] {
        let mut rounds = Rounds::new();
        rounds.budget.used_len = 40 * (256 + key_of(0).len()) - less;
        assert_eq!(refusal_in(&rounds.execute(write_keys(40))), refusal);
        assert_eq!(rounds.stored(&key_of(0)).is_some(), refusal.is_none());
    }
}

#[test]
fn a_long_transaction_whose_resolution_is_lost_stays_committed_r62() {
    assert_caught(&["a commit aborted for a lost resolution"], || {
        let mut rounds = Rounds::new();
        rounds.budget.wave_count = 1;
        rounds.loses_resolutions = true;
        let reply = rounds.execute(write_keys(4));
        refusal_in(&reply).is_none() && (0..4).all(|slot| rounds.stored(&key_of(slot)).is_some())
    });
}

#[test]
fn a_large_new_collection_stages_its_anchor_first_and_commits_with_its_head_r63() {
    assert_caught(&["pages staged before their anchor"], || {
        let mut rounds = Rounds::new();
        rounds.budget.piece_len = 1000;
        rounds.execute(write_collection);
        let Some(Step::Commit(commit)) = rounds.waves.concat().pop() else { panic!("no commit") };
        assert_eq!(commit.edits.len(), 1);
        assert!((1..=20).all(|number| rounds.stored(&id().page(number)).is_some()));
        rounds.staged().len() == 5 && *rounds.staged()[0][0] == *id().anchor()
    });
}

#[test]
fn pages_that_a_stored_head_refers_to_are_not_staged_r63() {
    assert_caught(&["a stored collection staged"], || {
        let mut rounds = Rounds::new();
        rounds.budget.piece_len = 1000;
        rounds.store_collection(20, 100);
        refusal_in(&rounds.execute(write_collection)).is_none() && rounds.staged().is_empty()
    });
}

#[test]
fn a_cut_is_not_staged_because_an_abort_would_leave_it_to_the_sweep_r64() {
    let mut rounds = Rounds::new();
    rounds.budget.piece_len = 100;
    rounds.store_collection(1, 100);
    let reply = rounds.execute(|records| {
        get(records, &key_of(0));
        let cut = Cut { id: id(), subtrees: vec![Subtree { level: 0, page: 1 }] };
        set(records, &PagesId::new(&key_of(0), 8).anchor(), &cut.to_bytes());
        set(records, &key_of(0), &head());
    });
    assert!(refusal_in(&reply).is_none() && rounds.staged().is_empty());
}

#[test]
fn a_blocked_client_waits_only_briefly_for_the_locks_of_a_silent_server_r57() {
    for (is_brief, limit_ms) in [(true, 400), (false, 4000)] {
        let map = Rounds::new().host.machine.shared_map();
        let names = Names::new(1);
        let view = TxnView { map: &map, well_at: Time(0), now_ms: 0, names: &names };
        let plan = Plan { keys: vec![key_of(0), key_of(1)], is_write: true, ..Plan::default() };
        let mut transaction = Transaction::new(plan);
        if is_brief {
            transaction.mark_blocked();
        }
        let ended_ms = (0..9000).step_by(100).find(|time_ms| {
            let mut actions = Vec::new();
            transaction.step(Time(0) + ms(*time_ms), TxnEvent::Tick, view, &mut actions);
            matches!(actions.last(), Some(TxnAction::End(TryOutcome::Replied(Reply::Refused(_)))))
        });
        assert_eq!(ended_ms, Some(limit_ms));
    }
}

/// A `RunHost` that reads from its server's copy while that copy has pending writes. It cannot wait
/// for other servers.
struct BusyCopy<'a>(&'a mut Host);

impl RunHost for BusyCopy<'_> {
    fn read_copy(&mut self, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer> {
        let CopyCheck::Busy(head) = check else { return None };
        self.0.machine.read_busy_copy(self.0.now, slot, read, head, &mut self.0.storage)
    }

    fn wait(&mut self, _: Need) -> Option<Supply> {
        None
    }
}

/// A `RunHost` that counts the reads of its copy. The copy has a collection's head of the given
/// version, and pages of equal length.
struct CountedCopy {
    head_version: Lsn,
    page_len: usize,
    read_count: usize,
}

impl RunHost for CountedCopy {
    fn read_copy(&mut self, _: SlotId, read: &Read, _: CopyCheck) -> Option<Answer> {
        self.read_count += 1;
        if let Some(len) = read.len_above_limit(|_| self.page_len) {
            return Some(Answer::Large(len));
        }
        let find = |name: &Bytes| {
            let value = id().number_in(name).map_or_else(head, |it| vec![it.to_le_bytes()[0]]);
            let value = Some(value.into());
            Found { version: self.head_version, is_live: true, value, expires_at_ms: None }
        };
        Some(Answer::Found(read.keys.iter().map(find).collect(), 0))
    }

    fn wait(&mut self, _: Need) -> Option<Supply> {
        None
    }
}

#[test]
fn short_pages_that_are_announced_are_read_together_from_a_copy_with_the_same_head_r53() {
    let numbers: Vec<u64> = (1..=23).collect();
    // Together with the head, pages of 2 KiB just reach the limit.
    for (page_len, is_same_head, read_count) in
        [(2048, true, 1), (2049, true, 1 + 23), (100, false, 3)]
    {
        let map = Rounds::new().host.machine.shared_map();
        let names = Names::new(2);
        let view = TxnView { map: &map, well_at: Time(0), now_ms: 0, names: &names };
        let mut read = Transaction::new(Plan { keys: vec![key_of(0)], ..Plan::default() });
        let mut actions = Vec::new();
        read.step(Time(0), TxnEvent::Tick, view, &mut actions);
        let Some(TxnAction::Send(step_id, _, look)) = actions.first().cloned() else { panic!() };
        let mut rounds = Rounds::new();
        rounds.store_collection(0, 0);
        let reply = rounds.host.ask("", Ask::Step(Box::new(look))).unwrap();
        read.step(Time(0), TxnEvent::Replied(step_id, reply), view, &mut actions);

        let stored = rounds.host.storage.read(slot_of(&key_of(0), 4), &key_of(0)).unwrap();
        let head_version = if is_same_head { stored.lsn } else { Lsn(0) };
        let mut copy = CountedCopy { head_version, page_len, read_count: 0 };
        read.begin_run().run_with(map.ring(), &mut copy, &mut |records| {
            assert_eq!(get(records, &key_of(0)), Some(head()));
            records.read_ahead(id(), &numbers);
            for number in &numbers {
                let expected = is_same_head.then(|| vec![number.to_le_bytes()[0]]);
                assert_eq!(get(records, &id().page(*number)), expected);
            }
            Vec::new()
        });
        assert_eq!(copy.read_count, read_count, "pages of {page_len} bytes");
    }
}

#[test]
fn a_read_with_the_old_head_gets_no_page_of_a_vote_that_is_half_resolved_r53() {
    assert_caught(&["a page read between the parts of a vote"], || {
        let mut rounds = Rounds::new();
        rounds.store_collection(1, 100);
        let host = &mut rounds.host;
        host.syncs = true;

        // A read without locks gets the head.
        let map = host.machine.shared_map();
        let names = Names::new(2);
        let view = TxnView { map: &map, well_at: host.now, now_ms: 0, names: &names };
        let mut read = Transaction::new(Plan { keys: vec![key_of(0)], ..Plan::default() });
        let mut actions = Vec::new();
        read.step(host.now, TxnEvent::Tick, view, &mut actions);
        let Some(TxnAction::Send(step_id, _, look)) = actions.first().cloned() else { panic!() };
        let reply = host.ask("", Ask::Step(Box::new(look))).unwrap();
        read.step(host.now, TxnEvent::Replied(step_id, reply), view, &mut actions);

        // Another attempt changes the page and the head, and its first part is resolved.
        let part = |key: &[u8], value: Vec<u8>| {
            let edit = Edit { key: key.into(), value: Some(value.into()), expires_at_ms: None };
            Step::VotePart(name(1), slot(1), VotePart { read: Vec::new(), edits: vec![edit] })
        };
        take(host, [lock(1, str::from_utf8(&key_of(0)).unwrap())]);
        take(host, [part(&id().page(1), b"new".into()), part(&key_of(0), head())]);
        assert_eq!(ask(host, Step::Resolve(name(1), true)), Some(Answer::Undecided));

        let mut page = None;
        read.begin_run().run_with(map.ring(), &mut BusyCopy(host), &mut |records| {
            assert_eq!(get(records, &key_of(0)), Some(head()));
            page = get(records, &id().page(1));
            Vec::new()
        });
        page.is_none()
    });
}
