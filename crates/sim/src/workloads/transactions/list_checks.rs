//! Checks list commands: compares their runs with a model, and the committed pages with their
//! heads.
//!
//! A list's *head* is the record under its key. Its *anchor* is a record that leads from its pages
//! back to that key. The *sweep* deletes pages that no head reaches. A run *counts* if it has taken
//! effect.
//!
//! | rule | what must hold |
//! |---|---|
//! | R52, R53 | a run that counts has the model's reply, and writes the heads that the model changes |
//! | R47 | a repeated `GETEX` gets the string that its run has read |
//! | R53 | no run in a server's state machine reads more than 256 pages |
//! | R52 | at the end each head has the model's elements, and an anchor that names it |
//! | R54, R64 | each page is reached from one head, or has an anchor by which the sweep finds it |
//!
//! For each run, the model starts from the lists whose heads the run has read. Other checks show
//! that the runs which count are strictly serializable, happen once, and match their clients'
//! replies. So each `LRANGE` returns a state that its list had at the time, and each pushed element
//! is in one list or one reply, unless its list was deleted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster::{Current, Entry, Lsn, NewState, Refusal, SlotId};
use cluster::{Owner, Record, Reply};
use record_names::{Cut, PagesId, is_page};
use redis::run::RunSettings;
use resp::{Protocol, Writer};

use super::checks::Evidence;
use super::lists;
use super::strings::ENDLESS_TTL_MS;
use super::workload::{MARK_LEN, Request, Run, run_in};
use crate::hosts::disk::Ends as _;
use crate::queue::MS;
use crate::workloads::client::slot_of;

/// The most pages that a run may read in a server's state machine.
const PAGE_COUNT_MAX: usize = 256;

/// A key's value in the model. An empty list stands for an absent key.
#[derive(Clone, Debug, Default)]
struct List<'a> {
    elements: VecDeque<&'a str>,
    has_expiry: bool,
}

/// The lists that runs have written, by run and key.
type Lists<'a> = BTreeMap<(usize, usize), List<'a>>;

impl<'a> List<'a> {
    fn push(&mut self, end: &str, element: &'a str) {
        self.elements.insert(if end.starts_with('L') { 0 } else { self.elements.len() }, element);
    }

    fn pop(&mut self, end: &str) -> Option<&'a str> {
        if end.starts_with('L') { self.elements.pop_front() } else { self.elements.pop_back() }
    }
}

fn write_all(elements: &VecDeque<&str>, out: &mut Writer<'_>) {
    out.array(elements.len());
    elements.iter().for_each(|element| out.bulk(element));
}

/// Writes the concatenated pieces as one string, or a null if there are none.
fn write_string(pieces: &VecDeque<&str>, out: &mut Writer<'_>) {
    if pieces.is_empty() { out.null() } else { out.bulk(String::from_iter(pieces.iter().copied())) }
}

/// Executes a command on the pieces of a string, and returns whether it changes them.
fn execute_on_string<'a>(words: &[&'a str], string: &mut List<'a>, out: &mut Writer<'_>) -> bool {
    match *words {
        ["SET", _, value, "GET", ref expiry @ ..] => {
            write_string(&string.elements, out);
            *string = List { elements: [value].into(), has_expiry: !expiry.is_empty() };
            true
        }
        ["APPEND", _, piece] => {
            string.elements.push_back(piece);
            out.integer(string.elements.iter().map(|piece| piece.len() as i64).sum());
            true
        }
        ["GETEX", ..] => {
            write_string(&string.elements, out);
            string.has_expiry = !string.elements.is_empty();
            string.has_expiry
        }
        _ => {
            out.array(1);
            write_string(&string.elements, out);
            false
        }
    }
}

/// Executes a command on the lists of its one or two keys, and returns whether it changes them.
fn execute<'a>(words: &[&'a str], lists: &mut [List<'a>], out: &mut Writer<'_>) -> bool {
    let (list, other) = lists.split_first_mut().unwrap();
    let count = list.elements.len();
    match *words {
        [end @ ("LPUSH" | "RPUSH"), _, ref elements @ ..] => {
            elements.iter().for_each(|element| list.push(end, element));
            out.integer(list.elements.len() as i64);
            return true;
        }
        ["SET" | "APPEND" | "GETEX" | "MGET", ..] => return execute_on_string(words, list, out),
        ["LRANGE", ..] => write_all(&list.elements, out),
        ["LPOP" | "RPOP", _] | ["LMOVE", ..] if count == 0 => out.null(),
        ["LPOP" | "RPOP", ..] if count == 0 => out.null_array(),
        ["LSET" | "RENAME", ..] if count == 0 => out.error("ERR no such key"),
        ["LTRIM", _, start, stop] => {
            list.elements.truncate(stop.parse::<usize>().unwrap() + 1);
            list.elements.drain(..list.elements.len().min(start.parse().unwrap()));
            out.simple("OK");
            return list.elements.len() < count;
        }
        _ if count == 0 => out.integer(0),
        [end @ ("LPOP" | "RPOP"), _] => out.bulk(list.pop(end).unwrap()),
        [end @ ("LPOP" | "RPOP"), _, wanted] => {
            write_all(
                &(0..wanted.parse().unwrap()).map_while(|_: u8| list.pop(end)).collect(),
                out,
            );
        }
        ["LMOVE", _, _, from, to] => {
            let element = list.pop(from).unwrap();
            other.first_mut().unwrap_or(list).push(to, element);
            out.bulk(element);
        }
        ["LSET", _, index, element] => {
            let Some(old) = list.elements.get_mut(index.parse().unwrap()) else {
                out.error("ERR index out of range");
                return false;
            };
            *old = element;
            out.simple("OK");
        }
        ["LREM", _, _, element] => {
            list.elements.retain(|it| *it != element);
            out.integer((count - list.elements.len()) as i64);
            return list.elements.len() < count;
        }
        ["RENAME", ..] => {
            other[0] = std::mem::take(list);
            out.simple("OK");
        }
        ["COPY", ..] => {
            other[0] = list.clone();
            out.integer(1);
        }
        ["PERSIST", _] => {
            out.integer(list.has_expiry.into());
            return std::mem::take(&mut list.has_expiry);
        }
        [name, ..] => {
            *list = if name == "DEL" {
                List::default()
            } else {
                List { has_expiry: true, ..list.clone() }
            };
            out.integer(1);
        }
        [] => unreachable!("a command has a name"),
    }
    count > 0 && words[0] != "LRANGE"
}

/// Compares a run with the model, and adds the lists that it has written.
fn check_run<'a>(
    (number, run): (usize, &Run),
    request: &'a Request,
    written: &mut Lists<'a>,
) -> Result<(), String> {
    let mut keys = request.keys.clone();
    keys.dedup();
    let found = |key: &usize| match run.reads.iter().find(|it| it.key == *key && it.is_live) {
        None => Ok(List::default()),
        // The run has only asked whether the key exists, so any non-empty list will do.
        Some(seen) if seen.value.is_none() => Ok(List { elements: [""].into(), has_expiry: false }),
        Some(seen) => written
            .get(&(seen.value.unwrap(), *key))
            .cloned()
            .ok_or("R40: a head of no run that counts"),
    };
    let mut lists = keys.iter().map(found).collect::<Result<Vec<_>, _>>()?;
    let words: Vec<_> = request.commands[0].words.iter().map(String::as_str).collect();
    let mut reply = Vec::new();
    let has_changed = execute(&words, &mut lists, &mut Writer::new(&mut reply, Protocol::Resp2));
    if reply != run.reply {
        let [found, expected] = [&run.reply, &reply].map(|it| it.escape_ascii());
        return Err(format!("R52: a reply is not the model's:\n  {found}\n  and not {expected}"));
    }
    let source_count = usize::from(words[0] == "COPY");
    let changed = keys.into_iter().zip(lists).skip(source_count).filter(|_| has_changed);
    let (deleted, put): (BTreeMap<_, _>, _) = changed.partition(|(_, it)| it.elements.is_empty());
    if !put.keys().eq(BTreeSet::from_iter(&run.puts)) || !deleted.keys().eq(&run.delete) {
        return Err(format!(
            "R52: a change does not write its heads: {:?}",
            (&run.puts, run.delete)
        ));
    }
    written.extend(put.into_iter().map(|(key, list)| ((number, key), list)));
    Ok(())
}

/// A view of the committed records, which also collects the names of the pages that are read.
struct Committed<'a>(&'a Evidence<'a>, Vec<Vec<u8>>);

impl cluster::Records for Committed<'_> {
    fn slot_of(&self, name: &[u8]) -> SlotId {
        record_names::token_of(name).slot()
    }

    fn read(
        &mut self,
        _: SlotId,
        name: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        let mark_len = if is_page(name) { 0 } else { MARK_LEN };
        let value = self.0.committed(name).and_then(|record| record.value.as_deref());
        look(value.map(|it| Current {
            value: &it[..it.len() - mark_len],
            expires_at_ms: None,
            version: Lsn(0),
        }));
        self.1.extend(is_page(name).then(|| name.to_vec()));
        Ok(())
    }

    fn newest(&mut self, _: SlotId, _: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        unreachable!("LRANGE reads values")
    }

    fn write(&mut self, _: SlotId, _: &[u8], _: NewState) {
        unreachable!("LRANGE only reads")
    }
}

impl Evidence<'_> {
    /// Returns a name's newest committed record, if that is a value which has not expired.
    fn committed(&self, name: &[u8]) -> Option<&Record> {
        let truth = &self.truth[usize::from(slot_of(name, self.truth.len() as u16).index())];
        truth.records_of(&name.into()).last().filter(|record| !record.is_over(self.now / MS))
    }

    /// Returns the committed pages and anchors, each with its id.
    fn pages(&self) -> impl Iterator<Item = (&[u8], PagesId)> {
        let names = self.truth.iter().flat_map(|truth| truth.keys());
        let pages = names.filter_map(|name| Some((&**name, PagesId::in_name(name)?)));
        pages.filter(|(name, _)| self.committed(name).is_some())
    }

    /// Returns the state of the collection that owns these pages, or `None` if they have no anchor.
    /// A *cut*, which is a detached part of a collection, has no live owner.
    pub(super) fn owner_of(&self, id: PagesId) -> Option<Owner> {
        let head = self.committed(self.committed(&id.anchor())?.value.as_deref()?);
        let value = head.and_then(|head| head.value.as_deref());
        Some(Owner::of(id, value, head.and_then(|head| head.expires_at_ms), self.now / MS))
    }

    /// Returns the committed pages that are reachable from cuts, the detached parts of collections
    /// (R64).
    fn cut_pages(&self) -> Vec<Vec<u8>> {
        let value_of = |name: &[u8]| self.committed(name)?.value.as_deref();
        let anchors = self.pages().filter(|(name, id)| **name == *id.anchor());
        let mut found = Vec::new();
        for Cut { id, mut subtrees } in anchors.filter_map(|(name, _)| Cut::parse(value_of(name)?))
        {
            while let Some(subtree) = subtrees.pop() {
                let name = id.page(subtree.page);
                let Some(page) = value_of(&name) else { continue };
                if subtree.level > 0 {
                    subtrees.extend(subtree.children(page).unwrap());
                }
                found.push(name);
            }
        }
        found
    }

    /// Describes a page that the sweep must still delete, either now or when its head has expired.
    pub(super) fn garbage(&self) -> Option<String> {
        let is_garbage =
            |owner: &Owner| !matches!(owner, Owner::Live { until_ms: ENDLESS_TTL_MS.. });
        self.pages().find_map(|(name, id)| {
            let owner = self.owner_of(id).filter(is_garbage)?;
            let record = crate::words::record(self.committed(name)?);
            Some(format!("R54: garbage of {id:?}, whose owner is {owner:?}, such as {record},"))
        })
    }

    /// Compares each run that has taken effect with the model, and then the model's final lists
    /// with the committed ones.
    pub(super) fn check_lists(
        &self,
        runs: &[Run],
        counting: BTreeSet<usize>,
    ) -> Result<(), String> {
        let requests = &self.transactions.requests;
        if let Some(run) = runs.iter().find(|it| !it.is_apart && it.page_count > PAGE_COUNT_MAX) {
            return Err(format!("R53: a run holds up its server for {} pages", run.page_count));
        }
        let mut written = Lists::new();
        for (number, run) in counting.iter().map(|number| (*number, &runs[*number])) {
            let request = &requests[run.request];
            check_run((number, run), request, &mut written).map_err(|what| {
                format!("{what}\n  in run {number} of request {}, {request:?}", run.request)
            })?;
        }
        for sent in &self.transactions.sent {
            let Some((_, Reply::Value(Some((value, _))))) = &sent.reply else { continue };
            let mut told = Vec::new();
            Writer::new(&mut told, Protocol::Resp2).bulk(value);
            let mut own =
                counting.iter().map(|run| &runs[*run]).filter(|it| it.request == sent.request);
            if !own.any(|run| run.reply == told) {
                let request = &requests[sent.request];
                return Err(format!("R47: {request:?} is told {}", told.escape_ascii()));
            }
        }
        let mut reached = BTreeSet::new();
        for key in 0..self.transactions.workload.keys.len() {
            for page in self.check_head(key, &written)? {
                reached.insert(page).then_some(()).ok_or("R52: a page is reached twice")?;
            }
        }
        for page in self.cut_pages() {
            if !reached.insert(page) {
                return Err("R64: a cut leads to a page that a head or another cut has".into());
            }
        }
        let is_leaked = |(name, id): &(&[u8], PagesId)| {
            !reached.contains(*name) && !matches!(self.owner_of(*id), Some(Owner::Gone))
        };
        self.pages().find(is_leaked).map_or(Ok(()), |(name, _)| {
            Err(format!("R54: neither a head nor the sweep finds the page {}", name.escape_ascii()))
        })
    }

    /// Compares a key's committed list with the model, and returns its pages and its anchor.
    fn check_head(&self, key: usize, written: &Lists<'_>) -> Result<Vec<Vec<u8>>, String> {
        let workload = &self.transactions.workload;
        let name = &workload.keys[key].1;
        let Some(head) = self.committed(name).and_then(|record| record.value.as_deref()) else {
            return Ok(Vec::new());
        };
        let (mut records, mut found, mut expected) = (Committed(self, Vec::new()), vec![], vec![]);
        let is_string = !record_names::is_head(head) || record_names::is_paged_string(head);
        let command = if is_string {
            workload.command("GET", &[key], Vec::new())
        } else {
            workload.command("LRANGE", &[key], vec!["0".into(), "-1".into()])
        };
        let mut cx = lists::context();
        cx.pinned = record_names::Pinned::NONE.matching(name);
        workload.parse(&[command], cx).run_on(
            &mut records,
            &RunSettings::at_ms(cx.now_ms),
            &mut found,
        );
        let elements = &written[&(run_in(head), key)].elements;
        let write = if is_string { write_string } else { write_all };
        write(elements, &mut Writer::new(&mut expected, Protocol::Resp2));
        if found != expected {
            let found = found.escape_ascii();
            return Err(format!(
                "R52: a list is not the model's:\n  {found}\n  and not {elements:?}"
            ));
        }
        let anchor = PagesId::in_head(head).map(PagesId::anchor);
        let owner = |anchor: &Vec<u8>| self.committed(anchor)?.value.as_ref();
        match anchor.iter().all(|anchor| owner(anchor) == Some(name)) {
            true => Ok(records.1.into_iter().chain(anchor).collect()),
            false => Err(format!("R54: the anchor of key {key} does not name it")),
        }
    }
}
