//! Writers that record which writes were acknowledged, and check the store after a crash.
//!
//! Each [`Writer`] has its own connection and its own keys. It pipelines numbered puts and deletes.
//! It records each write before sending it, and later adds its outcome:
//!
//! ```text
//!   history:   put k1 #1   put k2 #2   delete k1 #3   put k3 #4   put k1 #5 …
//!              done        done        done           open        open
//!                                          ▲ must survive  ▲ may survive
//! ```
//!
//! The writes of one connection reach the log in order. So after a crash, the store must equal the
//! state after some prefix of the history. If that prefix is shorter than the acknowledged writes,
//! a write was lost. If it is longer than the sent writes, one was invented. If it differs between
//! keys, there is a hole. Refused writes are removed from the history, because a refusal guarantees
//! that nothing was done.

use super::Line;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

/// The number of keys of a writer. It is small, so that most writes replace a value.
const KEY_COUNT: u64 = 25;
/// The most writes that a writer has in flight.
const DEPTH_MAX: u64 = 8;
/// Each value is padded with a random number of bytes below this.
const FILL_LEN_MAX: usize = 600;

/// The outcome of a write, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The write was sent, but got no reply, or the reply *unknown*.
    Open,
    /// Acknowledged.
    Done,
    /// Refused: it must not take effect.
    Refused,
}

/// A write of `number` to a key, or a delete if `number` is `None`.
#[derive(Clone, Copy, Debug)]
struct Write {
    key: u64,
    number: Option<u64>,
    fate: Fate,
}

/// One writing client, and its history.
#[derive(Debug)]
pub struct Writer {
    name: String,
    random: fastrand::Rng,
    next_number: u64,
    /// What each key held when the history began.
    before: BTreeMap<u64, u64>,
    history: Vec<Write>,
}

/// Several concurrent writers.
#[derive(Debug)]
pub struct Load {
    writers: Vec<Writer>,
    acknowledged: AtomicU64,
    is_over: AtomicBool,
}

impl Load {
    /// Returns `count` writers whose choices follow from `seed`.
    pub fn new(count: u64, seed: u64) -> Self {
        let writers = (0..count).map(|n| Writer::new(n, seed)).collect();
        Self { writers, acknowledged: AtomicU64::new(0), is_over: AtomicBool::new(false) }
    }

    /// Makes all writers write to the server at `address` while `meanwhile` runs, which can observe
    /// their progress. A writer stops when its connection breaks, when its writes are no longer
    /// acknowledged, or when `meanwhile` returns.
    pub fn run(&mut self, address: SocketAddr, meanwhile: impl FnOnce(&Progress)) {
        let Self { writers, acknowledged, is_over } = self;
        is_over.store(false, Ordering::Relaxed);
        let progress = Progress { acknowledged, is_over };
        thread::scope(|scope| {
            // Connect all writers first, before the server may be killed.
            let lines: Vec<_> = writers.iter().map(|_| Line::connect(address)).collect();
            for (writer, line) in writers.iter_mut().zip(lines) {
                scope.spawn(move || writer.write(line, &progress));
            }
            let _end = End(is_over);
            meanwhile(&progress);
        });
    }

    /// Checks the data of the server at `address` after a restart. That data becomes the starting
    /// point of the next run.
    ///
    /// # Panics
    /// If an acknowledged write is lost, a write was invented, or there is a hole.
    pub fn judge(&mut self, address: SocketAddr) {
        for writer in &mut self.writers {
            writer.judge(Line::connect(address));
        }
    }

    /// Returns how many writes were acknowledged in all.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }
}

/// Sets a stop flag when it is dropped. Without that, a panic would wait forever for the writers'
/// threads.
pub struct End<'a>(pub &'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// What the writers have done so far.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    acknowledged: &'a AtomicU64,
    is_over: &'a AtomicBool,
}

impl Progress<'_> {
    /// Returns how many writes were acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

impl Writer {
    fn new(n: u64, seed: u64) -> Self {
        Self {
            name: format!("w{n}"),
            random: fastrand::Rng::with_seed(seed ^ (n << 32)),
            next_number: 1,
            before: BTreeMap::new(),
            history: Vec::new(),
        }
    }

    /// Writes batches until the connection breaks, the load ends, or a whole batch goes
    /// unacknowledged.
    fn write(&mut self, mut line: Line, progress: &Progress) {
        while !progress.is_over() {
            let count = self.random.u64(1..=DEPTH_MAX);
            let begin = self.history.len();
            let batch: String = (0..count).map(|_| self.next_write()).collect();
            if line.try_send(batch).is_err() {
                return;
            }
            for at in begin..self.history.len() {
                let Some(reply) = line.next() else { return };
                self.history[at].fate = fate(&reply);
                let is_done = self.history[at].fate == Fate::Done;
                progress.acknowledged.fetch_add(u64::from(is_done), Ordering::Relaxed);
            }
            if self.history[begin..].iter().all(|write| write.fate != Fate::Done) {
                return;
            }
        }
    }

    /// Records the next write, and returns its request line.
    fn next_write(&mut self) -> String {
        let key = self.random.u64(..KEY_COUNT);
        let is_delete = self.random.u8(..10) == 0;
        let number = (!is_delete).then_some(self.next_number);
        self.next_number += 1;
        self.history.push(Write { key, number, fate: Fate::Open });
        let name = &self.name;
        match number {
            Some(number) => {
                format!(
                    "put {name}.{key} {}\n",
                    value(name, number, self.random.usize(..FILL_LEN_MAX))
                )
            }
            None => format!("delete {name}.{key}\n"),
        }
    }

    fn judge(&mut self, mut line: Line) {
        let look = |key| Some((key, self.look(&mut line, key)?));
        let found = (0..KEY_COUNT).filter_map(look).collect();
        self.judge_found(found);
    }

    /// Checks `found`, the number that each existing key holds, against the history.
    fn judge_found(&mut self, found: BTreeMap<u64, u64>) {
        self.history.retain(|write| write.fate != Fate::Refused);
        let is_done = |write: &Write| write.fate == Fate::Done;
        let least = self.history.iter().rposition(is_done).map_or(0, |at| at + 1);
        let mut state = self.before.clone();
        self.history[..least].iter().for_each(|write| apply(&mut state, write));
        let acknowledged = state.clone();
        let mut rest = self.history[least..].iter();
        while state != found {
            let Some(write) = rest.next() else {
                self.complain(&acknowledged, &found, least);
            };
            apply(&mut state, write);
        }
        self.before = found;
        self.history.clear();
    }

    /// Returns the number that the store holds for `key`.
    fn look(&self, line: &mut Line, key: u64) -> Option<u64> {
        let name = format!("{}.{key}", self.name);
        let reply = line.ask(&format!("get {name}"));
        if reply == format!("get_error {name} not found") {
            return None;
        }
        let held = reply.strip_prefix(&format!("get_success {name} ")).expect(&reply);
        let (number, fill) = held.split_once(' ').expect(&reply);
        let number = number.parse().expect(&reply);
        assert_eq!(held, value(&self.name, number, fill.len()), "damaged");
        Some(number)
    }

    fn complain(
        &self,
        acknowledged: &BTreeMap<u64, u64>,
        found: &BTreeMap<u64, u64>,
        least: usize,
    ) -> ! {
        let wrong: Vec<_> = (0..KEY_COUNT)
            .filter(|key| acknowledged.get(key) != found.get(key))
            .map(|key| {
                let (was, is) = (acknowledged.get(&key), found.get(&key));
                format!("{}.{key}: acknowledged {was:?}, found {is:?}", self.name)
            })
            .collect();
        let open = self.history[least..].iter().map(|write| {
            let Write { key, number, fate } = write;
            format!("{key} = {number:?} ({fate:?}), found {:?}", found.get(key))
        });
        panic!(
            "the store looks like no point of the history.\n{}\nnot acknowledged, in order:\n{}",
            wrong.join("\n"),
            open.collect::<Vec<_>>().join("\n")
        );
    }
}

/// Returns the value of write `number`: the number, followed by padding that depends on the writer.
fn value(writer: &str, number: u64, fill_len: usize) -> String {
    let fill: String = writer.chars().chain('a'..='z').cycle().take(fill_len).collect();
    format!("{number} {fill}")
}

fn fate(reply: &[u8]) -> Fate {
    let reply = String::from_utf8_lossy(reply);
    let word = reply.split(' ').next().unwrap_or_default();
    match word {
        "put_success" | "put_update" | "delete_success" => Fate::Done,
        "put_error" | "delete_error" => Fate::Refused,
        _ => Fate::Open,
    }
}

fn apply(state: &mut BTreeMap<u64, u64>, write: &Write) {
    match write.number {
        Some(number) => state.insert(write.key, number),
        None => state.remove(&write.key),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    const DONE: Fate = Fate::Done;
    const OPEN: Fate = Fate::Open;

    fn judge(history: &[(u64, Option<u64>, Fate)], held: &[(u64, u64)]) -> bool {
        let mut writer = Writer::new(0, 0);
        let write = |&(key, number, fate)| Write { key, number, fate };
        writer.history = history.iter().map(write).collect();
        let found = held.iter().copied().collect();
        catch_unwind(AssertUnwindSafe(|| writer.judge_found(found))).is_ok()
    }

    #[test]
    fn acknowledged_writes_must_be_present() {
        assert!(judge(&[(1, Some(1), DONE), (2, Some(2), DONE)], &[(1, 1), (2, 2)]));
        assert!(!judge(&[(1, Some(1), DONE), (2, Some(2), DONE)], &[(1, 1)]));
        assert!(!judge(&[(1, Some(1), DONE), (1, Some(2), DONE)], &[(1, 1)]));
        assert!(!judge(&[(1, Some(1), DONE), (1, None, DONE)], &[(1, 1)]));
    }

    #[test]
    fn unacknowledged_writes_may_be_lost_only_from_the_end() {
        let history = [(1, Some(1), DONE), (2, Some(2), OPEN), (1, Some(3), OPEN)];
        assert!(judge(&history, &[(1, 1)]));
        assert!(judge(&history, &[(1, 1), (2, 2)]));
        assert!(judge(&history, &[(1, 3), (2, 2)]));
        assert!(!judge(&history, &[(1, 3)]), "a hole");
    }

    #[test]
    fn refused_or_unsent_writes_must_be_absent() {
        assert!(!judge(&[(1, Some(1), Fate::Refused)], &[(1, 1)]));
        assert!(judge(&[(1, Some(1), Fate::Refused), (1, Some(2), DONE)], &[(1, 2)]));
        assert!(!judge(&[(1, Some(1), DONE)], &[(1, 2)]));
        assert!(!judge(&[], &[(3, 1)]));
    }

    #[test]
    fn replies_are_understood_as_the_three_outcomes() {
        for (reply, expected) in [
            ("put_success k\r\n", DONE),
            ("put_update k\r\n", DONE),
            ("delete_success k\r\n", DONE),
            ("delete_error k not found\r\n", Fate::Refused),
            ("delete_error k disk full\r\n", Fate::Refused),
            ("put_error k disk full\r\n", Fate::Refused),
            ("put_unknown k sync failed\r\n", OPEN),
            ("put_succ", OPEN),
        ] {
            assert_eq!(fate(reply.as_bytes()), expected, "{reply}");
        }
    }
}
