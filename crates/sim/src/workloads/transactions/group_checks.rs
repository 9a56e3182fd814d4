//! Checks groups, which are requests that share one commit (R67). The *members* of a group are
//! checked against each other, and the whole group as one transaction.
//!
//! | within a group | as a whole |
//! |---|---|
//! | each member sees the last change before it | it reads the stored versions that members read |
//! | time rises, and each connection keeps its order | it writes the last change of each key |
//! | no member is abandoned, or refused after it wrote | it lies between the last call and the first reply |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::router::Rest;
use cluster::{Action, Ask, Lsn, OpId, Reply};
use node::simulation::GroupEnd;

use super::Sent;
use super::checks::Facts;
use super::watcher::run_of_reply;
use super::workload::{Run, Seen, run_in};
use crate::check::serial::{self, Transaction};
use crate::hosts::asks::Owner;
use crate::queue::Nanos;
use crate::world::World;

/// The last change of each key: the run that put a value, or `None` for a delete.
type Changes = BTreeMap<usize, Option<usize>>;

fn add_changes(changes: &mut Changes, number: usize, run: &Run) {
    changes.extend(run.puts.iter().map(|key| (*key, Some(number))));
    changes.extend(run.delete.map(|key| (key, None)));
}

/// Decides which reads count as members of the primary's batch that was open when they ran.
///
/// A read is left out if no client has received its reply, because its request may run again: as a
/// retry, or behind an earlier command of its pipeline that was sent back.
///
/// A read is added if it follows a member in its pipeline, and ran before the batch was sealed. The
/// primary reports such a read only if the read has seen one of the batch's changes.
pub(super) fn settle_reads_of_batches(runs: &mut [Run], sent: &[Sent]) {
    let replied: BTreeSet<_> = sent.iter().filter_map(replied_run).collect();
    let batches: BTreeSet<_> =
        runs.iter().filter_map(|run| Some((run.batch_lsn?, run.group.clone()))).collect();

    for (lsn, reported) in batches {
        let mut members = reported.clone();
        members.retain(|run| !is_read(&runs[*run]) || replied.contains(run));
        for last in sent {
            if ran_before_seal(last, runs, &members, lsn) {
                let commands = last.follows.iter().map(|id| &sent[*id]).chain([last]);
                insert_reads(&mut members, commands, runs);
            }
        }
        for run in reported {
            runs[run].group.clear();
        }
        for run in &members {
            runs[*run].group.clone_from(&members);
        }
    }
}

/// Returns the run whose reply the client has received for this command.
fn replied_run(sent: &Sent) -> Option<usize> {
    match &sent.reply {
        Some((_, Reply::Updated { reply, .. })) => Some(run_in(reply)),
        _ => None,
    }
}

fn is_read(run: &Run) -> bool {
    !run.is_apart && run.puts.is_empty() && run.delete.is_none()
}

/// Returns whether a command ran before the batch at `lsn` was sealed: it is a member of the batch,
/// or has read a version that the batch replaces.
fn ran_before_seal(command: &Sent, runs: &[Run], members: &[usize], lsn: Lsn) -> bool {
    let members = || members.iter().map(|member| &runs[*member]);
    let is_replaced = |seen: &Seen| {
        let changes = |run: &Run| run.puts.contains(&seen.key) || run.delete == Some(seen.key);
        seen.lsn < lsn && members().any(changes)
    };
    members().any(|member| member.request == command.request)
        || replied_run(command).is_some_and(|run| runs[run].reads.iter().any(is_replaced))
}

/// Inserts each read of a pipeline right behind the member that precedes it.
fn insert_reads<'s>(
    members: &mut Vec<usize>,
    commands: impl Iterator<Item = &'s Sent>,
    runs: &[Run],
) {
    let mut place = None;
    for command in commands {
        if let Some(at) = members.iter().position(|it| runs[*it].request == command.request) {
            place = Some(at + 1);
        } else if let Some((at, run)) = place.zip(replied_run(command))
            && is_read(&runs[run])
            && runs[run].group.is_empty()
        {
            members.insert(at, run);
            place = Some(at + 1);
        }
    }
}

impl Facts<'_> {
    /// Returns the transaction of a run in a group. The first member's transaction stands for the
    /// whole group. Those of the other members are empty, and ordered after it.
    pub(super) fn member_transaction(&self, number: usize) -> Result<Transaction, String> {
        let group = &self.runs[number].group;
        let requests: Vec<_> = group.iter().map(|member| self.runs[*member].request).collect();
        if number != group[0] {
            return Ok(Transaction { follows: vec![requests[0]], ..Transaction::default() });
        }
        let sent = || requests.iter().map(|request| self.sent[*request][0]);
        let mut it = Transaction {
            call: sent().map(|sent| sent.call).max().unwrap(),
            ret: sent().filter_map(|sent| sent.done_at()).min(),
            ..Transaction::default()
        };
        for (position, sent) in sent().enumerate() {
            for earlier in sent.follows.iter().map(|id| &self.evidence.transactions.sent[*id]) {
                match requests.iter().position(|request| *request == earlier.request) {
                    Some(at) if at > position => return Err("R30: a member overtakes".into()),
                    None if earlier.done_at().is_some() => it.follows.push(earlier.request),
                    _ => {}
                }
            }
        }
        let changes = self.check_members(group)?;
        for seen in self.stored_reads(group) {
            let found = self.number_of(seen, it.ret.unwrap_or(Nanos::MAX));
            it.reads
                .push((seen.key, found.ok_or(format!("R40: no committed record has {seen:?}"))?));
        }
        for (key, change) in changes {
            let versions = &self.versions[key];
            let written = match (change, self.version_before(group, key)) {
                (Some(_), _) => versions.iter().position(|version| version.run == change),
                (None, Some(before)) if versions[before].run.is_some() => {
                    let is_deleted = versions.get(before + 1).is_some_and(|it| it.run.is_none());
                    is_deleted.then_some(before + 1)
                }
                // The key had no value before the group, or no member has read it, so the group's
                // tombstone cannot be identified.
                (None, _) => continue,
            };
            it.writes.push((key, written.ok_or(format!("R41: {group:?} has not written {key}"))?));
        }
        Ok(it)
    }

    /// Checks that each member has seen the changes of the earlier members. Returns the group's
    /// last change of each key.
    fn check_members(&self, group: &[usize]) -> Result<Changes, String> {
        if !group.iter().filter_map(|run| self.runs[*run].shown_us).is_sorted_by(|a, b| a < b) {
            return Err("R67: time does not rise from member to member".into());
        }
        let mut changes = Changes::new();
        for &number in group {
            let run = &self.runs[number];
            // Only runs in a batch are checked. Each simulated short write is forwarded, and a
            // primary cannot know that a client has gone.
            if run.is_apart && self.evidence.transactions.requests[run.request].is_abandoned {
                return Err(format!("R57: run {number} counts although its client has gone"));
            }
            let has_written = !run.puts.is_empty() || run.delete.is_some();
            if has_written && self.sent[run.request][0].is_refused() {
                return Err(format!("R11: run {number} was refused, and has taken effect"));
            }
            if let Some(seen) = run.reads.iter().find(|seen| !self.is_right(seen, &changes)) {
                return Err(format!("R67: a member sees {seen:?} after the changes {changes:?}"));
            }
            add_changes(&mut changes, number, run);
        }
        Ok(changes)
    }

    /// Returns whether a member's read agrees with `changes`, which the earlier members have made.
    fn is_right(&self, seen: &Seen, changes: &Changes) -> bool {
        match changes.get(&seen.key) {
            None => seen.is_stored(),
            Some(_) if seen.is_stored() => false,
            Some(None) => !seen.is_live,
            Some(Some(writer)) if seen.is_live => seen.value.is_none_or(|value| value == *writer),
            Some(Some(writer)) => {
                let request = &self.evidence.transactions.requests[self.runs[*writer].request];
                request.expires_at_ms.is_some()
            }
        }
    }

    fn stored_reads(&self, group: &[usize]) -> impl Iterator<Item = &Seen> {
        group.iter().flat_map(|member| &self.runs[*member].reads).filter(|seen| seen.is_stored())
    }

    /// Returns the version that a key had before a group, if a member has read it.
    fn version_before(&self, group: &[usize], key: usize) -> Option<usize> {
        self.number_of(self.stored_reads(group).find(|seen| seen.key == key)?, Nanos::MAX)
    }

    /// Returns whether a member's delete may have produced the tombstone `at`, although nothing
    /// proves it. Either its group only deleted keys and was not answered, or the group did not
    /// read the version that it replaced. `counts` tells whether the group is known to have taken
    /// effect.
    pub(super) fn may_be_deleter(&self, run: &Run, at: serial::Version, counts: bool) -> bool {
        let (key, number) = at;
        let mut changes = Changes::new();
        for member in &run.group {
            add_changes(&mut changes, *member, &self.runs[*member]);
        }
        run.delete == Some(key)
            && changes.get(&key) == Some(&None)
            && (counts || changes.values().all(Option::is_none))
            && self.version_before(&run.group, key).is_none_or(|before| before + 1 == number)
    }
}

impl World {
    /// Notes which runs have shared a batch at a primary (R197). They are checked like a group.
    pub fn log_shared_batches(&mut self, actions: &[Action]) {
        for action in actions {
            let Action::Sealed(lsn, replies) = action else { continue };
            let run_of = |(op, reply): &(OpId, Reply)| {
                let attempt = &self.attempts[op.0 as usize];
                match (attempt.owner, &attempt.ask, reply) {
                    (Owner::Transactions(_), Ask::BlindPut { value, .. }, _) => Some(run_in(value)),
                    (Owner::Transactions(_), _, Reply::Updated { reply, .. }) => {
                        run_of_reply(reply)
                    }
                    _ => None,
                }
            };
            let runs: Vec<_> = replies.iter().filter_map(run_of).collect();
            self.tally.shared_writes += replies.len() as u64;
            self.transactions.workload.log_runs_as_batch(&runs, *lsn);
        }
    }

    /// Checks that a group's member is not refused because of a failed slot that only other members
    /// need (R67). Only list commands are checked, because they name all their keys. A group that
    /// has run too long is exempt, because it gives up as a whole.
    pub(super) fn check_blame(&mut self, node: usize, end: &GroupEnd) {
        let age = self.servers[node].local(self.now).since(end.begun_at);
        if !self.plan.has_lists || end.was_refused_before || age >= Duration::from_secs(1) {
            return;
        }
        let all = &self.transactions;
        let refused = end.rests.iter().filter(|(_, rest)| matches!(rest, Rest::Refused(_)));
        let needs_slot = |(index, _): &(u64, Rest)| {
            let pipeline = &all.sent[self.threads.pipeline_of(*index as usize)];
            let next = pipeline.iter().find(|sent| sent.reply.is_none())?;
            let keys = &all.requests[next.request].keys;
            Some(keys.iter().any(|key| end.failed_slots.contains(&all.workload.keys[*key].0)))
        };
        let needs: Vec<_> = refused.filter_map(needs_slot).collect();
        if needs.contains(&true) && needs.contains(&false) {
            self.fail("R67: a member is refused for the slot of another".to_owned());
        }
    }
}
