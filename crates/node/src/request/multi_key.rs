//! Executes `txn` and `snapshot` of the line protocol, and answers them.
//!
//! Both always run as [transactions](cluster::txn) of this server. So they are never forwarded, and
//! many keys do not hold up the state machine.

use std::borrow::Cow;
use std::collections::BTreeSet;

use cluster::execution_paths::batch::BatchTime;
use cluster::execution_paths::read::Unanswered;
use cluster::execution_paths::{Budget, ExecutionPath};
use cluster::feed::{Announcer, Classes, Event};
use cluster::router::{self, Access, Route};
use cluster::txn::{Plan, READ_LEN_MAX};
use cluster::{Current, Lsn, NewState, Records, Refusal, Reply, SlotId};
use net::Replies;
use protocol::{COLLECTION_REASON, Change, Dialect, MultiKeyReply, Snapshot, Transaction};
use record_names::{PagedString, Pinned, key_of, token_of};

use crate::metrics::failed_requests;
use crate::node::Node;
use crate::request::front_end::{
    Attempt, BatchRequest, Client, LocalRequest, RoutedRequest, ScriptSettings,
};
use crate::request::operations::Task;
use crate::request::outcomes::OperationOutcome;
use crate::request::pipeline::Pipeline;
use crate::request::server::ServerView;
use crate::simulation::{self, RunOf};
use crate::wall_clock;

/// How long the reply to a transaction with an id is stored, so that a retry gets the same reply
/// (R47).
const REPLY_KEPT_MS: u64 = 120_000;

/// Why the line protocol cannot read a string that lacks a page.
const DAMAGED_REASON: &str = "a page of this key is missing or damaged";

/// The reply to [`MultiKey::Get`] for a damaged string. No valid reply is this short.
const DAMAGED_REPLY: &[u8] = b"!";

/// A multi-key request of the line protocol.
#[derive(Debug)]
pub enum MultiKey<'a> {
    /// `txn`.
    Transaction(Transaction<'a>),
    /// `snapshot`.
    Snapshot(Snapshot<'a>),
    /// A get that this server cannot answer alone. Its reply is the version and the value, or
    /// empty.
    Get(Cow<'a, [u8]>),
}

/// A [`MultiKey`] request that is being executed.
#[derive(Debug)]
pub struct MultiKeyJob<'a> {
    request: MultiKey<'a>,
    /// The databases that were pinned when the request's keys got their stored names.
    pinned: Pinned,
    slot: SlotId,
    now_ms: u64,
    event_classes: Classes,
}

/// Receives a request's reply, once it is as durable as `--sync` requires.
struct Receiver<'r> {
    node: &'r Node,
    replies: &'r mut Replies,
    is_synced: bool,
    reply: Option<Reply>,
}

impl MultiKey<'_> {
    /// Returns the request's keys.
    pub fn keys(&self) -> Box<dyn Iterator<Item = &[u8]> + '_> {
        match self {
            Self::Transaction(transaction) => Box::new(transaction.keys()),
            Self::Snapshot(snapshot) => Box::new(snapshot.keys.iter().map(|key| &**key)),
            Self::Get(key) => Box::new(std::iter::once(&**key)),
        }
    }

    /// Returns whether the request would store a value that looks like the head of a collection.
    #[must_use]
    pub fn has_reserved_value(&self) -> bool {
        let Self::Transaction(transaction) = self else { return false };
        transaction.changes.iter().filter_map(|it| it.value.as_deref()).any(record_names::is_head)
    }

    /// Replaces each key with its stored name, given that these databases are pinned.
    fn rename(&mut self, pinned: Pinned) {
        let rename = |key: &mut Cow<'_, [u8]>| {
            if pinned.matching(key) != pinned {
                *key = pinned.rename(key).into_owned().into();
            }
        };
        match self {
            Self::Transaction(Transaction { conditions, changes, .. }) => {
                conditions.iter_mut().for_each(|(key, _)| rename(key));
                changes.iter_mut().for_each(|change| rename(&mut change.key));
            }
            Self::Snapshot(snapshot) => snapshot.keys.iter_mut().for_each(rename),
            Self::Get(key) => rename(key),
        }
    }

    fn has_puts(&self) -> bool {
        matches!(self, Self::Transaction(it) if it.changes.iter().any(|it| it.value.is_some()))
    }

    /// Returns the reply that refuses the request.
    fn refusal<'r>(&self, reason: &'r str) -> MultiKeyReply<'r> {
        match self {
            Self::Transaction(_) => MultiKeyReply::TxnError(reason.into()),
            Self::Snapshot(_) | Self::Get(_) => MultiKeyReply::SnapshotError(reason.into()),
        }
    }

    /// Executes the request, waits for its outcome, and appends its reply.
    pub fn answer(mut self, node: &Node, pipeline: &mut Pipeline, replies: &mut Replies) {
        if let Self::Snapshot(Snapshot { keys, .. }) = &mut self {
            // Remove duplicate keys. Otherwise a short line could ask for one large value thousands
            // of times.
            let mut seen = BTreeSet::new();
            keys.retain(|key| seen.insert(key.clone()));
        }
        let has_puts = self.has_puts();
        let mut job = MultiKeyJob::new(self, node);
        let reply = if has_puts && node.refused_databases().has(0) {
            Some(Reply::Refused(Refusal::Full))
        } else {
            if has_puts {
                node.await_admission(0);
            }
            job.execute(node, pipeline, replies)
        };
        let Some(reply) = reply else { return };
        failed_requests::note(&reply);
        match reply {
            Reply::Updated { reply, .. } => replies.push_value(&reply, b""),
            Reply::Refused(refusal) => match reason(refusal) {
                Some(reason) => job.request.refusal(reason).encode_into(replies.buffer()),
                None => protocol::Reply::Stopped.encode_into(Dialect::Native, replies.buffer()),
            },
            _ => {
                MultiKeyReply::TxnUnknown("servers failed, or its reply is no longer known".into())
                    .encode_into(replies.buffer())
            }
        }
    }
}

impl Node {
    /// Executes a get as a snapshot of one key, which asks the primary if necessary, and reads all
    /// pages of a paged string. Returns `None` if the client is gone.
    ///
    /// If the string moves into pages while a `get` waits, the reply is `server_stopped`, and the
    /// client asks again.
    pub fn get_by_snapshot(
        &self,
        key: &[u8],
        pipeline: &mut Pipeline,
        replies: &mut Replies,
    ) -> Option<Reply> {
        let mut job = MultiKeyJob::new(MultiKey::Get(key.into()), self);
        Some(match job.execute(self, pipeline, replies)? {
            Reply::Updated { reply, .. } if *reply == *DAMAGED_REPLY => {
                Reply::Refused(Refusal::Broken)
            }
            Reply::Updated { reply, .. } => {
                let found = reply.split_first_chunk();
                Reply::Value(
                    found.map(|(lsn, value)| (value.into(), Lsn(u64::from_le_bytes(*lsn)))),
                )
            }
            refusal @ Reply::Refused(_) => refusal,
            _ => Reply::Refused(Refusal::Stopped),
        })
    }
}

/// Returns the text of a refusal; `None` if the request may succeed soon, or at another server.
fn reason(refusal: Refusal) -> Option<&'static str> {
    Some(match refusal {
        Refusal::NotResponsible | Refusal::WriteLock | Refusal::Stopped | Refusal::Failed => {
            return None;
        }
        Refusal::Locked | Refusal::NeedsLocks | Refusal::Left(_) | Refusal::Occupied => {
            return None;
        }
        Refusal::Busy => "too many writes wait; try again",
        Refusal::FewCopies => Refusal::FEW_COPIES_REASON,
        Refusal::Full => "disk full or memory full at a server that has one of the keys",
        Refusal::NoMemory => "the server has too little memory for these keys and values together",
        Refusal::Broken => "the disk failed or cannot be read; the server's log says more",
        Refusal::OldRequest => "a later request of this client was done",
        Refusal::AfterFailure => Refusal::AFTER_FAILURE_REASON,
        Refusal::CrossSlot => "the keys lie in several slots",
        Refusal::SlotOverflow => {
            "too many bytes change together: in a cluster the limit is 15 MiB in one slot"
        }
        Refusal::TooMuchUsed => "too many keys: in a cluster the limit is 1 GiB of them",
        Refusal::TooLarge => "the values have too many bytes together: the limit is 64 MiB",
    })
}

/// Returns a key's version, if it has a value.
fn version(records: &mut dyn Records, key: &[u8], now_ms: u64) -> Result<Option<u64>, Refusal> {
    let newest = records.newest(records.slot_of(key), key, now_ms)?;
    Ok(newest.filter(|entry| entry.is_live).map(|entry| entry.lsn.0))
}

/// Checks the conditions, and makes the changes if all hold.
fn transact(
    transaction: &Transaction<'_>,
    now_ms: u64,
    event_classes: Classes,
    records: &mut dyn Records,
    out: &mut Vec<u8>,
) -> Result<(), Refusal> {
    for (key, expected) in &transaction.conditions {
        let found = version(records, key, now_ms)?;
        if !expected.is_met_by(found) {
            MultiKeyReply::ConditionFailed { key: key_of(key).into(), found }.encode_into(out);
            return Ok(());
        }
    }
    let mut announcer = Announcer::new(event_classes, now_ms);
    let mut changed = BTreeSet::new();
    // Only the last change of each key takes effect.
    for Change { key, value, ttl_ms, .. } in transaction.changes.iter().rev() {
        if !changed.insert(key) {
            continue;
        }
        let expires_at_ms = ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms));
        let state = match value {
            Some(value) => NewState::Value { value: value.to_vec(), expires_at_ms },
            None if version(records, key, now_ms)?.is_some() => NewState::Absent,
            None => continue,
        };
        let slot = records.slot_of(key);
        if event_classes.has(Classes::NEW) && version(records, key, now_ms)?.is_none() {
            announcer.push(slot, Event::created(key));
        }
        for event in Event::of_write(key, value.as_deref(), expires_at_ms) {
            announcer.push(slot, event);
        }
        records.write(slot, key, state);
    }
    announcer.finish(records);
    MultiKeyReply::TxnSuccess.encode_into(out);
    Ok(())
}

/// Calls `look` with a key's value. For a paged string, returns the version and the head instead.
fn read_unless_paged(
    records: &mut dyn Records,
    key: &[u8],
    mut look: impl FnMut(Option<Current<'_>>),
) -> Result<Option<(Lsn, Vec<u8>)>, Refusal> {
    let mut paged = None;
    records.read(records.slot_of(key), key, &mut |current| match current {
        Some(head) if record_names::is_paged_string(head.value) => {
            paged = Some((head.version, head.value.to_vec()));
        }
        current => look(current),
    })?;
    Ok(paged)
}

/// Reads the paged string that `head` describes (R91). Returns `None` if it is damaged. `reply_len`
/// is the length of the reply so far.
fn read_pages(
    records: &mut dyn Records,
    head: &[u8],
    reply_len: usize,
) -> Result<Option<Vec<u8>>, Refusal> {
    let Some(string) = PagedString::parse(head) else { return Ok(None) };
    // Reserve twice the string's length, because the string is copied into the reply.
    records.reserve(reply_len + 2 * string.layout.len)?;
    let mut outcome = Ok(());
    let value = string.read(&mut |id, numbers| {
        let name = id.page(*numbers.first()?);
        let mut page = None;
        records.read_ahead(id, numbers);
        outcome = records.read(records.slot_of(&name), &name, &mut |current| {
            page = current.map(|it| it.value.to_vec());
        });
        page
    });
    outcome.map(|()| value)
}

/// Returns the reply to [`MultiKey::Get`].
fn get(key: &[u8], records: &mut dyn Records) -> Result<Vec<u8>, Refusal> {
    let reply_with = |version: Lsn, value: &[u8]| [&version.0.to_le_bytes(), value].concat();
    let mut reply = Vec::new();
    let paged = read_unless_paged(records, key, |current| {
        reply = current.map(|it| reply_with(it.version, it.value)).unwrap_or_default();
    })?;
    let Some((version, head)) = paged else { return Ok(reply) };
    let value = read_pages(records, &head, 0)?;
    Ok(value.map_or_else(|| DAMAGED_REPLY.to_vec(), |value| reply_with(version, &value)))
}

/// Appends the state of each key, or an error if one is a collection or cannot be read.
fn read(
    snapshot: &Snapshot<'_>,
    records: &mut dyn Records,
    out: &mut Vec<u8>,
) -> Result<(), Refusal> {
    let mut values_len = 0;
    for key in &snapshot.keys {
        if let Some(reason) = read_item(key, records, &mut values_len, out)? {
            out.clear();
            MultiKeyReply::SnapshotError(reason.into()).encode_into(out);
            return Ok(());
        }
    }
    MultiKeyReply::SnapshotSuccess(snapshot.keys.len() as u64).encode_into(out);
    Ok(())
}

/// Appends the state of a key, and adds its size to `values_len`. Returns a reason if the snapshot
/// must fail.
fn read_item(
    key: &[u8],
    records: &mut dyn Records,
    values_len: &mut usize,
    out: &mut Vec<u8>,
) -> Result<Option<String>, Refusal> {
    let failure = |reason| Some(format!("{}: {reason}", key_of(key).escape_ascii()));
    let mut is_collection = false;
    let paged = read_unless_paged(records, key, |current| {
        is_collection = current.is_some_and(|it| record_names::is_head(it.value));
        *values_len += current.map_or(0, |it| it.value.len());
        let found = current.map(|it| (it.version.0, it.value.into()));
        MultiKeyReply::SnapshotItem { key: key_of(key).into(), found }.encode_into(out);
    })?;
    let Some((version, head)) = paged else {
        return Ok(if is_collection { failure(COLLECTION_REASON) } else { None });
    };
    // The transaction's own limit on bytes read does not count pages, so check it here.
    *values_len += PagedString::parse(&head).map_or(0, |string| string.layout.len);
    if *values_len > READ_LEN_MAX {
        return Ok(reason(Refusal::TooLarge).map(String::from));
    }
    let Some(value) = read_pages(records, &head, out.len())? else {
        return Ok(failure(DAMAGED_REASON));
    };
    let found = Some((version.0, value.into()));
    MultiKeyReply::SnapshotItem { key: key_of(key).into(), found }.encode_into(out);
    Ok(None)
}

impl<'a> MultiKeyJob<'a> {
    /// Returns the job for a request that has just arrived at `server`.
    pub fn new(request: MultiKey<'a>, server: &impl ServerView) -> Self {
        let mut job = Self {
            request,
            pinned: server.permits().placements().pinned(),
            slot: SlotId::FIRST,
            now_ms: wall_clock::now_ms(),
            event_classes: server.write_rules().event_classes,
        };
        job.name_keys(server);
        job
    }

    /// Replaces the request's keys by their stored names, and finds the slot of the first.
    fn name_keys(&mut self, server: &impl ServerView) {
        self.request.rename(self.pinned);
        self.slot = server.slot_of(token_of(self.key()));
    }

    /// Executes the request, and waits for its outcome. Returns `None` if the client is gone.
    fn execute(
        &mut self,
        node: &Node,
        pipeline: &mut Pipeline,
        replies: &mut Replies,
    ) -> Option<Reply> {
        let mut receiver = Receiver { node, replies, is_synced: true, reply: None };
        pipeline.run(std::slice::from_mut(self), &mut receiver);
        receiver.reply
    }

    /// Runs the request, and returns its reply.
    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let mut reply = Vec::new();
        let ran = match &self.request {
            MultiKey::Transaction(it) => {
                transact(it, self.now_ms, self.event_classes, records, &mut reply)
            }
            MultiKey::Get(key) => get(key, records).map(|found| reply = found),
            MultiKey::Snapshot(it) => read(it, records, &mut reply),
        };
        // After an error the request is refused, so its reply does not matter.
        if ran.is_ok() { reply } else { Vec::new() }
    }

    /// Returns the transaction, if it may change keys.
    fn as_write(&self) -> Option<&Transaction<'_>> {
        let MultiKey::Transaction(transaction) = &self.request else { return None };
        if transaction.changes.is_empty() { None } else { Some(transaction) }
    }
}

impl LocalRequest for MultiKeyJob<'_> {
    fn route(&self) -> Route {
        let access = if self.as_write().is_some() { Access::Write } else { Access::Inspect };
        let has_put = |txn: &Transaction<'_>| txn.changes.iter().any(|it| it.value.is_some());
        Route {
            slot: self.slot,
            key: None,
            shape: 0,
            access,
            may_run_long: false,
            may_grow: self.as_write().is_some_and(has_put),
            path: ExecutionPath::Batch,
            exit: None,
        }
    }

    fn key(&self) -> &[u8] {
        self.request.keys().next().unwrap_or_default()
    }

    fn plan(&self) -> Plan {
        let request = self.as_write().and_then(|transaction| transaction.id);
        Plan {
            keys: self.request.keys().map(Into::into).collect(),
            is_blind: matches!(self.request, MultiKey::Transaction(_)),
            is_write: self.as_write().is_some(),
            request,
            reply_until_ms: if request.is_some() {
                Some(self.now_ms + REPLY_KEPT_MS)
            } else {
                None
            },
            ..Plan::default()
        }
    }

    fn visit_read_keys(&self, _: &mut dyn FnMut(&[u8])) {
        unreachable!("a transaction fetches its keys itself")
    }

    fn task(&self, _: Attempt) -> Task<'_> {
        unreachable!("a transaction does not wait in the state machine")
    }

    fn read(&self, _: &Node, _: Attempt) -> Result<Vec<u8>, Unanswered> {
        unreachable!("it is no read of one key")
    }
}

impl RoutedRequest for MultiKeyJob<'_> {
    fn write_forwarded(&self, _: Attempt, _: &mut Vec<u8>) {
        unreachable!("a transaction runs at its client's server")
    }

    fn understand(&self, outcome: OperationOutcome) -> router::TryOutcome {
        match outcome {
            OperationOutcome::Large(len) => router::TryOutcome::Large(len),
            outcome => router::TryOutcome::Replied(outcome.into_reply()),
        }
    }

    fn set_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    fn follow_placements(&mut self, server: &impl ServerView) -> bool {
        let pinned = server.permits().placements().pinned();
        let has_changed = std::mem::replace(&mut self.pinned, pinned) != pinned;
        if has_changed {
            self.name_keys(server);
        }
        has_changed
    }
}

impl BatchRequest for MultiKeyJob<'_> {
    /// Limits the bytes that the request reads, because a snapshot's reply is built in one piece.
    fn batch_budget(&self) -> Budget {
        Budget { has_read_limit: true, ..Budget::USUAL }
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.now_ms = time.now_us / 1000;
    }

    fn run_in_batch(&self, _: &ScriptSettings, records: &mut dyn Records) -> Vec<u8> {
        let id = self.as_write().and_then(|transaction| transaction.id);
        let request = RunOf { number: id.map_or(0, |(_, number)| number), is_in_batch: true };
        simulation::watch_run(request, records, |records| self.run(records))
    }
}

impl Client<MultiKeyJob<'_>> for Receiver<'_> {
    fn reply(&mut self, _: &MultiKeyJob<'_>, reply: Reply, _: bool) {
        self.reply = Some(if self.is_synced { reply } else { reply.given_up() });
    }

    fn hold(&mut self, position: u64) {
        self.is_synced &= self.node.await_sync(position);
    }

    fn quota_len(&mut self) -> usize {
        self.replies.quota_len()
    }

    fn claim(&mut self, len: usize) -> bool {
        self.replies.claim(len)
    }

    fn raise_claim(&mut self, len: usize) -> bool {
        self.replies.raise_claim(len)
    }
}
