//! A sequential client. It draws random operations, sends them as the client library would, and
//! records in the history what it knows about their outcomes.
//!
//! ```text
//!            ┌──────────────── refused: back off ────────────────┐
//!            ▼                                                   │
//! idle ──▶ routing ──▶ waiting for attempt n ── done ──▶ idle    │
//!            ▲  │                 │                              │
//!            │  no map, or        ├── lost, silent, unknown ─────┤  (writes: only with a request id)
//!            │  an old one        └── refused ───────────────────┘
//!            └── asks a server for its map
//! ```
//!
//! **What is certain** (P3, R11). An attempt is *open* until it is definitely refused: its reply
//! may still come, and it may still take effect. An operation fails only when no attempt is open.
//! If any attempt succeeds, however late, the operation has succeeded.
//!
//! The replies *condition failed* and *missing* change nothing, so servers need not remember them.
//! If another attempt is open, it may still be executed later, so these replies leave the outcome
//! unknown. A write without a request id is not sent again after an attempt whose outcome is open.
//!
//! **The operations** are drawn in `key_workload.rs`. Most are retried until their deadline. A few
//! writes are not retried, and accept the first definite refusal as their answer. The values of
//! those writes must never be seen. A [reader](Client::reader) reads given keys at the end of the
//! run, each at its primary and at a random member.
//!
//! The client does not model connections. The simulated world delays, breaks and pairs them, and an
//! attempt is one request on one connection.

use std::collections::{BTreeSet, VecDeque};

use cluster::{Ask, Bytes, Condition, Lsn, Map, Refusal, Reply, ServerId, SlotId};
use fastrand::Rng;

use crate::check::history::{History, If, Kind, Operation, Status, Told, Version};
use crate::workloads::key_workload::KeyWorkload;
pub use crate::workloads::key_workload::Mix;

const MS: u64 = 1_000_000;
/// How long a reply may take before the client sends again.
const ATTEMPT_MAX: u64 = 1_500 * MS;
/// How long an operation is retried.
const OPERATION_MAX: u64 = 10_000 * MS;
/// How long an operation is retried once the client has been stopped. The faults are over by then,
/// so the operation should complete, unless its slot has lost its last copy.
const LAST_OPERATION_MAX: u64 = 40_000 * MS;
/// How long a server may take to send its map.
const MAP_MAX: u64 = 200 * MS;
/// The first pause after a refusal. It doubles with each refusal, up to `BACKOFF_MAX`.
const BACKOFF: u64 = 5 * MS;
const BACKOFF_MAX: u64 = 400 * MS;
/// After this many refusals of any kind, the client requests the map again.
const REFUSALS_PER_MAP: u32 = 4;

/// An event for a client.
#[derive(Debug)]
pub enum ClientEvent {
    /// The client's timer has fired. Spurious wake-ups do no harm.
    Wake,
    /// A server answered.
    Reply { attempt: u64, reply: Reply },
    /// The connection broke, could not be made, or timed out.
    Lost { attempt: u64 },
    /// A server sent its map.
    Map(Box<Map>),
}

/// An action for the client's host to execute.
#[derive(Debug, PartialEq, Eq)]
pub enum ClientAction {
    Send { attempt: u64, server: ServerId, slot: SlotId, key: Bytes, ask: Ask },
    AskMap { server: ServerId },
    WakeAt(u64),
}

/// Returns the slot of a key when the ring is divided into `slot_count` equal parts. For a power of
/// two, this is the first bits of the key's token.
pub fn slot_of(key: &[u8], slot_count: u16) -> SlotId {
    let high = record_names::token_of(key).0 >> 64;
    let index = (high * u128::from(slot_count)) >> 64;
    SlotId::new(u16::try_from(index).unwrap()).unwrap()
}

/// Where a read may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Primary,
    AnyMember,
}

/// What an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waits {
    /// The reply to this attempt, until a deadline.
    Reply(u64, u64),
    /// A map, until a deadline.
    Map(u64),
    /// The end of a pause, after which the request is sent again.
    Pause(u64),
}

/// The operation in progress.
#[derive(Debug)]
struct Running {
    number: usize,
    key: Bytes,
    ask: Ask,
    place: Place,
    called_at: u64,
    waits: Waits,
    attempt_first: u64,
    /// Attempts that may still take effect or be answered.
    open: BTreeSet<u64>,
    refusals: u32,
    /// Whether the operation is retried after a definite refusal.
    is_patient: bool,
}

/// The client.
#[derive(Debug)]
pub struct Client {
    id: u32,
    rng: Rng,
    mix: Mix,
    wishes: KeyWorkload,
    slot_count: u16,
    map: Option<Box<Map>>,
    is_stopped: bool,
    /// Keys that a reader still has to read.
    to_read: VecDeque<(Bytes, Place)>,
    running: Option<Running>,
    next_at: u64,
    attempt_next: u64,
    woken_at: Option<u64>,
}

impl Client {
    pub fn new(id: u32, seed: u64, mix: &Mix, slot_count: u16) -> Self {
        let mut rng = Rng::with_seed(seed ^ (u64::from(id) << 40));
        Self {
            id,
            wishes: KeyWorkload::new(id, mix, &mut rng),
            next_at: rng.u64(0..=mix.think),
            rng,
            mix: mix.clone(),
            slot_count,
            map: None,
            is_stopped: false,
            to_read: VecDeque::new(),
            running: None,
            attempt_next: 1,
            woken_at: None,
        }
    }

    /// Returns a client that reads every key at its primary and at any member, without a pause, and then is done.
    pub fn reader(id: u32, seed: u64, mix: &Mix, slot_count: u16, keys: Vec<Bytes>) -> Self {
        let both = |key: Bytes| [(key.clone(), Place::Primary), (key, Place::AnyMember)];
        let to_read = keys.into_iter().flat_map(both).collect();
        let client = Self::new(id, seed, mix, slot_count);
        Self { to_read, is_stopped: true, next_at: 0, ..client }
    }

    /// Stops the client from starting new operations. The operation in progress gets more time.
    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Returns whether the client was stopped and has nothing left to do.
    pub fn is_done(&self) -> bool {
        self.is_stopped && self.running.is_none() && self.to_read.is_empty()
    }

    /// Returns the key of the operation in progress.
    pub fn key(&self) -> Option<&Bytes> {
        self.running.as_ref().map(|running| &running.key)
    }

    /// Gives up the operation in progress, because no reply will ever come.
    pub fn give_up(&mut self, now: u64, history: &mut History) {
        let Some(running) = &self.running else { return };
        let is_definite = running.open.is_empty() || running.ask == Ask::Get;
        match is_definite {
            true => self.end(now, Status::Fail, Told::Refused, None, history),
            false => self.end(now, Status::Info, Told::Unknown, None, history),
        }
    }

    pub fn step(
        &mut self,
        now: u64,
        event: ClientEvent,
        history: &mut History,
        actions: &mut Vec<ClientAction>,
    ) {
        match event {
            ClientEvent::Wake => {}
            ClientEvent::Reply { attempt, reply } => self.take_reply(now, attempt, reply, history),
            ClientEvent::Lost { attempt } => self.take_loss(now, attempt, history),
            ClientEvent::Map(map) => self.take_map(now, map),
        }
        if self.running.is_none() {
            self.begin(now, history);
        }
        self.act_on_deadlines(now, history, actions);
        self.ask_to_be_woken(now, actions);
    }

    fn take_map(&mut self, now: u64, map: Box<Map>) {
        let has = self.map.as_ref().map(|map| map.version());
        if has.is_none_or(|version| version < map.version()) {
            self.map = Some(map);
        }
        if let Some(running) = &mut self.running
            && matches!(running.waits, Waits::Map(_))
        {
            // Back off, so that a server without a newer map is not asked in a tight loop.
            let longest = (BACKOFF << running.refusals.min(10)).min(BACKOFF_MAX / 4);
            let pause = if running.refusals > 1 { self.rng.u64(0..=longest) } else { 0 };
            running.waits = Waits::Pause(now + pause);
        }
    }

    fn take_loss(&mut self, now: u64, attempt: u64, history: &mut History) {
        let Some(running) = &mut self.running else { return };
        if !matches!(running.waits, Waits::Reply(waited_for, _) if waited_for == attempt) {
            return;
        }
        if is_final_when_unknown(&running.ask) {
            return self.end(now, Status::Info, Told::Unknown, None, history);
        }
        running.refusals += 1;
        // Request a new map, because a server that does not answer may no longer be responsible for
        // the key.
        running.waits = Waits::Map(now);
    }

    fn take_reply(&mut self, now: u64, attempt: u64, reply: Reply, history: &mut History) {
        let Some(running) = &mut self.running else { return };
        if attempt < running.attempt_first {
            return;
        }
        let is_waited_for =
            matches!(running.waits, Waits::Reply(waited_for, _) if waited_for == attempt);
        if reply != Reply::Unknown {
            running.open.remove(&attempt);
        }
        let is_definite = running.open.is_empty();
        // Decide whether a reply that changed nothing ends the operation. A later attempt in flight
        // may still change something, and its reply is worth waiting for.
        let is_last = is_definite || is_waited_for;
        let sure = |status| if is_definite { status } else { Status::Info };
        match reply {
            Reply::Value(found) => {
                let told = if found.is_some() { Told::Found } else { Told::Absent };
                let (value, lsn) = found.unzip();
                history.open(running.number).value = value;
                self.end(now, Status::Ok, told, lsn, history);
            }
            Reply::Stored(lsn) => self.end(now, Status::Ok, Told::Stored, Some(lsn), history),
            Reply::Replaced(lsn) => self.end(now, Status::Ok, Told::Replaced, Some(lsn), history),
            Reply::Deleted => self.end(now, Status::Ok, Told::Deleted, None, history),
            Reply::Missing if is_last => {
                self.end(now, sure(Status::Ok), Told::Missing, None, history);
            }
            Reply::ConditionFailed(lsn) if is_last => {
                self.end(now, sure(Status::Fail), Told::Condition, lsn, history);
            }
            Reply::Missing | Reply::ConditionFailed(_) => {}
            Reply::Unknown => self.take_loss(now, attempt, history),
            Reply::Refused(Refusal::OldRequest) if is_last => {
                self.end(now, sure(Status::Fail), Told::Old, None, history);
            }
            Reply::Refused(refusal) if is_waited_for => {
                // A client that does not retry accepts a refusal as its answer, unless the server
                // was not responsible for the key.
                let is_answer = refusal != Refusal::NotResponsible && !running.is_patient;
                match is_answer && is_definite {
                    true => self.end(now, Status::Fail, Told::Refused, None, history),
                    false => self.take_refusal(now, refusal),
                }
            }
            Reply::Refused(_) => {}
            Reply::Updated { .. } | Reply::Answered { .. } => {
                unreachable!("clients of the simulator do not update")
            }
        }
    }

    fn take_refusal(&mut self, now: u64, refusal: Refusal) {
        let Some(running) = &mut self.running else { return };
        running.refusals += 1;
        let asks_map =
            refusal == Refusal::NotResponsible || running.refusals % REFUSALS_PER_MAP == 0;
        let longest = (BACKOFF << running.refusals.min(10)).min(BACKOFF_MAX);
        running.waits = match asks_map {
            true => Waits::Map(now),
            false => Waits::Pause(now + longest / 2 + self.rng.u64(0..=longest / 2)),
        };
    }

    /// Records the end of the operation in progress, and schedules the next one.
    fn end(
        &mut self,
        now: u64,
        status: Status,
        told: Told,
        lsn: Option<Lsn>,
        history: &mut History,
    ) {
        let Some(running) = self.running.take() else { return };
        let operation = history.open(running.number);
        operation.ret = Some(now);
        operation.status = status;
        operation.told = Some(told);
        operation.version = lsn.map(Version);
        operation.attempts = u32::try_from(self.attempt_next - running.attempt_first).unwrap();
        let is_burst = !self.to_read.is_empty() || self.rng.u8(0..4) == 0;
        let pause = if is_burst { 0 } else { self.rng.u64(0..=self.mix.think * 2) };
        // Start strictly later, because an operation that ends at the instant when another begins
        // counts as overlapping it.
        self.next_at = now + 1 + pause;
        let is_known = status == Status::Ok && (lsn.is_some() || told == Told::Absent);
        if is_known {
            self.wishes.learn(running.key, lsn, operation.value.as_deref());
        } else {
            self.wishes.forget(&running.key);
        }
    }

    /// Begins the next operation if its time has come.
    fn begin(&mut self, now: u64, history: &mut History) {
        if now < self.next_at {
            return;
        }
        if let Some((key, place)) = self.to_read.pop_front() {
            self.call(now, key, Ask::Get, history);
            self.running.iter_mut().for_each(|running| running.place = place);
        } else if !self.is_stopped {
            let (key, ask) = self.wishes.draw(now, &mut self.rng);
            self.call(now, key, ask, history);
        }
    }

    fn call(&mut self, now: u64, key: Bytes, ask: Ask, history: &mut History) {
        let is_spread = self.rng.u32(0..100) < self.mix.spread_percent;
        let place = if ask == Ask::Get && is_spread { Place::AnyMember } else { Place::Primary };
        let is_patient = ask == Ask::Get || self.rng.u32(0..100) >= self.mix.impatient_percent;
        let number = history.call(describe(self.id, key.clone(), &ask, now));
        self.running = Some(Running {
            number,
            key,
            ask,
            place,
            called_at: now,
            waits: if self.map.is_some() { Waits::Pause(now) } else { Waits::Map(now) },
            attempt_first: self.attempt_next,
            open: BTreeSet::new(),
            refusals: 0,
            is_patient,
        });
    }

    /// Acts on expired deadlines: gives up the operation, stops waiting, or sends the next attempt.
    fn act_on_deadlines(
        &mut self,
        now: u64,
        history: &mut History,
        actions: &mut Vec<ClientAction>,
    ) {
        let operation_max = if self.is_stopped { LAST_OPERATION_MAX } else { OPERATION_MAX };
        let Some(running) = &self.running else { return };
        if now >= running.called_at + operation_max {
            return self.give_up(now, history);
        }
        match running.waits {
            Waits::Reply(attempt, until) if now >= until => self.take_loss(now, attempt, history),
            Waits::Reply(..) | Waits::Map(_) | Waits::Pause(_) => {}
        }
        let Some(running) = &mut self.running else { return };
        match running.waits {
            Waits::Map(until) if now >= until => {
                running.waits = Waits::Map(now + MAP_MAX);
                let server = self.any_server();
                actions.push(ClientAction::AskMap { server });
            }
            Waits::Pause(until) if now >= until => self.send(now, actions),
            Waits::Reply(..) | Waits::Map(_) | Waits::Pause(_) => {}
        }
    }

    fn any_server(&mut self) -> ServerId {
        let mut servers: BTreeSet<ServerId> = self.mix.servers.iter().copied().collect();
        servers.extend(self.map.iter().flat_map(|map| map.known_servers().keys().copied()));
        self.rng.choice(servers).unwrap()
    }

    fn send(&mut self, now: u64, actions: &mut Vec<ClientAction>) {
        let Some(running) = &mut self.running else { return };
        let slot = slot_of(&running.key, self.slot_count);
        let members = self.map.as_ref().map(|map| map.slot(slot));
        let server = match running.place {
            Place::Primary => members.and_then(cluster::Slot::primary_id),
            Place::AnyMember => {
                members.and_then(|slot| self.rng.choice(slot.members().collect::<Vec<_>>()))
            }
        };
        let Some(server) = server else {
            // The map names no server for the key. A newer map may name one soon.
            running.refusals += 1;
            running.waits = Waits::Map(now + MAP_MAX / 2);
            let server = self.any_server();
            return actions.push(ClientAction::AskMap { server });
        };
        let attempt = self.attempt_next;
        self.attempt_next += 1;
        running.open.insert(attempt);
        running.waits = Waits::Reply(attempt, now + ATTEMPT_MAX);
        let (key, ask) = (running.key.clone(), running.ask.clone());
        actions.push(ClientAction::Send { attempt, server, slot, key, ask });
    }

    fn ask_to_be_woken(&mut self, now: u64, actions: &mut Vec<ClientAction>) {
        let at = match &self.running {
            Some(running) => match running.waits {
                Waits::Reply(_, until) | Waits::Map(until) | Waits::Pause(until) => until,
            },
            None if self.is_done() => return,
            None => self.next_at,
        };
        let at = at.max(now + 1);
        if self.woken_at.is_none_or(|woken_at| woken_at <= now || at < woken_at) {
            self.woken_at = Some(at);
            actions.push(ClientAction::WakeAt(at));
        }
    }
}

/// Returns whether an unknown outcome of one attempt ends the operation, because servers could not
/// recognise a retry.
fn is_final_when_unknown(ask: &Ask) -> bool {
    matches!(ask, Ask::Put { request: None, .. } | Ask::Delete { request: None })
}

fn describe(client: u32, key: Bytes, ask: &Ask, now: u64) -> Operation {
    let (op, value, condition, request) = match ask {
        Ask::Get => (Kind::Get, None, None, None),
        Ask::Put { value, condition: None, request, .. } => {
            (Kind::Put, Some(value.clone()), None, *request)
        }
        Ask::Put { value, condition: Some(condition), request, .. } => {
            let condition = match condition {
                Condition::Absent => If::Absent,
                Condition::Version(lsn) => If::Version(*lsn),
            };
            (Kind::Cas, Some(value.clone()), Some(condition), *request)
        }
        Ask::Delete { request } => (Kind::Delete, None, None, *request),
        Ask::TimedPut { .. } | Ask::BlindPut { .. } | Ask::Update { .. } | Ask::Step(_) => {
            unreachable!("no client asks for {ask:?}")
        }
    };
    let ends = match ask {
        Ask::Put { expires_at_ms, .. } => expires_at_ms.map(|end_ms| end_ms * MS),
        _ => None,
    };
    Operation {
        client,
        key,
        op,
        value,
        call: now,
        ret: None,
        status: Status::Info,
        condition,
        told: None,
        version: None,
        has_id: request.is_some(),
        attempts: 0,
        ends,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::history::Counts;

    /// A test fixture: a client that already has its map. The test plays the network.
    struct Fixture {
        client: Client,
        history: History,
        now: u64,
    }

    impl Fixture {
        /// Returns a client that sends one `ask` as its first attempt, number 1.
        fn new(ask: Ask) -> Self {
            let servers = vec![ServerId(1)];
            let mix = Mix::draw(&mut Rng::with_seed(1), servers, 1);
            let mix = Mix { impatient_percent: 0, ..mix };
            let mut client = Client::new(0, 1, &mix, 16);
            let mut map = Map::new(16, 1);
            let primary = Some((ServerId(1), cluster::Incarnation(1)));
            let changed = cluster::Version(1);
            let slot = cluster::Slot { primary, changed, ..cluster::Slot::default() };
            let slots = map.slots().map(|(id, _)| (id, slot.clone())).collect();
            let (from, to) = (cluster::Version(0), cluster::Version(1));
            map.apply(&cluster::Delta { from, to, slots, ..cluster::Delta::default() }).unwrap();
            client.map = Some(Box::new(map));
            client.is_stopped = true;
            let mut history = History::new();
            client.call(0, Bytes::from(*b"k"), ask, &mut history);
            let mut fixture = Self { client, history, now: 0 };
            assert_eq!(fixture.tell(ClientEvent::Wake), [1]);
            fixture
        }

        /// Gives the client an event. Returns the attempts that it sends.
        fn tell(&mut self, event: ClientEvent) -> Vec<u64> {
            let mut actions = Vec::new();
            self.client.step(self.now, event, &mut self.history, &mut actions);
            let sent = actions.iter().filter_map(|action| match action {
                ClientAction::Send { attempt, .. } => Some(*attempt),
                ClientAction::AskMap { .. } | ClientAction::WakeAt(_) => None,
            });
            sent.collect()
        }

        fn reply(&mut self, attempt: u64, reply: Reply) {
            self.tell(ClientEvent::Reply { attempt, reply });
        }

        /// Lets time pass, and answers each request for the map, until the client sends an attempt.
        /// Returns that attempt.
        fn until_sent(&mut self) -> u64 {
            loop {
                self.now += 10 * MS;
                let mut sent = self.tell(ClientEvent::Wake);
                let running = self.client.running.as_ref().expect("it is not over");
                if matches!(running.waits, Waits::Map(_)) {
                    let map = self.client.map.clone().unwrap();
                    sent.extend(self.tell(ClientEvent::Map(map)));
                }
                if let Some(attempt) = sent.first() {
                    return *attempt;
                }
            }
        }

        fn end(&self) -> (Status, Told) {
            let operation = &self.history.operations()[0];
            assert!(operation.ret.is_some(), "it is over: {operation}");
            (operation.status, operation.told.unwrap())
        }
    }

    fn put(condition: Option<Condition>, request: Option<(u64, u64)>) -> Ask {
        Ask::Put { value: Bytes::from(*b"v"), expires_at_ms: None, condition, request }
    }

    fn lost(attempt: u64) -> ClientEvent {
        ClientEvent::Lost { attempt }
    }

    const REFUSED: Reply = Reply::Refused(Refusal::Stopped);

    #[test]
    fn a_late_refusal_of_the_open_attempt_makes_the_failure_definite() {
        let mut fixture = Fixture::new(put(Some(Condition::Absent), Some((0, 1))));
        fixture.now += ATTEMPT_MAX;
        fixture.tell(ClientEvent::Wake);
        let second = fixture.until_sent();
        fixture.reply(1, REFUSED);
        fixture.reply(second, Reply::ConditionFailed(None));
        assert_eq!(fixture.end(), (Status::Fail, Told::Condition));
    }

    #[test]
    fn a_late_success_of_an_earlier_attempt_completes_the_operation() {
        let mut fixture = Fixture::new(put(None, Some((0, 1))));
        fixture.tell(lost(1));
        fixture.until_sent();
        fixture.reply(1, Reply::Stored(Lsn(7)));
        assert_eq!(fixture.end(), (Status::Ok, Told::Stored));
        fixture.reply(2, REFUSED);
        assert_eq!(fixture.history.counts(), Counts { ok: 1, ..Counts::default() });
    }

    #[test]
    fn a_read_is_sent_again_after_a_timeout_and_never_ends_as_unknown() {
        let mut fixture = Fixture::new(Ask::Get);
        fixture.now += ATTEMPT_MAX - 1;
        fixture.tell(ClientEvent::Wake);
        assert_eq!(fixture.client.running.as_ref().unwrap().waits, Waits::Reply(1, ATTEMPT_MAX));
        fixture.now += 1;
        fixture.tell(ClientEvent::Wake);
        fixture.until_sent();
        fixture.now = LAST_OPERATION_MAX;
        fixture.tell(ClientEvent::Wake);
        assert_eq!(fixture.end(), (Status::Fail, Told::Refused));
    }

    #[test]
    fn slots_are_the_first_bits_of_a_token_where_their_count_is_a_power_of_two() {
        for key in 0..100_u32 {
            let key = key.to_string();
            assert_eq!(
                slot_of(key.as_bytes(), hashring::SLOT_COUNT),
                SlotId::of_key(key.as_bytes())
            );
            assert!(slot_of(key.as_bytes(), 7).index() < 7);
        }
    }
}
