//! Coordinators and one server with four slots, in rounds: limits, and fairness by counts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::router::Outcome;
use cluster::txn::{
    Action, CHANGES_LEN_MAX, Edit, Event, KEY_COUNT_MAX, Name, Names, Plan, Settlement, Step,
    StepId, Transaction, View,
};
use cluster::{Ask, Bytes, Compute, NewState, OpId, Records, Refusal, Reply, SlotId, Update};
use sim::client::slot_of;

use crate::heard::assert_caught;
use crate::host::{Host, ME, held, put, slot};
use crate::reads::ms;

/// Reads its keys, and gives the first ones values of these lengths.
#[derive(Debug)]
struct Script(Vec<Bytes>, Vec<usize>);

impl Compute for Script {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, _: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        for key in &self.0 {
            _ = records.read(records.slot_of(key), key, &mut |_| ());
        }
        for (key, len) in self.0.iter().zip(&self.1) {
            let state = NewState::Value { value: vec![0; *len], expires_at_ms: None };
            records.write(records.slot_of(key), key, state);
        }
        Vec::new()
    }
}

/// Returns keys of a slot. All have the same length.
fn keys_of(index: u16) -> impl Iterator<Item = Bytes> {
    let keys = (10_000..).map(|number: u32| Bytes::from(number.to_string().as_bytes()));
    keys.filter(move |key| slot_of(key, 4) == slot(index))
}

fn key_of(index: u16) -> Bytes {
    keys_of(index).next().unwrap()
}

/// In a round all steps reach the server, it syncs once, and the replies come back.
struct Rounds {
    host: Host,
    /// Each client has a server of its own, and so its own clock.
    names: Vec<Names>,
    clients: BTreeMap<usize, (Transaction, Script)>,
    steps: BTreeMap<OpId, (usize, StepId)>,
    settlements: Vec<(Settlement, Vec<OpId>)>,
    replies: BTreeMap<OpId, Reply>,
    /// The attempts that have asked for locks.
    attempts: BTreeSet<Name>,
    /// What coordinators get in place of the next replies to commits, the last one first.
    mishaps: Vec<Reply>,
}

impl Rounds {
    fn new() -> Self {
        let mut host = Host::new((0..4).map(|at| (slot(at), held(1, ME, &[], None))).collect());
        host.raise_level();
        host.syncs = false;
        let (clients, steps, settlements, replies, attempts) = Default::default();
        let names = (0..16).map(Names::new).collect();
        Self { host, names, clients, steps, settlements, replies, attempts, mishaps: Vec::new() }
    }

    fn send(&mut self, slot: SlotId, step: Step) -> OpId {
        if let Step::Lock(lock) = &step {
            self.attempts.insert(lock.name);
        }
        self.host.send(slot, b"", Ask::Step(Box::new(step)))
    }

    fn settle(&mut self, settlement: Settlement) {
        let ops =
            settlement.steps().into_iter().map(|(slot, step)| self.send(slot, step)).collect();
        self.settlements.push((settlement, ops));
    }

    /// Begins a transaction, and returns its reply if it needs no round.
    fn begin(&mut self, client: usize, script: Script) -> Option<Reply> {
        let plan =
            Plan { keys: script.0.clone(), is_write: !script.1.is_empty(), ..Plan::default() };
        let request = Some((client as u64, self.host.last_op().0));
        self.clients.insert(client, (Transaction::new(Plan { request, ..plan }), script));
        self.step(client, Event::Tick)
    }

    fn step(&mut self, client: usize, event: Event) -> Option<Reply> {
        let (map, now, mut actions) = (self.host.machine.shared_map(), self.host.now, Vec::new());
        let view = View { map: &map, well_at: now, now_ms: 0, names: &self.names[client] };
        self.clients.get_mut(&client)?.0.step(now, event, view, &mut actions);
        for action in actions {
            match action {
                Action::Send(id, _, step) => {
                    let mishap = self.mishaps.pop_if(|_| matches!(step, Step::Commit(_)));
                    let op = self.send(id.slot, step);
                    if let Some(reply) = mishap {
                        return self.step(client, Event::Replied(id, reply));
                    }
                    self.steps.insert(op, (client, id));
                }
                Action::Tell(slot, step) => _ = self.send(slot, step),
                Action::Settle(settlement) => self.settle(settlement),
                Action::Run { .. } => {
                    let (transaction, script) = &self.clients[&client];
                    return self.step(client, Event::Ran(transaction.run(script, &map)));
                }
                Action::WakeAt(_) => {}
                Action::End(Outcome::Replied(reply)) => {
                    self.steps.retain(|_, (of, _)| *of != client);
                    return Some(reply);
                }
                Action::End(Outcome::Large(_)) => unreachable!("memory is claimed"),
            }
        }
        None
    }

    /// Plays a round, and returns the clients that it has answered.
    fn play(&mut self) -> Vec<(usize, Reply)> {
        self.host.wait(ms(1));
        self.host.step(cluster::Event::Durable(cluster::Storage::appended(&self.host.storage)));
        self.deliver()
    }

    /// Does that without a sync.
    fn deliver(&mut self) -> Vec<(usize, Reply)> {
        let mut ended = Vec::new();
        for action in std::mem::take(&mut self.host.actions) {
            match action {
                cluster::Action::Settle(settlement) => self.settle(settlement),
                cluster::Action::Reply(op, reply) => match self.steps.remove(&op) {
                    Some((client, id)) => {
                        let reply = self.step(client, Event::Replied(id, reply));
                        ended.extend(reply.map(|reply| (client, reply)));
                    }
                    None => _ = self.replies.insert(op, reply),
                },
                _ => {}
            }
        }
        for (settlement, ops) in std::mem::take(&mut self.settlements) {
            match ops.iter().map(|op| self.replies.get(op).cloned()).collect::<Option<Vec<_>>>() {
                Some(replies) => {
                    settlement.next(&replies).into_iter().for_each(|it| self.settle(it))
                }
                None => self.settlements.push((settlement, ops)),
            }
        }
        ended
    }
}

fn refusal_in(reply: &Reply) -> Option<Refusal> {
    match reply {
        Reply::Updated { .. } => None,
        Reply::Refused(refusal) => Some(*refusal),
        other => panic!("{other:?}"),
    }
}

/// Runs a script as a transaction, and returns why it is refused, if it is.
fn refusal_of(script: Script) -> Option<Refusal> {
    let mut rounds = Rounds::new();
    let early = rounds.begin(0, script);
    refusal_in(&early.or_else(|| (0..9).find_map(|_| Some(rounds.play().pop()?.1))).unwrap())
}

#[test]
fn a_transaction_has_1024_keys_and_not_one_more() {
    for (more, refusal) in [(0, None), (1, Some(Refusal::TooManyKeys))] {
        for write_count in [0, KEY_COUNT_MAX] {
            let keys = keys_of(0).take(KEY_COUNT_MAX / 2 + more);
            let keys = keys.chain(keys_of(1).take(KEY_COUNT_MAX / 2)).collect();
            assert_eq!(refusal_of(Script(keys, vec![1; write_count])), refusal);
        }
    }
}

#[test]
fn changes_of_several_keys_have_15_mib_and_not_one_byte_more() {
    let empty = Edit { key: key_of(0), value: None, expires_at_ms: None };
    let len = CHANGES_LEN_MAX / 2 - empty.byte_len();
    for (more, refusal) in [(0, None), (1, Some(Refusal::TooManyBytes))] {
        let lens = vec![len, len + more];
        assert_eq!(refusal_of(Script(vec![key_of(0), key_of(1)], lens.clone())), refusal);
        let (mut host, script) = (Rounds::new().host, Script(keys_of(0).take(2).collect(), lens));
        let ask = Ask::Update { update: Update(Arc::new(script)), request: None };
        host.syncs = true;
        let op = host.send(slot(0), &key_of(0), ask);
        assert_eq!(refusal_in(&host.reply(op).unwrap()), refusal, "in one slot");
    }
}

#[test]
fn a_slot_that_was_only_read_votes_too_r40() {
    assert_caught(&["no vote for what was read"], || {
        let mut rounds = Rounds::new();
        rounds.begin(0, Script(vec![key_of(0), key_of(1)], vec![1]));
        let (_, reply) = (0..9).find_map(|_| rounds.play().pop()).unwrap();
        let counts = rounds.host.machine.transaction_counts(rounds.host.now);
        refusal_in(&reply).is_none() && counts.vote_count == 1
    });
}

#[test]
fn an_attempt_without_changes_keeps_all_locks_until_what_it_has_read_is_committed_r40() {
    assert_caught(&["locks ended while a read is pending"], || {
        let (mut rounds, keys) = (Rounds::new(), vec![key_of(0), key_of(1)]);
        rounds.host.send(slot(0), &key_of(0), put(b"pending"));
        let plan = Plan { keys: keys.clone(), is_write: true, ..Plan::default() };
        rounds.clients.insert(0, (Transaction::new(plan), Script(keys, Vec::new())));
        rounds.step(0, Event::Tick);
        assert!((0..9).all(|_| rounds.deliver().is_empty()));
        let holder_count = rounds.host.machine.transaction_counts(rounds.host.now).holder_count;
        let (_, reply) = (0..9).find_map(|_| rounds.play().pop()).unwrap();
        refusal_in(&reply).is_none() && holder_count == 2
    });
}

#[test]
fn a_commit_whose_reply_is_lost_is_sent_until_it_is_answered_and_counts_once_r41() {
    assert_caught(&["a lost commit given up"], || {
        let mut rounds = Rounds::new();
        rounds.mishaps = vec![Reply::Refused(Refusal::Stopped), Reply::Unknown];
        rounds.begin(0, Script(vec![key_of(0), key_of(1)], vec![1, 1]));
        let play = |_| rounds.play().pop().map(|it| it.1).or_else(|| rounds.step(0, Event::Tick));
        let reply = (0..9).find_map(play).unwrap();
        let counts = rounds.host.machine.transaction_counts(rounds.host.now);
        refusal_in(&reply).is_none() && counts.commit_count == 1
    });
}

/// Lets clients change two of four keys again and again. Returns the commits of each, and all attempts.
fn contend(client_count: usize) -> (Vec<usize>, usize) {
    let (mut rounds, mut rng) = (Rounds::new(), fastrand::Rng::with_seed(1));
    let mut begin = |rounds: &mut Rounds, client| {
        let keys = rng.choose_multiple(0..4, 2).into_iter().map(key_of).collect();
        rounds.begin(client, Script(keys, vec![1, 1]));
    };
    (0..client_count).for_each(|client| begin(&mut rounds, client));
    let mut commit_counts = vec![0; client_count];
    for _ in 0..1_500 {
        for (client, reply) in rounds.play() {
            assert_eq!(refusal_in(&reply), None);
            commit_counts[client] += 1;
            begin(&mut rounds, client);
        }
    }
    (commit_counts, rounds.attempts.len())
}

#[test]
fn sixteen_clients_that_want_two_of_four_keys_get_half_of_what_one_gets_and_share_it_r44() {
    let (alone_count, (counts, attempt_count)) = (contend(1).0[0], contend(16));
    let sum: usize = counts.iter().sum();
    let told = format!("{counts:?} in {attempt_count} attempts, and {alone_count} alone");
    assert!(alone_count > 0 && 2 * sum >= alone_count && attempt_count <= 2 * sum, "{told}");
    assert!(counts.iter().all(|count| 2 * 16 * count >= sum), "{told}");
}

/// Returns whether a script ends soon although one of its keys is written in every round.
fn ends_beside_writes(lens: Vec<usize>) -> bool {
    let mut rounds = Rounds::new();
    rounds.begin(0, Script(vec![key_of(0), key_of(1)], lens));
    (0..12).any(|_| {
        rounds.host.send(slot(1), &key_of(1), put(b"hot"));
        rounds.play().iter().any(|(_, reply)| refusal_in(reply).is_none())
    })
}

#[test]
fn a_key_that_is_written_all_the_time_starves_no_script_and_no_snapshot_r45() {
    assert!(ends_beside_writes(vec![1]) && ends_beside_writes(vec![1, 1]));
    assert_caught(&["a snapshot that never takes locks"], || ends_beside_writes(vec![]));
}
