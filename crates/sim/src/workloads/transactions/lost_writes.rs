//! Withdraws the replies that depended on writes which a relaxed database has lost (R140).
//!
//! The request of such a reply then counts as never answered. If the request has still left a
//! committed record, the checks fail, because it has read a version that was never committed.

use cluster::{Lsn, Owner, Reply, SlotId, Sweep};
use record_names::PagesId;

use super::Transactions;
use super::steps::Waiter;
use super::workload::{Seen, run_in};
use crate::world::World;

impl Transactions {
    /// Withdraws the replies to these requests.
    pub fn retract(&mut self, requests: &[usize]) {
        for sent in &mut self.sent {
            if requests.contains(&sent.request) && sent.done_at().is_some() {
                sent.reply = None;
            }
        }
    }

    /// Withdraws the reply of each run that has read a lost record, and the replies of the other
    /// members of its group.
    pub fn retract_readers(&mut self, is_lost: impl Fn(SlotId, Lsn) -> bool) {
        let runs = self.workload.runs.lock().unwrap();
        let is_of_lost = |seen: &Seen| is_lost(self.workload.keys[seen.key].0, seen.lsn);
        for sent in &mut self.sent {
            let Some((_, Reply::Updated { reply, .. })) = &sent.reply else { continue };
            let number = run_in(reply);
            let mut group = runs[number].group.iter().copied().chain([number]);
            if group.any(|member| runs[member].reads.iter().any(is_of_lost)) {
                sent.reply = None;
            }
        }
    }
}

impl World {
    /// Returns the requests that wait for an attempt: one request for a try, or all requests of the
    /// batch for a step.
    pub fn requests_of_attempt(&self, attempt: usize) -> Vec<usize> {
        let all = &self.transactions;
        match self.threads.waiters.get(&attempt) {
            Some((Waiter::Try { id, .. }, _)) => vec![all.sent[*id].request],
            Some((Waiter::Step { run: Some(run), .. }, _)) => {
                let runs = all.workload.runs.lock().unwrap();
                run.numbers.iter().map(|number| runs[*number].request).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Checks that a sweep continues only after the deletion or expiry of its collection is
    /// committed. Otherwise the sweep would list the published pages, and miss the pending ones
    /// (R54).
    pub fn check_early_sweep(&mut self, attempt: usize, reply: &Reply) {
        let is_sweep = matches!(self.threads.waiters.get(&attempt), Some((Waiter::Sweep(_), _)));
        if !is_sweep || !Sweep::is_done(reply) || !self.are_transactions_checked() {
            return;
        }
        let id = PagesId::in_name(&self.attempts[attempt].key).unwrap();
        if matches!(self.evidence().owner_of(id), Some(Owner::Live { .. })) {
            self.fail(format!("R140: a sweep is answered early: op {attempt}"));
        }
    }
}
