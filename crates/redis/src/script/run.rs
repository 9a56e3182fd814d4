//! Runs scripts on a keyspace.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use resp::Writer;

use super::owner::Owner;
use super::pool::{take_turn_for, with_vm};
use super::shebang::Shebang;
use super::source::Script;
use super::vm::{Origin, Stop, Vm};
use super::{deadline, heap};
use crate::call::{Call, CallContext, Outcome};
use crate::execution::keyspace::Keyspace;
use crate::flag::Flag;
use crate::functions::library::Function;

static START_COUNT: AtomicU64 = AtomicU64::new(0);

/// Returns how often this process has begun to run a script or a function.
#[doc(hidden)]
#[must_use]
pub fn script_start_count() -> u64 {
    START_COUNT.load(Relaxed)
}

impl<'a> Script<'a> {
    /// Returns the script of an `EVAL`.
    pub(crate) fn new(call: &'a Call<'a>) -> Outcome<Self> {
        let function = call.command.is(Flag::Function).then(|| call.arg(1));
        let count = match call.integer(2) {
            Err(_) if function.is_some() => return Err("ERR Bad number of keys provided".into()),
            count => count?,
        };
        let given = call.args_from(3);
        if count < 0 {
            return Err("ERR Number of keys can't be negative".into());
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((keys, args)) = given.split_at_checked(count) else {
            return Err("ERR Number of keys can't be greater than number of args".into());
        };
        let mut is_read_only = call.command.is(Flag::ReadOnly);
        if function.is_none()
            && let Some(shebang) = Shebang::of(call.source(), &call.cx)?
        {
            if is_read_only && !shebang.is_read_only {
                return Err(
                    "ERR Can not execute a script with write flag using *_ro command.".into()
                );
            }
            is_read_only = shebang.is_read_only;
        }
        let sha = call.script.as_ref().map(|script| &*script.sha);
        let (source, database) = (call.source(), call.cx.database.into());
        Ok(Self { source, sha, function, keys, args, is_read_only, database, cx: call.cx })
    }

    /// Runs the script and appends its reply. What a script did before an error stays, as in Redis,
    /// but not if it broke a limit.
    pub(crate) fn run(&self, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) {
        let out = out.buffer();
        let begin = out.len();
        START_COUNT.fetch_add(1, Relaxed);
        keyspace.set_savepoint();
        let ran = with_vm(|vm| {
            heap::set_claim(keyspace.claimed_len());
            let ran = vm.run(self, keyspace, out);
            if let Some(len) = heap::wanted_claim_len()
                && !deadline::was_killed()
            {
                keyspace.exit_for_claim(len);
            }
            ran
        });
        keyspace.end_savepoint(ran.as_ref().is_err_and(|stop| stop.is_undone));
        if let Err(Stop { text, .. }) = ran {
            out.truncate(begin);
            Writer::new(out, self.cx.protocol).error(text);
        }
    }
}

/// Checks that a source can be compiled in the time of a script.
pub(crate) fn check(source: &[u8], cx: &CallContext) -> Outcome<()> {
    Shebang::of(source, cx)?;
    let compiled = take_turn_for(Owner::of(cx), None, 0, || {
        with_vm(|vm| vm.compiled(source, None, Origin::Script).map(drop))
    });
    compiled.map_err(|stop| String::from_utf8_lossy(&stop.text).into_owned().into())
}

/// Runs the source of a library in the time of a script, and returns what it registers.
pub(crate) fn register_functions(source: &[u8], owner: Owner) -> Outcome<Vec<Function>> {
    let mut functions = Vec::new();
    let register = |vm: &mut Vm| vm.registered(source).map(|found| functions = found);
    let ran = take_turn_for(owner, None, 0, || with_vm(register));
    ran.map_err(|stop| String::from_utf8_lossy(&stop.text).into_owned())?;
    Ok(functions)
}
