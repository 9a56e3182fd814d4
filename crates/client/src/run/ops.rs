//! The operations of a run, found by their ids.
//!
//! ```text
//!  ids        17   18   19   20          the next ids are 21, 22, …
//!   ops      [ op ][ op ][ op ][ op ]
//!             ▲ first: returned first, and then the id 17 no longer exists
//! ```
//!
//! An id is never used twice. Queues and connections hold ids, and may keep them for longer than the operation exists. For example,
//! the caller may have taken the result of an operation that ran out of time, while its id still waits for a map, a pause or a
//! connection. Such an id is ignored.

use std::collections::VecDeque;

use crate::op::{Op, OpId};

/// Operations whose results have not been returned, in the order in which they were submitted.
#[derive(Debug, Default)]
pub(super) struct Ops<'a> {
    ops: VecDeque<Op<'a>>,
    /// The id of the first of `ops`, or of the next one if there is none.
    first: u64,
    /// The bytes that `ops` use.
    len: usize,
}

impl<'a> Ops<'a> {
    pub(super) fn push(&mut self, op: Op<'a>) -> OpId {
        let id = OpId(self.first.saturating_add(self.ops.len() as u64));
        self.len = self.len.saturating_add(op.len());
        self.ops.push_back(op);
        id
    }

    pub(super) fn take_first(&mut self) -> Option<Op<'a>> {
        let op = self.ops.pop_front()?;
        self.first = self.first.saturating_add(1);
        self.len = self.len.saturating_sub(op.len());
        Some(op)
    }

    /// Returns the operation with an id, if it exists and has no result yet.
    pub(super) fn open(&self, id: OpId) -> Option<&Op<'a>> {
        self.ops.get(self.index(id)?).filter(|op| op.result.is_none())
    }

    /// Like `open`, but returns a mutable reference.
    pub(super) fn open_mut(&mut self, id: OpId) -> Option<&mut Op<'a>> {
        let index = self.index(id)?;
        self.ops.get_mut(index).filter(|op| op.result.is_none())
    }

    fn index(&self, id: OpId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.first)?).ok()
    }

    /// Returns the oldest operation.
    pub(super) fn first(&self) -> Option<&Op<'a>> {
        self.ops.front()
    }

    /// Returns every operation with its id, the oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (OpId, &Op<'a>)> {
        (self.first..).map(OpId).zip(&self.ops)
    }

    pub(super) fn count(&self) -> usize {
        self.ops.len()
    }

    /// Returns how many bytes the operations use.
    pub(super) fn len(&self) -> usize {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::deadline::Deadline;
    use crate::op::OpKind;

    fn op(key: &'static str) -> Op<'static> {
        let deadline = Deadline::after(Duration::from_secs(60), None);
        Op::new(key.as_bytes().into(), OpKind::Get, deadline)
    }

    #[test]
    fn an_id_finds_its_own_operation_and_nothing_once_that_is_taken() {
        let mut ops = Ops::default();
        let (a, b) = (ops.push(op("a")), ops.push(op("b")));
        assert_eq!(
            (&*ops.open(a).unwrap().key, &*ops.open(b).unwrap().key),
            (&b"a"[..], &b"b"[..])
        );
        assert_eq!((ops.count(), ops.len()), (2, 2));
        assert_eq!(&*ops.take_first().unwrap().key, b"a");
        assert!(ops.open(a).is_none() && ops.open_mut(a).is_none());
        assert_eq!(&*ops.open_mut(b).unwrap().key, b"b");
        assert!(ops.take_first().is_some() && ops.take_first().is_none());
        let c = ops.push(op("c"));
        assert!(c != a && c != b, "no id is given twice");
        assert!(ops.open(a).is_none() && ops.open(b).is_none());
        assert_eq!(ops.iter().map(|(id, _)| id).collect::<Vec<_>>(), [c]);
        ops.open_mut(c).unwrap().result = Some(Ok(crate::op::OpValue::Found(None)));
        assert!(ops.open(c).is_none(), "it has its result");
    }
}
