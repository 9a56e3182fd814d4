//! Checks that each key is a linearizable register, by searching for an order of its operations
//! that explains every reply.
//!
//! The search is todc-utils' [`WGLChecker`] (Wing and Gong, 1993, with Lowe's memoization). This
//! module turns a key's history into steps on a register that holds one value or none. A number
//! stands for each value, since each is written by only one operation. The module also handles four
//! things that the search does not:
//!
//! **Unknown outcomes.** The search needs a return time for each operation. If a client saw an
//! unknown write's value, the write took effect before that reply. So the write gets the return
//! time of the first sighting, which rules out no valid order. An unknown delete, or an unknown
//! write that nobody saw, returns at the end of time and applies to any value. The case in which it
//! never happens needs no extra branch, because it changes no reply when it is ordered last. The
//! first search leaves such writes out, which usually explains everything. They are added only if
//! that search fails.
//!
//! **Length.** The search's time is quadratic in the length of the history. So a history is split
//! after each operation that overlaps no other and shows the key's value. The next piece starts
//! with that value. No split is possible after the call of a write that never returns.
//!
//! **A limit.** The search has no limit of its own, so the register counts its steps and rejects
//! every step after [`STEP_COUNT_MAX`]. The search then unwinds, and the result is *undecided*,
//! which is also an error.
//!
//! **Versions.** A conditional put names a version, and the history tells which value has that
//! version. A value's version may rise without a write (R20). So such a put may fail although the
//! expected value is present, and the checker verifies the version that the put found. A
//! conditional put with an unknown outcome applies if the expected value is present, and otherwise
//! does nothing.

use std::cell::Cell;
use std::collections::BTreeMap;

use cluster::{Bytes, Lsn};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::Specification;

use super::OfKey;
use super::order::{sightings, writers};
use crate::check::history::{If, Kind, Operation, Status, Told};

/// The most steps that the search may take for one piece of a history. The simulator's pieces take
/// a few hundred. The search remembers each step, at a cost of two bytes for each operation in the
/// piece.
const STEP_COUNT_MAX: u64 = 300_000;

/// The number that stands for a value. Zero means no value.
type Value = u32;
const NONE: Value = 0;

/// The value that a step requires in the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Before {
    Anything,
    Something,
    Only(Value),
}

impl Before {
    fn allows(self, state: Value) -> bool {
        match self {
            Self::Anything => true,
            Self::Something => state != NONE,
            Self::Only(value) => state == value,
        }
    }
}

/// A step on the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Observes the register's value.
    Read(Before),
    /// Replaces the register's value.
    Set(Before, Value),
    /// Replaces the register's value if the precondition holds, and otherwise does nothing.
    SetIf(Before, Value),
}

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// The sequential specification of a register, for the search.
struct Register;

impl Specification for Register {
    type State = Value;
    type Operation = Step;

    fn init() -> Value {
        NONE
    }

    fn apply(step: &Step, state: &Value) -> (bool, Value) {
        let count = STEPS.get() + 1;
        STEPS.set(count);
        if count > STEP_COUNT_MAX {
            return (false, *state);
        }
        match *step {
            Step::Read(before) => (before.allows(*state), *state),
            Step::Set(before, value) if before.allows(*state) => (true, value),
            Step::Set(..) => (false, *state),
            Step::SetIf(before, value) if before.allows(*state) => (true, value),
            Step::SetIf(..) => (true, *state),
        }
    }
}

/// A step with its call and return times.
#[derive(Clone, Copy, Debug)]
struct Timed {
    call: u64,
    ret: u64,
    step: Step,
}

/// The return time of an operation that never returns.
const NEVER: u64 = u64::MAX;

/// Checks one key.
pub fn check(operations: &OfKey<'_>) -> Result<(), String> {
    let steps = steps(operations)?;
    let sure: Vec<Timed> = steps.iter().filter(|timed| timed.ret != NEVER).copied().collect();
    match explains(&sure) {
        Some(true) => return Ok(()),
        Some(false) if sure.len() == steps.len() => {}
        Some(false) | None => match explains(&steps) {
            Some(true) => return Ok(()),
            Some(false) => {}
            None => return Err(format!("undecided after {STEP_COUNT_MAX} steps")),
        },
    }
    Err("not linearizable: no order of these operations explains every answer".to_owned())
}

/// Returns the earliest return time at which the history fails the check, or `None` if it passes.
pub fn first_bad(operations: &OfKey<'_>) -> Option<u64> {
    let mut ends: Vec<u64> = operations.iter().filter_map(|o| o.ret).collect();
    ends.sort_unstable();
    let is_bad = |end: u64| {
        let until: Vec<Operation> = operations.iter().filter_map(|o| as_of(o, end)).collect();
        check(&until.iter().collect()).is_err()
    };
    // If a prefix is not linearizable, no longer prefix is. So a binary search finds the first bad
    // return.
    let index = ends.partition_point(|end| !is_bad(*end));
    ends.get(index).copied()
}

/// Returns the operation as it was known at a time.
fn as_of(operation: &Operation, time: u64) -> Option<Operation> {
    let is_over = operation.ret.is_some_and(|ret| ret <= time);
    match operation.call <= time {
        false => None,
        true if is_over => Some(operation.clone()),
        // Leave out a get without a reply, because it has no value yet and so tells nothing.
        true if operation.op == Kind::Get => None,
        true => Some(Operation {
            ret: None,
            status: Status::Info,
            told: None,
            version: None,
            ..operation.clone()
        }),
    }
}

/// Returns the history as steps, in the order of their calls.
fn steps(operations: &OfKey<'_>) -> Result<Vec<Timed>, String> {
    let names = Names::new(operations);
    let mut steps = Vec::with_capacity(operations.len());
    for operation in operations {
        let Some(step) = names.step(operation)? else { continue };
        let ret = match operation.status {
            Status::Info => names.first_seen(operation).unwrap_or(NEVER),
            Status::Ok | Status::Fail => operation.ret.unwrap_or(NEVER),
        };
        steps.push(Timed { call: operation.call, ret, step });
    }
    Ok(steps)
}

/// Maps each value to its number, and each version to the number of its value.
struct Names<'a> {
    numbers: BTreeMap<&'a Bytes, Value>,
    owners: BTreeMap<Lsn, Value>,
    first_seen: BTreeMap<Value, u64>,
}

impl<'a> Names<'a> {
    fn new(operations: &OfKey<'a>) -> Self {
        let numbers: BTreeMap<_, _> = writers(operations).into_keys().zip(NONE + 1..).collect();
        let number = |value| numbers.get(value).copied();
        let owners: BTreeMap<Lsn, Value> = sightings(operations)
            .filter_map(|(_, value, lsn)| Some((lsn, number(value)?)))
            .collect();
        let mut first_seen = BTreeMap::new();
        for operation in operations {
            let Some(ret) = operation.ret else { continue };
            let seen = match (operation.op, operation.status, operation.condition) {
                (Kind::Get, Status::Ok, _) => operation.value.as_ref().and_then(number),
                (Kind::Cas, Status::Ok, Some(If::Version(lsn))) => owners.get(&lsn).copied(),
                (Kind::Cas, Status::Fail, _) => {
                    operation.lsn().and_then(|lsn| owners.get(&lsn).copied())
                }
                _ => None,
            };
            let Some(seen) = seen else { continue };
            first_seen.entry(seen).and_modify(|at: &mut u64| *at = (*at).min(ret)).or_insert(ret);
        }
        Self { numbers, owners, first_seen }
    }

    /// Returns when a client first saw the value that `operation` wrote.
    fn first_seen(&self, operation: &Operation) -> Option<u64> {
        let number = self.numbers.get(operation.value.as_ref()?)?;
        self.first_seen.get(number).copied()
    }

    /// Returns the value that the register must hold if its version is `lsn`.
    fn holder(&self, lsn: Lsn) -> Before {
        self.owners.get(&lsn).map_or(Before::Something, |value| Before::Only(*value))
    }

    /// Returns the operation's step, or `None` if the operation neither changes nor observes the
    /// value.
    fn step(&self, operation: &Operation) -> Result<Option<Step>, String> {
        let value = match &operation.value {
            None => NONE,
            Some(value) => match self.numbers.get(value) {
                Some(number) => *number,
                None => return Err(format!("nobody wrote this value: {operation}")),
            },
        };
        let is_condition = operation.told == Some(Told::Condition);
        Ok(match (operation.op, operation.status) {
            (Kind::Get, Status::Ok) => Some(Step::Read(Before::Only(value))),
            (Kind::Get, Status::Fail | Status::Info) => None,
            (Kind::Cas, Status::Fail) if is_condition => {
                let met = operation.lsn();
                Some(Step::Read(met.map_or(Before::Only(NONE), |lsn| self.holder(lsn))))
            }
            (Kind::Put | Kind::Delete | Kind::Cas, Status::Fail) => None,
            (Kind::Put | Kind::Delete, Status::Ok) => Some(Step::Set(before(operation), value)),
            (Kind::Put | Kind::Delete, Status::Info) => Some(Step::Set(Before::Anything, value)),
            (Kind::Cas, Status::Ok) => Some(Step::Set(self.asked(operation), value)),
            (Kind::Cas, Status::Info) => Some(Step::SetIf(self.asked(operation), value)),
        })
    }

    /// Returns the value that a conditional put requires.
    fn asked(&self, operation: &Operation) -> Before {
        match operation.condition {
            Some(If::Absent) => Before::Only(NONE),
            Some(If::Version(lsn)) => self.holder(lsn),
            None => Before::Anything,
        }
    }
}

/// Returns what an acknowledged write's reply tells about the previous value.
fn before(operation: &Operation) -> Before {
    match operation.told {
        Some(Told::Stored | Told::Missing) => Before::Only(NONE),
        Some(Told::Replaced | Told::Deleted) => Before::Something,
        _ => Before::Anything,
    }
}

/// Returns whether some order of the steps explains every reply, or `None` if the search hit its
/// limit.
fn explains(steps: &[Timed]) -> Option<bool> {
    let mut is_decided = true;
    for (state, piece) in pieces(steps) {
        STEPS.set(0);
        let is_linearizable = WGLChecker::<Register>::is_linearizable(entries(state, piece));
        if !is_linearizable && STEPS.get() <= STEP_COUNT_MAX {
            return Some(false);
        }
        is_decided &= is_linearizable;
    }
    is_decided.then_some(true)
}

/// Splits the steps after each step that overlaps no other and shows the register's value. Returns
/// each piece with its initial value.
fn pieces(steps: &[Timed]) -> Vec<(Value, &[Timed])> {
    let mut pieces = Vec::new();
    let (mut state, mut begin, mut busy_until) = (NONE, 0, 0);
    for (index, timed) in steps.iter().enumerate() {
        let next_call = steps.get(index + 1).map_or(NEVER, |next| next.call);
        let is_alone = (index == begin || busy_until < timed.call) && timed.ret < next_call;
        busy_until = timed.ret.max(busy_until);
        let (true, Some(shown)) = (is_alone, shows(timed.step)) else { continue };
        pieces.push((state, &steps[begin..=index]));
        (state, begin) = (shown, index + 1);
    }
    if begin < steps.len() {
        pieces.push((state, &steps[begin..]));
    }
    pieces
}

/// Returns the register's value after `step`, if the step determines it.
fn shows(step: Step) -> Option<Value> {
    match step {
        Step::Read(Before::Only(value)) | Step::Set(_, value) => Some(value),
        Step::Read(Before::Anything | Before::Something) | Step::SetIf(..) => None,
    }
}

/// Returns a piece's calls and returns in time order. A step that returns at the instant of
/// another's call overlaps it.
fn entries(state: Value, piece: &[Timed]) -> History<Step> {
    let first = Step::Set(Before::Anything, state);
    let mut entries = vec![(0, Action::Call(first)), (0, Action::Response(first))];
    let mut times: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * piece.len());
    for (index, timed) in piece.iter().enumerate() {
        times.push((timed.call, false, index));
        times.push((timed.ret, true, index));
    }
    times.sort_unstable();
    entries.extend(times.into_iter().map(|(_, is_end, index)| {
        let step = piece[index].step;
        (index + 1, if is_end { Action::Response(step) } else { Action::Call(step) })
    }));
    History::from_actions(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(call: u64, ret: u64, step: Step) -> Timed {
        Timed { call, ret, step }
    }

    #[test]
    fn a_history_is_split_only_after_a_step_that_runs_alone_and_shows_the_value() {
        let set = |value| Step::Set(Before::Anything, value);
        let steps = [
            at(1, 2, set(1)),
            at(3, 6, set(2)),
            at(5, 7, set(3)),
            at(8, 9, Step::Read(Before::Something)),
            at(10, 11, Step::Read(Before::Only(2))),
            at(12, 13, set(4)),
        ];
        let pieces: Vec<_> = pieces(&steps).iter().map(|(s, p)| (*s, p.len())).collect();
        assert_eq!(pieces, [(NONE, 1), (1, 4), (2, 1)]);
    }

    #[test]
    fn a_history_is_not_split_after_the_call_of_a_write_that_never_returns() {
        let set = |value| Step::Set(Before::Anything, value);
        let steps = [at(1, 2, set(1)), at(3, NEVER, set(2)), at(5, 6, set(3)), at(7, 8, set(4))];
        assert_eq!(pieces(&steps).iter().map(|(_, p)| p.len()).collect::<Vec<_>>(), [1, 3]);
    }

    #[test]
    fn a_search_that_hits_its_limit_does_not_pass() {
        // Forty concurrent writes, and reads that fit only one order of them. The last read fits no
        // order.
        let mut steps: Vec<Timed> =
            (1..=40).map(|value| at(1, 1000, Step::Set(Before::Anything, value))).collect();
        for index in 0..40_u32 {
            let call = 2 + u64::from(index) * 4;
            steps.push(at(call, call + 1, Step::Read(Before::Only(41 - index % 40 - 1))));
        }
        steps.push(at(900, 901, Step::Read(Before::Only(NONE))));
        assert_ne!(explains(&steps), Some(true));
    }
}
