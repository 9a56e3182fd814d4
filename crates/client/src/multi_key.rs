//! Transactions and snapshots. Each is one request to the *home* server, the server that the client
//! uses for requests that are not about one key. That server asks the others.
//!
//! In a cluster, a transaction has a request id. If its outcome is unknown, it is sent again,
//! possibly to another server. Only a success or a failed condition then settles the outcome,
//! because servers record these two replies and no others.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Change, Expected, MultiKeyReply, Reply, Request, Snapshot};

use crate::answer::{self, Attempt, Failure};
use crate::any_server::Kind;
use crate::connection::Line;
use crate::deadline::Deadline;
use crate::op::ttl_ms;
use crate::state::ClientState;
use crate::{Client, Error, Outcome, Versioned};

/// Conditions and changes that [`commit`](Self::commit) sends together. Made by [`Client::transaction`].
///
/// All conditions are checked before any change, whatever the order of the calls. If a key is
/// changed several times, the last change wins. Nothing is sent or locked before the commit.
#[derive(Debug)]
#[must_use = "nothing is done without `commit`"]
pub struct Transaction<'c> {
    state: &'c mut ClientState,
    request: protocol::Transaction<'static>,
    failed_key: Option<Vec<u8>>,
}

/// The key of a condition that does not hold, and its version.
type Conflict = (Vec<u8>, Option<u64>);

/// The state of each key of a snapshot.
type Items = BTreeMap<Vec<u8>, Option<Versioned>>;

impl Client {
    /// Begins a transaction: changes of any keys that are made atomically, or not at all.
    ///
    /// ```no_run
    /// # fn example(client: &mut client::Client) -> Result<(), client::WriteError> {
    /// let mut transaction = client.transaction();
    /// transaction.expect_absent(b"name:ada").put(b"name:ada", b"17").put(b"user:17", b"Ada");
    /// transaction.commit().into_result()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn transaction(&mut self) -> Transaction<'_> {
        let (request, failed_key) = Default::default();
        Transaction { state: &mut self.state, request, failed_key }
    }

    /// Returns a consistent snapshot of the values and versions of `keys`, in their order. A key
    /// without a value has `None`. Unlike [`mget`](Self::mget), it never sees only a part of a
    /// transaction.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get). [`Error::Rejected`] if the keys are too many or their values too large.
    pub fn snapshot<K: AsRef<[u8]>>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Vec<Option<Versioned>>, Error> {
        let (state, keys) = (&mut self.state, keys.into_iter().collect::<Vec<_>>());
        keys.iter().try_for_each(|key| state.check_key(key.as_ref()))?;
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let request = Snapshot::of(keys.iter().map(|key| key.as_ref().into()).collect());
        let deadline = state.deadline(state.config.timeout);
        state.find_servers(&deadline)?;
        let attempt = |state: &mut ClientState, within: &Deadline| {
            let mut items = Items::new();
            let take = |server: &str, line: Line<'_>| take_item(server, line, &request, &mut items);
            state.exchange_lines(state.home, |out| request.encode_into(out), within, take)
        };
        state.retry(Kind::Read, &deadline, attempt).map_err(|failure| failure.error)
    }
}

impl Transaction<'_> {
    /// Requires that `key` still has the value of this [version](Versioned::version).
    pub fn expect(&mut self, key: &[u8], version: u64) -> &mut Self {
        self.condition(key, Expected::Version(version))
    }

    /// Requires that `key` has no value.
    pub fn expect_absent(&mut self, key: &[u8]) -> &mut Self {
        self.condition(key, Expected::Absent)
    }

    /// Requires that `key` has a value.
    pub fn expect_present(&mut self, key: &[u8]) -> &mut Self {
        self.condition(key, Expected::Present)
    }

    /// Stores `value` under `key`.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> &mut Self {
        self.change(Change::put(key.to_vec().into(), value.to_vec().into(), None))
    }

    /// Stores `value` under `key`, and deletes it after `ttl`, rounded up to milliseconds.
    pub fn put_with_ttl(&mut self, key: &[u8], value: &[u8], ttl: Duration) -> &mut Self {
        self.change(Change::put(key.to_vec().into(), value.to_vec().into(), Some(ttl_ms(ttl))))
    }

    /// Deletes `key`, if it has a value.
    pub fn delete(&mut self, key: &[u8]) -> &mut Self {
        self.change(Change::delete(key.to_vec().into()))
    }

    /// Makes all changes, if all conditions hold. Each call is a separate transaction.
    ///
    /// If a condition does not hold, the transaction is refused with [`Error::Conflict`], and
    /// [`failed_key`](Self::failed_key) says which condition. If it exceeds a limit, it is refused
    /// with [`Error::Rejected`]. If its outcome is unknown, either all changes take effect or none.
    pub fn commit(&mut self) -> Outcome<()> {
        self.failed_key = None;
        match self.send() {
            Ok(None) => Outcome::Done(()),
            Ok(Some((key, found))) => {
                self.failed_key = Some(key);
                Outcome::Refused(Error::Conflict { found })
            }
            Err(failure) => Err(failure).into(),
        }
    }

    /// Returns the key of the first condition that did not hold at the last commit.
    #[must_use]
    pub fn failed_key(&self) -> Option<&[u8]> {
        self.failed_key.as_deref()
    }

    fn condition(&mut self, key: &[u8], expected: Expected) -> &mut Self {
        self.request.conditions.push((key.to_vec().into(), expected));
        self
    }

    fn change(&mut self, change: Change<'static>) -> &mut Self {
        self.request.changes.push(change);
        self
    }

    fn send(&mut self) -> Attempt<Option<Conflict>> {
        let Self { state, request, .. } = self;
        let mut values = request.changes.iter().filter_map(|change| change.value.as_deref());
        request.keys().try_for_each(|key| state.check_key(key)).map_err(Failure::definite)?;
        values.try_for_each(|value| state.check_value(value)).map_err(Failure::definite)?;
        if request.keys().next().is_none() {
            return Ok(None);
        }
        let deadline = state.deadline(state.config.timeout);
        let is_cluster = state.find_servers(&deadline).map_err(Failure::definite)?;
        let kind = match () {
            () if request.changes.is_empty() => Kind::Read,
            () if is_cluster => Kind::WriteWithId,
            () => Kind::Write,
        };
        request.id = (kind == Kind::WriteWithId).then(|| (state.client, state.take_number()));
        state.retry(kind, &deadline, |state, within| {
            let take = |server: &str, line: Line<'_>| Some(outcome(server, line));
            state.exchange_lines(state.home, |out| request.encode_into(out), within, take)
        })
    }
}

impl ClientState {
    /// Returns whether the servers form a cluster. Learns their addresses whenever the home server
    /// has changed.
    fn find_servers(&mut self, deadline: &Deadline) -> Result<bool, Error> {
        let attempt = |state: &mut Self, within: &Deadline| {
            let home = state.home;
            if state.takes_ids.is_none() {
                let take = |server: &str, reply: &mut Reply<'_>| match reply {
                    Reply::EcsError { .. } => Some(Ok(false)),
                    _ => Some(answer::ecs(server, reply).map(|_| true)),
                };
                state.takes_ids = Some(state.exchange(home, &Request::Ecs, within, take)?);
            }
            if state.takes_ids == Some(true) {
                let take = |server: &str, reply: &mut Reply<'_>| {
                    Some(answer::ranges(server, false, reply))
                };
                for range in state.exchange(home, &Request::Keyrange, within, take)? {
                    state.router.number_of(&range.server.to_string());
                }
            }
            state.listed_by = Some(home);
            Ok(())
        };
        if self.listed_by != Some(self.home) {
            self.retry(Kind::Read, deadline, attempt).map_err(|failure| failure.error)?;
        }
        Ok(self.takes_ids == Some(true))
    }
}

/// Reads the reply to a transaction.
fn outcome(server: &str, line: Line<'_>) -> Attempt<Option<Conflict>> {
    match MultiKeyReply::parse(line.text) {
        Some(MultiKeyReply::TxnSuccess) => Ok(None),
        Some(MultiKeyReply::ConditionFailed { key, found }) => Ok(Some((key.into_owned(), found))),
        Some(MultiKeyReply::TxnError(reason)) => Err(answer::rejected(server, &reason)),
        Some(MultiKeyReply::TxnUnknown(reason)) => Err(answer::unknown_outcome(server, &reason)),
        _ => Err(other(server, line)),
    }
}

/// Adds one line of the reply to a snapshot to `items`. Returns `None` if more lines follow.
fn take_item(
    server: &str,
    line: Line<'_>,
    Snapshot { keys, .. }: &Snapshot<'_>,
    items: &mut Items,
) -> Option<Attempt<Vec<Option<Versioned>>>> {
    Some(match MultiKeyReply::parse(line.text) {
        Some(MultiKeyReply::SnapshotItem { key, found }) if items.len() < keys.len() => {
            let found = found.map(|(version, value)| Versioned { version, value: value.into() });
            items.insert(key.into_owned(), found);
            return None;
        }
        Some(MultiKeyReply::SnapshotSuccess(_)) => {
            let all: Option<_> = keys.iter().map(|key| items.get(&**key).cloned()).collect();
            all.ok_or_else(|| other(server, line))
        }
        Some(MultiKeyReply::SnapshotError(reason)) => Err(answer::rejected(server, &reason)),
        _ => Err(other(server, line)),
    })
}

/// Converts a reply that any request can get, or an unexpected one, into a failure.
fn other(server: &str, line: Line<'_>) -> Failure {
    match line.reply(&[]) {
        Some(reply) => answer::other(server, &reply),
        None => Failure::doubtful(Error::nonsense(server, line.text)),
    }
}
