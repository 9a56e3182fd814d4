//! Runs scripts, checks their sources, and lets libraries register their functions.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::owner::Owner;
use super::pool::{take_turn_for, with_vm};
use super::redis_library::Commands;
use super::source::{Function, Script};
use super::vm::{Origin, Stop, Vm};
use super::{deadline, heap};
use crate::base::failure::Outcome;

static START_COUNT: AtomicU64 = AtomicU64::new(0);

/// Returns how often this process has begun to run a script or a function.
#[must_use]
pub fn script_start_count() -> u64 {
    START_COUNT.load(Relaxed)
}

impl Script<'_> {
    /// Runs the script, which sends its commands to `commands`, and appends its reply.
    pub(crate) fn run(&self, commands: &mut impl Commands, out: &mut Vec<u8>) -> Result<(), Stop> {
        START_COUNT.fetch_add(1, Relaxed);
        with_vm(|vm| {
            heap::set_claim(commands.claimed_len());
            let ran = vm.run(self, commands, out);
            if let Some(len) = heap::wanted_claim_len()
                && !deadline::was_killed()
            {
                commands.exit_for_claim(len);
            }
            ran
        })
    }
}

/// Checks that a source compiles within a script's time limit.
pub(crate) fn check_syntax(source: &[u8], owner: Owner) -> Outcome<()> {
    let compiled = take_turn_for(owner, None, 0, || {
        with_vm(|vm| vm.compiled(source, None, Origin::Script).map(drop))
    });
    compiled.map_err(|stop| String::from_utf8_lossy(&stop.text).into_owned().into())
}

/// Runs the source of a library within a script's time limit, and returns the functions that it
/// registers.
pub(crate) fn register_functions(source: &[u8], owner: Owner) -> Outcome<Vec<Function>> {
    let mut functions = Vec::new();
    let register = |vm: &mut Vm| vm.registered(source).map(|found| functions = found);
    let ran = take_turn_for(owner, None, 0, || with_vm(register));
    ran.map_err(|stop| String::from_utf8_lossy(&stop.text).into_owned())?;
    Ok(functions)
}
