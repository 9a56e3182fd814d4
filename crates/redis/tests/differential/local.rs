//! The in-process side of the comparison. Requests run on a map in memory, as they would on a
//! server's records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use bitcask::Lsn;
use bitcask::reserved::PREFIX;
use hashring::SlotId;
use record_names::{Cut, PagesId};
use records::budget::{Allowance, Exit};
use records::{Announcement, Classes, Entry, Look, NewState, Records, Refusal};
use redis::run::RunSettings;
use redis::{CallContext, Failure, PresentValue, Request};
use resp::{Protocol, Writer};

use super::compare::Side;
use super::events::ReceivedEvents;
use super::remote::Value;

const LIMITS: protocol::Limits = protocol::Limits { key_len_max: 1024, value_len_max: 16 << 20 };

/// A map of records, and the state of one connection to it.
#[derive(Clone)]
pub(crate) struct Local {
    pub(crate) records: BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>,
    pub(crate) cx: CallContext,
    pub(crate) costs: Costs,
    pub(crate) is_counting_waits: bool,
    /// Whether the test sets the time in `cx`.
    pub(crate) is_clock_stopped: bool,
    /// The maximum memory that a request may reserve.
    pub(crate) memory_len_max: usize,
    /// The resources that a run may use before it is aborted. With `None`, no run is aborted.
    pub(crate) allowance: Option<Allowance>,
    /// The keyspace events of the requests so far, if notifications are on.
    pub(crate) heard: Option<ReceivedEvents>,
}

/// Counts the reads and writes that requests have made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Costs {
    pub(crate) read_count: usize,
    /// The number of reads whose record was not fetched with an earlier read. Records that are
    /// announced for read-ahead are fetched together.
    pub(crate) wait_count: usize,
    pub(crate) write_count: usize,
    /// Bytes of the values that were read and written.
    pub(crate) touched_len: usize,
    announced: Vec<Vec<u8>>,
    fetched: BTreeSet<Vec<u8>>,
}

/// Returns whether this crate implements the command `name` and the command needs keys. A
/// subcommand follows after a space.
pub(crate) fn needs_keys(name: &str) -> bool {
    (0..10).any(|count| {
        let args = name.split(' ').chain(["1"].repeat(count)).map(|word| word.as_bytes().into());
        Request::parse(args.collect(), CallContext::new(LIMITS)).is_ok()
    })
}

impl Local {
    pub(crate) fn new(leaf_len_max: usize) -> Self {
        let mut cx = CallContext::new(LIMITS);
        cx.leaf_len_max = leaf_len_max;
        Self {
            records: BTreeMap::new(),
            cx,
            costs: Costs::default(),
            is_counting_waits: false,
            is_clock_stopped: false,
            memory_len_max: usize::MAX,
            allowance: None,
            heard: None,
        }
    }

    fn current(&self, name: &[u8]) -> Option<PresentValue<'_>> {
        let (value, expires_at_ms) = self.records.get(name)?;
        let is_live = expires_at_ms.is_none_or(|at_ms| at_ms > self.cx.now_ms);
        is_live.then_some(PresentValue { value, expires_at_ms: *expires_at_ms })
    }

    fn live_keys(&self) -> impl Iterator<Item = (&[u8], PresentValue<'_>)> {
        let keys = self.records.keys().filter(|name| !record_names::is_page(name));
        keys.filter_map(|name| Some((&name[..], self.current(name)?)))
    }

    /// Checks that each head reaches every page with its id exactly once, stores the right page
    /// count, and owns the pages' anchor. Pages that a trim has cut off are deleted first.
    pub(crate) fn check_pages(&mut self) -> Result<(), String> {
        self.sweep_cuts();
        let mut ids = self.records.keys().filter_map(|name| PagesId::in_name(name));
        if let Some(id) = ids.find(|id| !self.records.contains_key(&id.anchor())) {
            return Err(format!("the pages of {id:?} have no anchor"));
        }
        for (name, PresentValue { value, .. }) in self.live_keys() {
            let Some(id) = PagesId::in_head(value) else { continue };
            let head = &mut &value[PREFIX.len() + 1 + size_of::<PagesId>()..];
            let ([_, page_count], mut reached) = ([number(head), number(head)], Vec::new());
            let [_, main, second] = [(); 3].map(|()| bytes(head));
            [main, second].into_iter().for_each(|root| self.walk(id, root, &mut reached));
            reached.sort();
            let stored: BTreeSet<_> =
                self.records.keys().filter(|it| it.starts_with(&id.page(0))).collect();
            let owner = self.current(&id.anchor()).map(|anchor| anchor.value);
            if !reached.iter().eq(stored) || reached.len() != page_count || owner != Some(name) {
                return Err(format!("the pages of {} do not match its head", name.escape_ascii()));
            }
        }
        Ok(())
    }

    fn sweep_cuts(&mut self) {
        let mut garbage = Vec::new();
        for (name, (value, _)) in &self.records {
            let Some(Cut { id, subtrees }) = Cut::parse(value) else { continue };
            garbage.push(name.clone());
            for subtree in subtrees {
                let page = id.page(subtree.page);
                if subtree.level > 0 {
                    self.walk(id, &self.records[&page].0, &mut garbage);
                }
                garbage.push(page);
            }
        }
        garbage.iter().for_each(|name| _ = self.records.remove(name));
    }

    fn walk(&self, id: PagesId, node: &[u8], reached: &mut Vec<Vec<u8>>) {
        let [1..=u8::MAX, entries @ ..] = node else { return };
        let rest = &mut { entries };
        while !rest.is_empty() {
            let (key_len, value_len) = (number(rest), number(rest));
            let entry = rest.split_off(..key_len + value_len).unwrap();
            let page = id.page(number(&mut &entry[key_len..]) as u64);
            self.current(&page).inspect(|child| self.walk(id, child.value, reached));
            reached.push(page);
        }
    }

    /// Runs a request. A loop may need more than the short time limit in a build without optimization.
    pub(crate) fn run(&mut self, request: &Request<'_>, reply: &mut Vec<u8>) {
        request.run_apart(Some(Duration::from_secs(600)), fastrand::u64(..), || {
            let mut settings = RunSettings::at_ms(request.now_ms());
            if self.heard.is_some() {
                settings.event_classes = Classes::ALL.with(Classes::CHANGED, false);
            }
            request.run_on(self, &settings, reply)
        });
    }

    fn execute(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) {
        let mut out = Writer::new(reply, self.cx.protocol);
        match args {
            [b"HELLO", version] => {
                self.cx.protocol = if *version == b"3" { Protocol::Resp3 } else { Protocol::Resp2 };
                Writer::new(reply, self.cx.protocol).map(0);
            }
            [b"SELECT", [digit]] => {
                self.cx.database = digit - b'0';
                out.simple("OK");
            }
            [b"FLUSHALL"] => {
                self.records.clear();
                out.simple("OK");
            }
            [b"KEYS", b"*"] => {
                let keys = self.live_keys().filter_map(|(name, _)| record_names::key_in(name));
                let keys: Vec<_> = keys.filter(|it| it.0 == self.cx.database).collect();
                out.array(keys.len());
                keys.iter().for_each(|(_, key)| out.bulk(key));
            }
            _ => match Request::parse(args.iter().map(|arg| (*arg).into()).collect(), self.cx) {
                Ok(request) => self.run(&request, reply),
                Err(Failure(text)) if text.contains("Wrong number") => out.error(wrong_arity(args)),
                Err(Failure(text)) => out.error(text.as_bytes()),
            },
        }
    }
}

/// Returns the error that a connection gives for a wrong number of arguments. [`Request::parse`]
/// returns the wording for scripts instead.
fn wrong_arity(args: &[&[u8]]) -> String {
    let name = |count| String::from_utf8_lossy(&args[..count].join(&b' ')).to_lowercase();
    let name = if needs_keys(&name(1)) { name(1) } else { name(2).replace(' ', "|") };
    format!("ERR wrong number of arguments for '{name}' command")
}

fn number(rest: &mut &[u8]) -> usize {
    match usize::from(*rest.split_off_first().unwrap()) {
        last @ ..0x80 => last,
        byte => byte & 0x7f | number(rest) << 7,
    }
}

fn bytes<'b>(rest: &mut &'b [u8]) -> &'b [u8] {
    let len = number(rest);
    rest.split_off(..len).unwrap()
}

impl Side for Local {
    fn say(&mut self, args: &[&[u8]]) -> Value {
        if !self.is_clock_stopped {
            self.cx.now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
        }
        let mut reply = Vec::new();
        self.execute(args, &mut reply);
        let rest = &mut &reply[..];
        let value = Value::read(rest);
        assert!(rest.is_empty(), "{} has two replies", args.join(&b' ').escape_ascii());
        value
    }
}

impl Records for Local {
    fn read(&mut self, _: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        let costs = &mut self.costs;
        costs.read_count += 1;
        if self.is_counting_waits && costs.fetched.insert(key.to_vec()) {
            costs.wait_count += 1;
            costs.fetched.extend(costs.announced.iter().skip_while(|it| *it != key).cloned());
        }
        self.costs.touched_len += self.records.get(key).map_or(0, |(value, _)| value.len());
        look(self.current(key).map(|PresentValue { value, expires_at_ms }| records::Current {
            value,
            expires_at_ms,
            version: Lsn(1),
        }));
        Ok(())
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        if self.is_counting_waits {
            self.costs.announced = numbers.iter().map(|number| id.page(*number)).collect();
        }
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        if len > self.memory_len_max { Err(Refusal::NoMemory) } else { Ok(()) }
    }

    fn allowance(&self) -> &Allowance {
        self.allowance.as_ref().unwrap_or(&Allowance::NOT_LONG)
    }

    fn exit(&mut self, _: Exit) -> bool {
        self.allowance.is_some()
    }

    /// Puts all keys into one slot while events are collected, because events keep their order only
    /// within a slot.
    fn slot_of(&self, key: &[u8]) -> SlotId {
        if self.heard.is_some() { SlotId::FIRST } else { record_names::token_of(key).slot() }
    }

    fn announce(&mut self, _: SlotId, announcement: Announcement) {
        announcement.events.iter().for_each(|event| self.heard.as_mut().unwrap().add(event));
    }

    fn newest(&mut self, _: SlotId, key: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        Ok(Some(Entry { lsn: Lsn(1), is_live: self.current(key).is_some() }))
    }

    fn write(&mut self, _: SlotId, key: &[u8], state: NewState) {
        let written = state.into_value();
        self.costs.write_count += 1;
        self.costs.touched_len += written.as_ref().map_or(0, |(value, _)| value.len());
        match written {
            Some(record) => self.records.insert(key.to_vec(), record),
            None => self.records.remove(key),
        };
    }

    fn ask_servers(&mut self, _: Exit, _: &mut dyn FnMut()) -> Result<(), Refusal> {
        Ok(())
    }
}
