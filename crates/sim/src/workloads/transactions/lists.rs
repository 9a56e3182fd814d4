//! The shipped commands for lists as a workload, with pages of 64 bytes (R52, R53).
//!
//! A run is logged like any other, with the heads that it has read and written, and with its real
//! reply. Its number is appended to each head that it writes, and taken off again for the next
//! command. So the checks of transactions apply to heads. Pages are stored as they are.
//!
//! One seed in five has lists in place of scripts, on five keys of two databases. Three pages are
//! enough to detach subtrees, and 1,000 bytes of changes for a rebuild (R64). One such seed in six
//! has lists of over 256 pages. No garbage may be left 35 s after the cluster is whole, which
//! allows 30 s for an abandoned lock. The other collections use the same tree.

use std::sync::Arc;

use cluster::execution::Exit;
use cluster::{Bytes, NewState, Records, Refusal, SlotId};
use fastrand::Rng;
use names::{Pinned, is_page, key_in};
use records::{Current, Entry, Look};
use redis::run::RunSettings;
use redis::{CallContext, Written};

use super::workload::{Kind, Program, Request, Run, Seen, Workload};
use crate::workloads::client::slot_of;

/// An inner page then has four children, so that twenty elements make three levels.
const LEAF_LEN_MAX: usize = 64;

/// A pop or a trim of so many pages cuts them off (R64).
const CUT_COUNT_MIN: u16 = 3;

/// A larger change rebuilds its list. Two heads fit.
const SLOT_LEN_MAX: usize = 1000;

/// The digits of a run's number behind a head.
pub const MARK_LEN: usize = 8;

/// So many elements of [`LONG_LEN`] bytes take over 256 pages.
const LONG_COUNT: usize = 200;
const LONG_LEN: usize = 32;

/// A command, and the database of its keys.
#[derive(Clone, Debug)]
pub struct Command {
    pub database: u8,
    pub pinned: Pinned,
    pub words: Arc<[String]>,
}

/// Returns two keys of different slots in database 0, and three in database 1 of which two share a tag.
pub fn draw_keys(slot_count: u16, rng: &mut Rng) -> Vec<(SlotId, Bytes)> {
    let place = |database, key: String| {
        let name = Bytes::from(names::of_key(database, key.as_bytes()));
        (slot_of(&name, slot_count), name)
    };
    let tag = rng.u16(..);
    let mut plain = (u32::from(tag)..).map(|number| place(0, format!("txn{number}")));
    let first = plain.next().unwrap();
    let second = plain.find(|(slot, _)| *slot != first.0).unwrap();
    let tagged = [format!("txn{{{tag}}}a"), format!("txn{{{tag}}}b"), format!("txn{tag}c")];
    [first, second].into_iter().chain(tagged.map(|key| place(1, key))).collect()
}

/// Returns the context of commands with tiny pages.
pub fn context() -> CallContext {
    let mut cx = CallContext::new(protocol::Limits::default());
    cx.leaf_len_max = LEAF_LEN_MAX;
    cx
}

/// Returns an element that no other request has. Those of one request have the same length.
fn element(request: usize, index: usize) -> String {
    format!("{:-<1$}", format!("{request}.{index}"), [8, 16, 24, 40, 80][request % 5])
}

impl Command {
    /// Returns the shipped request.
    pub fn parse(&self, now_ms: u64) -> redis::Request<'_> {
        let mut cx = context();
        (cx.now_ms, cx.database) = (now_ms, self.database);
        cx.pinned = self.pinned;
        cx.cut_count_min = CUT_COUNT_MIN;
        cx.slot_len_max = SLOT_LEN_MAX;
        let args = self.words.iter().map(|word| word.as_bytes().into());
        redis::Request::parse(args.collect(), cx).unwrap()
    }
}

impl Workload {
    /// Returns the command of these words for some keys, which follow its name.
    pub fn list_command(&self, name: &str, keys: &[usize], rest: Vec<String>) -> Command {
        let key = |key: &usize| key_in(&self.keys[*key].1).unwrap();
        let words = keys.iter().map(|it| String::from_utf8_lossy(key(it).1).into_owned());
        let words = [name.to_owned()].into_iter().chain(words).chain(rest).collect();
        let pinned = Pinned::NONE.matching(&self.keys[keys[0]].1);
        Command { database: key(&keys[0]).0, pinned, words }
    }

    /// Draws the request of this number, often for the key of the one before it.
    pub fn draw_for_lists(
        &self,
        (number, before): (usize, Option<&Request>),
        has_expiry: bool,
        rng: &mut Rng,
    ) -> Request {
        let key = before.filter(|_| rng.bool()).map_or(rng.usize(..5), |it| it.keys[0]);
        let other = rng.choice(
            (if key < 2 { 0..2 } else { 2..5 }).filter(|it| *it != key).collect::<Vec<_>>(),
        );
        let (one, two) = (vec![key], vec![key, other.unwrap()]);
        let ends = [(); 2].map(|()| ["LEFT", "RIGHT"][rng.usize(..2)].to_owned()).to_vec();
        let [push, pop] = [["LPUSH", "LPOP"], ["RPUSH", "RPOP"]][rng.usize(..2)];
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        let (name, keys, rest) = match rng.u8(..100) {
            _ if self.long_pushes.contains(&number) => {
                let long = |index| format!("{:-<LONG_LEN$}", format!("{number}.{index}"));
                (push, one, (0..LONG_COUNT).map(long).collect())
            }
            0..24 => (push, one, (0..rng.usize(1..=6)).map(|at| element(number, at)).collect()),
            24..38 => (pop, one, Vec::new()),
            38..43 => (pop, one, vec![rng.u8(1..12).to_string()]),
            43..55 => ("LMOVE", two, ends),
            55..57 => ("LMOVE", vec![key, key], ends),
            57..62 => ("LSET", one, vec![rng.usize(..8).to_string(), element(number, 0)]),
            62..66 => {
                let recent = element(number.saturating_sub(rng.usize(..30)), 0);
                ("LREM", one, vec!["0".to_owned(), recent])
            }
            66..70 => ("RENAME", two, Vec::new()),
            70..72 => ("DEL", one, Vec::new()),
            72..74 if has_expiry => ("PEXPIRE", one, vec![rng.u64(1..600).to_string()]),
            74..76 => ("PERSIST", one, Vec::new()),
            76..81 => ("LTRIM", one, vec![rng.u8(..12).to_string(), rng.u8(8..40).to_string()]),
            81..84 => ("COPY", two, words(&["REPLACE"])),
            _ => ("LRANGE", one, words(&["0", "-1"])),
        };
        Request {
            kind: Kind::List,
            list: Some(self.list_command(name, &keys, rest)),
            // As in a `MULTI` with other keys.
            is_apart: rng.u8(..if name == "LRANGE" { 2 } else { 16 }) == 0
                && !matches!(name, "DEL" | "PEXPIRE" | "PERSIST"),
            keeps_reply: [push, pop, "LMOVE", "LREM"].contains(&name),
            keys,
            is_slow: false,
            own_id: None,
            expires_at_ms: None,
        }
    }
}

/// The state machine's records as commands see them, and what a run does with them.
struct Watched<'a> {
    records: &'a mut dyn Records,
    program: &'a Program,
    run: Run,
    changes: Vec<(Vec<u8>, Written)>,
}

impl Watched<'_> {
    fn key_of(&self, name: &[u8]) -> usize {
        self.program.workload.keys.iter().position(|(_, key)| **key == *name).unwrap()
    }

    /// Notes what a key has. A run may first ask whether it has a value, and then read that.
    fn note(&mut self, seen: Seen) {
        match self.run.reads.iter_mut().find(|known| known.key == seen.key) {
            Some(known) => known.value = known.value.or(seen.value),
            None => self.run.reads.push(seen),
        }
    }
}

impl Records for Watched<'_> {
    fn read(&mut self, slot: SlotId, name: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        let (now_ms, mut head) = (self.program.now_ms, None);
        let has_lsns = cluster::is_planted("a page newer than its head refused");
        let lsn_max = self.run.reads.iter().map(|seen| seen.lsn).max().filter(|_| has_lsns);
        let mut convert = |found: Option<Current<'_>>| {
            let found =
                found.filter(|it| !is_page(name) || lsn_max.is_none_or(|max| it.version <= max));
            look(found.map(|Current { mut value, expires_at_ms, version }| {
                if !is_page(name) {
                    let is_live = expires_at_ms.is_none_or(|at_ms| at_ms > now_ms);
                    head = is_live.then(|| (version, super::workload::run_in(value)));
                    value = &value[..value.len() - MARK_LEN];
                }
                Current { value, expires_at_ms, version }
            }));
        };
        self.records.read(slot, name, &mut convert)?;
        match head {
            _ if is_page(name) => self.run.page_count += 1,
            Some((lsn, run)) => {
                self.note(Seen { key: self.key_of(name), lsn, is_live: true, value: Some(run) });
            }
            None => _ = self.newest(slot, name, now_ms)?,
        }
        Ok(())
    }

    fn newest(&mut self, slot: SlotId, name: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        let newest = self.records.newest(slot, name, now_ms)?;
        if let Some(Entry { lsn, is_live }) = newest {
            self.note(Seen { key: self.key_of(name), lsn, is_live, value: None });
        }
        Ok(newest)
    }

    fn write(&mut self, _: SlotId, name: &[u8], state: NewState) {
        self.changes.push((name.to_vec(), state.into_value()));
    }

    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.records.slot_of(key)
    }

    fn read_ahead(&mut self, id: names::PagesId, numbers: &[u64]) {
        self.records.read_ahead(id, numbers);
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        self.records.reserve(len)
    }

    fn mark_as_drain(&mut self) {
        self.records.mark_as_drain();
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.records.exit(why)
    }
}

impl Program {
    /// Runs a command for lists, and returns the number of the run.
    pub fn run_on_lists(&self, command: &Command, records: &mut dyn Records) -> Vec<u8> {
        let run = Run { request: self.request.0, is_apart: self.is_apart, ..Run::default() };
        let mut watched = Watched { records, program: self, run, changes: Vec::new() };
        let mut reply = Vec::new();
        command.parse(self.now_ms).run_on(
            &mut watched,
            &RunSettings::at_ms(self.now_ms),
            &mut reply,
        );
        let mut changes = std::mem::take(&mut watched.changes);
        if command.words[0] == "LSET" && cluster::is_planted("a page changed without its head") {
            let has_page = changes.iter().any(|(name, _)| is_page(name));
            changes.retain(|(name, _)| is_page(name) == has_page);
        }
        for (name, written) in changes.iter().filter(|(name, _)| !is_page(name)) {
            match (watched.key_of(name), written) {
                (key, Some(_)) => watched.run.puts.push(key),
                (key, None) => watched.run.delete = Some(key),
            }
        }
        let number = self.workload.log(Run { reply, ..watched.run });
        let mark = format!("{:0MARK_LEN$}", super::workload::run_in(&number));
        for (name, written) in changes {
            let state = written.map_or(NewState::Absent, |(mut value, expires_at_ms)| {
                value.extend(mark.bytes().filter(|_| !is_page(&name)));
                NewState::Value { value, expires_at_ms }
            });
            records.write(records.slot_of(&name), &name, state);
        }
        number
    }
}
