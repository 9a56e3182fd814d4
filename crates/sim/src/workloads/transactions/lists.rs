//! A workload of production list commands, with pages of 64 bytes (R52, R53).
//!
//! The transaction checks apply to each list's *head*, the record under its key.
//!
//! One seed in five has lists in place of scripts, on five keys of two databases. Three pages are
//! enough to detach subtrees, and 1,000 bytes of changes are enough for a rebuild (R64). One such
//! seed in six has lists of over 256 pages. No unreachable page may be left 35 s after the cluster
//! has fully recovered, which allows 30 s for an abandoned lock. The other collections use the same
//! tree as lists.

use cluster::{Bytes, SlotId};
use fastrand::Rng;
use redis::CallContext;

use super::workload::{Kind, Request, Workload};
use crate::workloads::client::slot_of;

/// The size limit of a page. An inner page then has four children, so that twenty elements make
/// three levels.
const LEAF_LEN_MAX: usize = 64;

/// A pop or a trim that removes at least this many pages detaches them as a subtree (R64).
const CUT_COUNT_MIN: u16 = 3;

/// The number of elements in a long push. At [`LONG_LEN`] bytes each, they take over 256 pages.
const LONG_COUNT: usize = 200;
const LONG_LEN: usize = 32;

/// Returns five keys: two in database 0, in different slots, and three in database 1, of which two
/// share a tag.
pub fn draw_keys(slot_count: u16, rng: &mut Rng) -> Vec<(SlotId, Bytes)> {
    let place = |database, key: String| {
        let name = Bytes::from(record_names::of_key(database, key.as_bytes()));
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
    cx.renewed_len_max = super::strings::RENEWED_LEN_MAX;
    cx
}

/// Returns an element that is unique to this request and index. All elements of one request have
/// the same length.
pub(super) fn element(request: usize, index: usize) -> String {
    format!("{:-<1$}", format!("{request}.{index}"), [8, 16, 24, 40, 80][request % 5])
}

/// Returns the same as `context`, with a tiny threshold for detaching pages.
pub fn context_with_cuts() -> CallContext {
    let mut cx = context();
    cx.cut_count_min = CUT_COUNT_MIN;
    cx
}

impl Workload {
    /// Returns the request of the list command `name`, whose arguments are `keys` and then `rest`.
    pub fn list_request(&self, name: &str, keys: Vec<usize>, rest: Vec<String>) -> Request {
        Request {
            commands: [self.command(name, &keys, rest)].into(),
            ..Request::new(Kind::List, keys)
        }
    }

    /// Draws the list request with this number. It often uses the key of `before`, the previous
    /// request of its pipeline.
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
        if self.has_strings {
            return self.draw_for_strings(number, [key, other.unwrap()], has_expiry, rng);
        }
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
        let request = self.list_request(name, keys, rest);
        // Some requests run as a batch, as they would in a `MULTI` with other keys.
        let is_apart = rng.u8(..if name == "LRANGE" { 2 } else { 16 }) == 0 && !request.is_simple();
        Request { is_apart, ..request }
    }
}
