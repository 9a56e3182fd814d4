//! The process's pool of Lua states, each with its own stack.
//!
//! Any thread that holds the state machine's lock may run a script, and most threads have small
//! stacks. So a thread borrows a state and switches to the state's stack, which takes a few
//! nanoseconds. One script runs under the state machine's lock, and three outside it, each of which
//! needs a *turn* ([`turns`]). A script that waits for a record keeps its state, and its request
//! has claimed that memory.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use corosensei::stack::DefaultStack;

use super::kill::LongRun;
use super::owner::Owner;
use super::turns::{self, Turn, Turns};
use super::vm::{Stop, Vm};
use super::{deadline, heap, limits, random};

/// The size of a stack in bytes. Lua allows 225 nested calls through C or Rust, and the last may
/// match a pattern. That takes about 3 MiB in a build without optimization. Only pages that were
/// used take memory.
const STACK_LEN: usize = 16 << 20;

/// Maximum number of states that are kept for later scripts.
const IDLE_COUNT_MAX: usize = 16;

/// The idle stacks with their states. A stack has no state after a script that left a large heap.
static IDLE: Mutex<Vec<(DefaultStack, Option<Box<Vm>>)>> = Mutex::new(Vec::new());

thread_local! {
    static OWN_TURN: Cell<Option<Turn>> = const { Cell::new(None) };
    static SKIPS_TURNS: Cell<bool> = const { Cell::new(false) };
}

/// Lets this thread's scripts run without turns. Simulated servers share a process, and the run of
/// one seed must not depend on the others.
#[cfg(feature = "mutants")]
pub fn skip_turns() {
    SKIPS_TURNS.set(true);
}

pub(super) fn skips_turns() -> bool {
    cfg!(feature = "mutants") && SKIPS_TURNS.get()
}

fn take_turn(turns: &'static Turns, owner: Owner) {
    if skips_turns() {
        return;
    }
    OWN_TURN.set(Some(turns.take(owner)));
}

/// A guard that ends this thread's turn, even after a panic.
struct End;
impl Drop for End {
    fn drop(&mut self) {
        OWN_TURN.set(None);
    }
}

/// Takes a turn in place of this thread's current one. Returns `false` if it would have to wait.
fn try_take_turn(turns: &'static Turns, owner: Owner) -> bool {
    let Some(turn) = turns.try_take(owner) else { return false };
    OWN_TURN.set(Some(turn));
    true
}

/// Exchanges this thread's turn for a turn of long scripts. Returns `false` if none is free.
pub(super) fn try_long_turn(owner: Owner) -> bool {
    try_take_turn(&turns::LONG, owner)
}

/// Runs scripts without the state machine's lock. Returns `None` if they would have to wait for
/// their turn.
pub(crate) fn try_turn<T>(owner: Owner, work: impl FnOnce() -> T) -> Option<T> {
    if !skips_turns() && !try_take_turn(&turns::SHORT, owner) {
        return None;
    }
    let _end = End;
    Some(work())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs scripts without the state machine's lock. Threads take turns, because otherwise each could
/// use a script's full memory and a CPU. `seed` is the same for all runs of a request.
pub(crate) fn take_turn_for<T>(
    owner: Owner,
    long_limit: Option<Duration>,
    seed: u64,
    work: impl FnOnce() -> T,
) -> T {
    let _end = End;
    take_turn(if long_limit.is_some() { &turns::LONG } else { &turns::SHORT }, owner);
    let Some(limit) = long_limit else { return deadline::share_time(work) };
    let run = LongRun::begin(owner, seed);
    deadline::with_limit(limit, Some(run.0), work)
}

/// Calls `wait` in the middle of a run. Other scripts may run meanwhile, even on this thread,
/// because the run may be waiting for one of them.
pub fn suspend_scripts<T>(wait: impl FnOnce() -> T) -> T {
    let given_up = OWN_TURN.take().map(|turn| (turn.turns, turn.owner));
    let waited = deadline::suspend(|| random::suspend(|| limits::suspend(wait)));
    if let Some((turns, owner)) = given_up {
        take_turn(turns, owner);
    }
    waited
}

/// Passes a Lua state to `work`, which runs on a large stack and under a script's time limit.
pub(super) fn with_vm(work: impl FnOnce(&mut Vm) -> Result<(), Stop>) -> Result<(), Stop> {
    deadline::share_time(|| {
        // Stop early: a transaction may have 100,000 more scripts.
        if deadline::is_over() {
            return Err(Stop::time_over());
        }
        let idle = lock(&IDLE).pop();
        let (mut stack, mut place) = match idle {
            Some(idle) => idle,
            None => match DefaultStack::new(STACK_LEN) {
                Ok(stack) => (stack, None),
                Err(error) => return Err(Stop::undone(&format!("ERR no stack for Lua: {error}"))),
            },
        };
        let done = corosensei::on_stack(&mut stack, || use_vm(&mut place, work));
        heap::end();
        let mut idle = lock(&IDLE);
        if idle.len() < IDLE_COUNT_MAX {
            idle.push((stack, place));
        }
        done
    })
}

/// Passes the state in `place`, or a new state, to `work`. Puts the state back if it can be reused.
fn use_vm(
    place: &mut Option<Box<Vm>>,
    work: impl FnOnce(&mut Vm) -> Result<(), Stop>,
) -> Result<(), Stop> {
    // Catch panics, because `mlua` panics if Rust holds more Lua values than there is space for.
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut vm = match place.take() {
            Some(vm) => vm,
            // Do not count the time to create a state: on a slow machine it could use up a short
            // script's whole limit, on every try.
            None => deadline::suspend(|| Vm::new().map(Box::new))?,
        };
        let done = work(&mut vm);
        // Check the deadline again, because the script may have caught the error that was meant to
        // end it.
        let is_late = deadline::is_over();
        let done = if is_late { Err(Stop::time_over()) } else { done };
        *place = if is_late || limits::is_refused() {
            // Recover the state. A new state would have to compile its scripts again, which would
            // make them time out too.
            deadline::suspend(|| vm.recovered()?.tidied())
        } else {
            vm.tidied()
        };
        done
    }));
    let too_many = "ERR the script uses too many values at once, so nothing of it was done";
    ran.unwrap_or_else(|_| Err(Stop::undone(too_many)))
}
