//! Checks that multi-key transactions are strictly serializable, by means of their dependency graph
//! (Adya, 1999).
//!
//! The versions of each key are numbered in the order in which they were committed. Version 0 is the
//! state before the first write. A history is strictly serializable if these edges form no cycle:
//!
//! | from | to |
//! |---|---|
//! | the writer of a version | its readers, and the writer of the next one |
//! | a reader of a version | the writer of the next one |
//! | a transaction | all transactions that were called after it returned, and those that list it in `follows` |

use std::collections::BTreeMap;

/// A key, and the number of one of its versions.
pub type Version = (usize, usize);

/// A transaction that took effect.
#[derive(Clone, Debug, Default)]
pub struct Transaction {
    pub call: u64,
    /// The return time, or `None` if the client got no reply.
    pub ret: Option<u64>,
    pub reads: Vec<Version>,
    /// Reads that saw these versions or earlier ones, so that only an upper bound is known.
    pub reads_upto: Vec<Version>,
    pub writes: Vec<Version>,
    /// The earlier transactions of the same connection, which this one must not overtake.
    pub follows: Vec<usize>,
}

/// Returns the predecessors of each node in the dependency graph. The first nodes are the
/// transactions. One node for each return follows, so that real-time order needs no edge for each
/// pair of transactions.
fn graph(all: &[Transaction]) -> Vec<Vec<usize>> {
    let numbered = || all.iter().enumerate();
    let writers: BTreeMap<Version, usize> =
        numbered().flat_map(|(id, it)| it.writes.iter().map(move |at| (*at, id))).collect();
    let mut returns: Vec<_> = numbered().filter_map(|(id, it)| Some((it.ret?, id))).collect();
    returns.sort_unstable();
    let mut before = vec![Vec::new(); all.len() + returns.len()];
    for (node, (_, id)) in (all.len()..).zip(&returns) {
        before[node].push(*id);
        before[node].extend((node > all.len()).then(|| node - 1));
    }
    for (id, it) in numbered() {
        let replaced = it.writes.iter().map(|(key, number)| (*key, number - 1));
        before[id].extend(replaced.chain(it.reads.iter().copied()).flat_map(|at| writers.get(&at)));
        before[id].extend(&it.follows);
        let returned_count = returns.partition_point(|(ret, _)| *ret < it.call);
        before[id].extend(returned_count.checked_sub(1).map(|last| all.len() + last));
        for (key, number) in it.reads.iter().chain(&it.reads_upto) {
            let next = writers.get(&(*key, number + 1)).filter(|next| **next != id);
            next.into_iter().for_each(|next| before[*next].push(id));
        }
    }
    before
}

/// Checks a history. The error is a cycle of transactions, each of which must come before the next.
pub fn check(all: &[Transaction]) -> Result<(), Vec<usize>> {
    let mut before = graph(all);
    let (mut is_seen, mut is_done) = (vec![false; before.len()], vec![false; before.len()]);
    for first in 0..all.len() {
        let mut path = vec![first];
        while let Some(&node) = path.last() {
            is_seen[node] = true;
            match before[node].pop() {
                None => is_done[path.pop().unwrap()] = true,
                Some(other) if is_done[other] => {}
                Some(other) if is_seen[other] => {
                    let cycle = path.into_iter().skip_while(|node| *node != other);
                    let cycle: Vec<_> = cycle.filter(|node| *node < all.len()).collect();
                    return Err(cycle.into_iter().rev().collect());
                }
                Some(other) => path.push(other),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a history such as `0-9 wa1 | 2-? ra0`. Each transaction has its call and return
    /// times, and then the versions that it reads (`r`), reads at most (`u`) and writes (`w`), and
    /// the transactions that it follows (`f`).
    fn history(text: &str) -> Vec<Transaction> {
        let transaction = |text: &str| {
            let mut words = text.split_whitespace();
            let (call, ret) = words.next().unwrap().split_once('-').unwrap();
            let (call, ret) = (call.parse().unwrap(), ret.parse().ok());
            let mut it = Transaction { call, ret, ..Transaction::default() };
            for word in words.map(str::as_bytes) {
                let at = (usize::from(word[1]), usize::from(word[word.len() - 1] - b'0'));
                match word[0] {
                    b'r' => it.reads.push(at),
                    b'u' => it.reads_upto.push(at),
                    b'w' => it.writes.push(at),
                    _ => it.follows.push(at.1),
                }
            }
            it
        };
        text.split('|').map(transaction).collect()
    }

    #[test]
    fn histories_that_have_a_serial_order_pass() {
        for text in [
            "0-1 ra0 rb0 wa1 wb1 | 2-3 ra1 rb1 wa2 | 4-5 ra2 rb1",
            "0-9 wa1 wb1 | 1-2 ra0 rb0 | 3-4 ra1 rb1",
            "0-? wa1 wb1 | 5-6 ra0 | 7-8 rb1",
            "0-1 wa1 | 1-2 ra0",
            "0-1 ua1 | 2-3 wa1",
            "0-9 wa1 | 0-9 ra1 f0",
        ] {
            assert_eq!(check(&history(text)), Ok(()), "{text}");
        }
    }

    #[test]
    fn each_anomaly_is_found_with_the_transactions_that_show_it() {
        for (name, text, count) in [
            ("lost update", "0-9 ra0 wa1 | 0-9 ra0 wa2", 2),
            ("write skew", "0-9 ra0 wb1 | 0-9 rb0 wa1", 2),
            ("half a transaction", "0-9 wa1 wb1 | 0-9 ra1 rb0", 2),
            ("writes in two orders", "0-9 wa1 wb2 | 0-9 wa2 wb1", 2),
            ("long fork", "0-9 wa1 | 0-9 wb1 | 0-9 ra1 rb0 | 0-9 ra0 rb1", 4),
            ("stale read", "0-1 wa1 | 0-2 rb0 | 3-4 ra0", 2),
            ("stale absence", "0-1 wa1 | 2-3 ua0", 2),
            ("read of the future", "0-1 ra1 | 2-3 wa1", 2),
            ("two gets see half", "0-? wa1 wb1 | 1-2 ra1 | 3-4 rb0", 3),
            ("overtaken in a pipeline", "0-9 wa2 | 0-9 wa1 f0", 2),
        ] {
            assert_eq!(check(&history(text)).map_err(|cycle| cycle.len()), Err(count), "{name}");
        }
    }
}
