//! Checks that the bank's money adds up.
//!
//! Each transfer also writes a *receipt*, which is a key of its own. So the receipts show which
//! transfers have happened, and the balances must be the result of applying each of those once.

use std::collections::BTreeMap;

/// The number of accounts.
pub const ACCOUNT_COUNT: usize = 100;

/// The initial balance of each account. Accounts may be overdrawn.
pub const OPENING_BALANCE: i64 = 1000;

/// The kinds of operation. Each must succeed often enough in a run.
pub const KINDS: [&str; 5] = [TXN, MULTI, SCRIPT, SNAPSHOT, MGET];
pub const TXN: &str = "transfers by txn";
pub const MULTI: &str = "transfers by MULTI";
pub const SCRIPT: &str = "transfers by script";
pub const SNAPSHOT: &str = "totals by snapshot";
pub const MGET: &str = "totals by MGET";

/// A transfer that a client has tried.
#[derive(Clone, Debug)]
pub struct Transfer {
    pub kind: &'static str,
    pub from: usize,
    pub to: usize,
    pub sum: i64,
    pub receipt: String,
    /// Whether the reply said that the transfer took effect, or `None` if its outcome is unknown.
    pub is_done: Option<bool>,
}

/// The replies that the bank's clients got.
#[derive(Debug, Default)]
pub struct Ledger {
    pub transfers: Vec<Transfer>,
    /// Each total of all accounts that a client has read, with the kind of the read.
    pub totals: Vec<(&'static str, i64)>,
}

impl Ledger {
    /// Checks the replies against the final balances. `receipts` says for each transfer whether its
    /// receipt exists.
    ///
    /// # Errors
    /// The first violation that is found.
    pub fn check(&self, balances: &[i64], receipts: &[bool]) -> Result<(), String> {
        let mut expected = [OPENING_BALANCE; ACCOUNT_COUNT];
        let total: i64 = expected.iter().sum();
        if let Some((kind, found)) = self.totals.iter().find(|(_, found)| *found != total) {
            return Err(format!("the bank has {total}, and one of the {kind} was {found}"));
        }
        for (transfer, has_receipt) in self.transfers.iter().zip(receipts) {
            match (transfer.is_done, has_receipt) {
                (Some(true), false) => return Err(format!("this is lost: {transfer:?}")),
                (Some(false), true) => return Err(format!("this has happened: {transfer:?}")),
                (_, false) => {}
                (_, true) => {
                    expected[transfer.from] -= transfer.sum;
                    expected[transfer.to] += transfer.sum;
                }
            }
        }
        match expected.iter().zip(balances).position(|(expected, found)| expected != found) {
            Some(at) => Err(format!("account {at} has {}, not {}", balances[at], expected[at])),
            None => Ok(()),
        }
    }

    /// Counts the successful operations of each kind, and the transfers whose outcome is unknown.
    pub fn add_counts_to(&self, counts: &mut BTreeMap<&'static str, usize>) {
        let kind = |it: &Transfer| it.is_done.map_or(Some("unknown"), |is| is.then_some(it.kind));
        let kinds = self.transfers.iter().filter_map(kind).chain(self.totals.iter().map(|it| it.0));
        kinds.for_each(|kind| *counts.entry(kind).or_default() += 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_doubled_half_and_refused_transfers_and_wrong_totals_are_found() {
        for (is_done, has_receipt, (paid, got), total, error) in [
            (Some(true), true, (5, 5), 100_000, None),
            (None, true, (5, 5), 100_000, None),
            (None, false, (0, 0), 100_000, None),
            (Some(true), false, (0, 0), 100_000, Some("this is lost")),
            (Some(false), true, (5, 5), 100_000, Some("this has happened")),
            (Some(true), true, (10, 10), 100_000, Some("account 0 has 990, not 995")),
            (None, false, (0, 5), 100_000, Some("account 1 has 1005, not 1000")),
            (Some(true), true, (5, 5), 99_995, Some("the bank has 100000, and")),
        ] {
            let transfer =
                Transfer { kind: TXN, from: 0, to: 1, sum: 5, receipt: String::new(), is_done };
            let ledger = Ledger { transfers: vec![transfer], totals: vec![(MGET, total)] };
            let mut balances = [OPENING_BALANCE; ACCOUNT_COUNT];
            (balances[0], balances[1]) = (OPENING_BALANCE - paid, OPENING_BALANCE + got);
            let found = ledger.check(&balances, &[has_receipt]).err();
            assert_eq!(found.is_some(), error.is_some(), "{found:?}");
            assert!(found.iter().zip(error).all(|(it, error)| it.starts_with(error)), "{found:?}");
            let mut counts = BTreeMap::new();
            ledger.add_counts_to(&mut counts);
            assert_eq!(KINDS.map(|kind| counts.contains_key(kind))[0], is_done == Some(true));
        }
    }
}
