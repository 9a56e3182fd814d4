//! Calls for many keys at once. The servers work on their parts in parallel.
//!
//! Results are in the order of the keys. Each key has its own outcome, because a batch is not a transaction. The whole batch has
//! one deadline. If a key occurs several times, its writes are done in order.

use crate::answer::{Attempt, Failure};
use crate::op::{Op, OpKind, OpValue};
use crate::run::Run;
use crate::state::ClientState;
use crate::{Client, Error, Outcome, PutOptions, Stored, Versioned};

impl Client {
    /// Stores each value under its key.
    pub fn mput<K: AsRef<[u8]>, V: AsRef<[u8]>>(
        &mut self,
        entries: &[(K, V)],
    ) -> Vec<Outcome<Stored>> {
        let options = PutOptions::default();
        let ops = entries.iter().map(|(key, value)| {
            (key.as_ref(), OpKind::Put { value: value.as_ref().into(), options })
        });
        many(&mut self.state, ops).map(|attempt| attempt.map(OpValue::stored).into()).collect()
    }

    /// Deletes each key. Returns for each whether it had a value.
    pub fn mdelete<K: AsRef<[u8]>>(&mut self, keys: &[K]) -> Vec<Outcome<bool>> {
        let ops = keys.iter().map(|key| (key.as_ref(), OpKind::Delete));
        many(&mut self.state, ops).map(|attempt| attempt.map(OpValue::deleted).into()).collect()
    }

    /// Returns the value of each key, or `None` if it has none.
    pub fn mget<K: AsRef<[u8]>>(&mut self, keys: &[K]) -> Vec<Result<Option<Vec<u8>>, Error>> {
        let ops = keys.iter().map(|key| (key.as_ref(), OpKind::Get));
        let value = |attempt: Attempt<OpValue>| {
            attempt.map(OpValue::found).map_err(|failure| failure.error)
        };
        many(&mut self.state, ops).map(value).collect()
    }

    /// Returns the value of each key with its version, or `None` if it has none.
    pub fn mread<K: AsRef<[u8]>>(&mut self, keys: &[K]) -> Vec<Result<Option<Versioned>, Error>> {
        let ops = keys.iter().map(|key| (key.as_ref(), OpKind::Read));
        let value =
            |attempt: Attempt<OpValue>| attempt.map(OpValue::read).map_err(|failure| failure.error);
        many(&mut self.state, ops).map(value).collect()
    }
}

/// Executes all operations. Returns their results in order.
fn many<'a>(
    state: &mut ClientState,
    ops: impl Iterator<Item = (&'a [u8], OpKind<'a>)>,
) -> impl Iterator<Item = Attempt<OpValue>> {
    let deadline = state.deadline(state.config.timeout);
    let mut run = Run::new(state);
    // An invalid operation is not sent, but keeps its position in the results.
    let mut results: Vec<Option<Attempt<OpValue>>> = Vec::new();
    for (key, kind) in ops {
        let value_checked = match &kind {
            OpKind::Put { value, .. } => run.state().check_value(value),
            OpKind::Delete | OpKind::Get | OpKind::Read => Ok(()),
        };
        match run.state().check_key(key).and(value_checked) {
            Ok(()) => {
                run.submit(Op::new(key.into(), kind, deadline.clone()));
                results.push(None);
            }
            Err(error) => results.push(Some(Err(Failure::definite(error)))),
        }
    }
    for result in results.iter_mut().filter(|result| result.is_none()) {
        *result = run.next();
    }
    results.into_iter().flatten()
}
