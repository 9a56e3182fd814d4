//! A test harness: coordinators and one server with four slots exchange transaction steps in
//! rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::execution_paths::Budget;
use cluster::router::TryOutcome;
use cluster::txn::{
    Answer, CopyCheck, Found, Name, Names, Need, Plan, Read, RunHost, Settlement, Step, StepId,
    Supply, Transaction, TxnAction, TxnEvent, TxnView,
};
use cluster::{Ask, Bytes, Compute, NewState, OpId, Records, Refusal, Reply, SlotId};
use sim::workloads::client::slot_of;

use crate::host::{Host, ME, held, slot};
use crate::reads::ms;

/// A script that reads its keys, and sets the first of them to values of the given lengths.
#[derive(Debug)]
pub struct Script(pub Vec<Bytes>, pub Vec<usize>);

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
pub fn keys_of(index: u16) -> impl Iterator<Item = Bytes> {
    let keys = (10_000..).map(|number: u32| Bytes::from(number.to_string().as_bytes()));
    keys.filter(move |key| slot_of(key, 4) == slot(index))
}

pub fn key_of(index: u16) -> Bytes {
    keys_of(index).next().unwrap()
}

/// Runs transactions in rounds. In one round, all steps reach the server, the server syncs once,
/// and the replies come back.
pub struct Rounds {
    pub host: Host,
    /// The source of attempt names for each client. Each client has a server of its own, and so its
    /// own clock.
    names: Vec<Names>,
    clients: BTreeMap<usize, (Transaction, Arc<dyn Compute>)>,
    steps: BTreeMap<OpId, (usize, StepId)>,
    settlements: Vec<(Settlement, Vec<OpId>)>,
    replies: BTreeMap<OpId, Reply>,
    /// The attempts that have asked for locks.
    pub attempts: BTreeSet<Name>,
    /// Replies that coordinators receive instead of the next replies to commits. The last entry is
    /// used first.
    pub faults: Vec<Reply>,
    /// Whether the resolutions that coordinators wait for get lost.
    pub loses_resolutions: bool,
    pub budget: Budget,
    /// The values that coordinators guess from their own copies.
    pub own_copy: BTreeMap<Bytes, Found>,
    /// Whether the coordinators' servers are members of the slots.
    pub has_copies: bool,
    supplies: Vec<Option<Supply>>,
    /// The steps that coordinators have sent, grouped into waves. A wave's steps are sent together
    /// and awaited together.
    pub waves: Vec<Vec<Step>>,
    pub run_count: usize,
}

impl Rounds {
    pub fn new() -> Self {
        let mut host = Host::new((0..4).map(|at| (slot(at), held(1, ME, &[], None))).collect());
        host.syncs = false;
        let (clients, steps, settlements, replies, attempts) = Default::default();
        let names = (0..16).map(Names::new).collect();
        Self {
            host,
            names,
            clients,
            steps,
            settlements,
            replies,
            attempts,
            faults: Vec::new(),
            loses_resolutions: false,
            budget: Budget::USUAL,
            own_copy: BTreeMap::new(),
            has_copies: true,
            supplies: Vec::new(),
            waves: Vec::new(),
            run_count: 0,
        }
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
    pub fn begin(&mut self, client: usize, script: Script) -> Option<Reply> {
        let plan =
            Plan { keys: script.0.clone(), is_write: !script.1.is_empty(), ..Plan::default() };
        self.begin_with(client, plan, Arc::new(script))
    }

    /// Begins a transaction whose update names its keys itself.
    pub fn begin_with(
        &mut self,
        client: usize,
        plan: Plan,
        compute: Arc<dyn Compute>,
    ) -> Option<Reply> {
        let request = Some((client as u64, self.host.last_op().0));
        self.clients.insert(
            client,
            (Transaction::with_budget(Plan { request, ..plan }, self.budget), compute),
        );
        self.step(client, TxnEvent::Tick)
    }

    pub fn mark_blocked(&mut self, client: usize) {
        self.clients.get_mut(&client).unwrap().0.mark_blocked();
    }

    pub fn step(&mut self, client: usize, event: TxnEvent) -> Option<Reply> {
        let (map, now, mut actions) = (self.host.machine.shared_map(), self.host.now, Vec::new());
        let now_ms = cluster::Storage::now_ms(&self.host.storage);
        let view = TxnView { map: &map, well_at: now, now_ms, names: &self.names[client] };
        self.clients.get_mut(&client)?.0.step(now, event, view, &mut actions);
        let mut wave = Vec::new();
        for action in &actions {
            if let TxnAction::Send(_, _, step) = action {
                wave.push(step.clone());
            }
        }
        if !wave.is_empty() {
            self.waves.push(wave);
        }
        for action in actions {
            match action {
                TxnAction::Send(id, _, Step::Resolve(_, true)) if self.loses_resolutions => {
                    return self.step(client, TxnEvent::Replied(id, Reply::Unknown));
                }
                TxnAction::Send(id, _, step) => {
                    let fault = self.faults.pop_if(|_| matches!(step, Step::Commit(_)));
                    let op = self.send(id.slot, step);
                    if let Some(reply) = fault {
                        return self.step(client, TxnEvent::Replied(id, reply));
                    }
                    self.steps.insert(op, (client, id));
                }
                TxnAction::Tell(slot, step) => _ = self.send(slot, step),
                TxnAction::Settle(settlement) => self.settle(settlement),
                TxnAction::Run { .. } => {
                    self.run_count += 1;
                    let (transaction, compute) = self.clients.get_mut(&client).unwrap();
                    let compute = Arc::clone(compute);
                    let runner = transaction.begin_run();
                    let host = &mut Waiting { rounds: self, client };
                    let ran = runner.run_with(map.ring(), host, &mut |records| {
                        compute.run(slot(0), b"", records)
                    });
                    return self.step(client, TxnEvent::Ran(ran));
                }
                TxnAction::Resume(supply) => self.supplies.push(supply),
                TxnAction::WakeAt(_) => {}
                TxnAction::Gather => unreachable!("it is no group"),
                TxnAction::End(TryOutcome::Replied(reply)) => {
                    self.steps.retain(|_, (of, _)| *of != client);
                    return Some(reply);
                }
                TxnAction::Claim(_) | TxnAction::End(TryOutcome::Large(_)) => {
                    unreachable!("memory is claimed")
                }
            }
        }
        None
    }

    /// Plays a round, and returns the clients that it has answered.
    pub fn play(&mut self) -> Vec<(usize, Reply)> {
        self.host.wait(ms(1));
        self.host.step(cluster::Event::Durable(cluster::Storage::appended(&self.host.storage)));
        self.deliver()
    }

    /// Plays a round without a sync, and returns the clients that it has answered.
    pub fn deliver(&mut self) -> Vec<(usize, Reply)> {
        let mut ended = Vec::new();
        for action in std::mem::take(&mut self.host.actions) {
            match action {
                cluster::Action::Settle(settlement) => self.settle(settlement),
                cluster::Action::Reply(op, reply) => match self.steps.remove(&op) {
                    Some((client, id)) => {
                        let reply = self.step(client, TxnEvent::Replied(id, reply));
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

pub fn refusal_in(reply: &Reply) -> Option<Refusal> {
    match reply {
        Reply::Updated { .. } => None,
        Reply::Refused(refusal) => Some(*refusal),
        other => panic!("{other:?}"),
    }
}

/// A `RunHost` that plays rounds while its run waits. No other transaction may end meanwhile.
struct Waiting<'a> {
    rounds: &'a mut Rounds,
    client: usize,
}

impl RunHost for Waiting<'_> {
    fn has_copy(&mut self, _: SlotId) -> bool {
        self.rounds.has_copies
    }

    fn read_copy(&mut self, _: SlotId, read: &Read, check: CopyCheck) -> Option<Answer> {
        let found = self.rounds.own_copy.get(&read.keys[0])?;
        (check == CopyCheck::None).then(|| Answer::Found(vec![found.clone()], 0))
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        self.rounds.step(self.client, TxnEvent::Needs(need));
        for _ in 0..9 {
            if let Some(supply) = self.rounds.supplies.pop() {
                return supply;
            }
            assert_eq!(self.rounds.play(), []);
        }
        panic!("the run is not resumed");
    }
}
