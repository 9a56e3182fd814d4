//! Takes commands for large values out of their batch.
//!
//! A request of a few bytes can read, return or rewrite a value of megabytes: `GET`, `EXPIRE`, `APPEND`. A batch of them would fill the
//! memory, and hold the machine's lock until other servers take this one for dead. So each is postponed until the client has had all
//! earlier replies and memory is claimed for it. The client's server checks what it can, and the key's primary checks again.

use std::collections::BTreeMap;

use net::LARGE_REPLY_LEN;

use super::super::host::Node;
use super::routed::{Routed, State};
use crate::redis::call::Call;

/// The large values that the commands of one batch have met so far, by key.
#[derive(Debug, Default)]
pub(super) struct LargeValues(BTreeMap<Vec<u8>, LargeValue>);

#[derive(Clone, Copy, Debug, Default)]
struct LargeValue {
    len: usize,
    /// Whether a command for it is postponed. Later ones must not overtake that.
    is_postponed: bool,
}

impl LargeValues {
    /// Returns whether the next command of the batch can be carried out now. If it needs memory, its state says how much.
    pub(super) fn admit(&mut self, node: &Node, routed: &mut Routed<'_>) -> bool {
        let key = routed.call.key();
        let earlier = self.0.get(key).copied().unwrap_or_default();
        let stored_len = if routed.must_be_small { node.record_len(routed.slot, key) } else { 0 };
        let len = stored_len.max(earlier.len).max(written_len(&routed.call));
        if len < LARGE_REPLY_LEN {
            return true;
        }
        let is_postponed = routed.must_be_small || earlier.is_postponed;
        self.0.insert(key.to_vec(), LargeValue { len, is_postponed });
        if routed.must_be_small {
            routed.state = State::Large(len);
        }
        !is_postponed
    }
}

/// Estimates the length of the value that a command writes, from its arguments alone.
fn written_len(call: &Call<'_>) -> usize {
    let offset = if call.command.name == "setrange" { call.integer(2).unwrap_or(0) } else { 0 };
    let args_len: usize = call.args_from(2).iter().map(|arg| arg.len()).sum();
    usize::try_from(offset).unwrap_or(0).min(call.cx.value_len_max) + args_len
}
