//! Runs scripts on a keyspace.

use resp::Writer;

use super::pool::{take_turn_for, with_vm};
use super::shebang::Shebang;
use super::source::Script;
use super::vm::Stop;
use crate::call::{Call, CallContext, Outcome};
use crate::execution::keyspace::Keyspace;
use crate::flag::Flag;

impl<'a> Script<'a> {
    /// Returns the script of an `EVAL`.
    pub(crate) fn new(call: &'a Call<'a>) -> Outcome<Self> {
        let count = call.integer(2)?;
        let given = call.args_from(3);
        if count < 0 {
            return Err("ERR Number of keys can't be negative".into());
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let Some((keys, args)) = given.split_at_checked(count) else {
            return Err("ERR Number of keys can't be greater than number of args".into());
        };
        let mut is_read_only = call.command.is(Flag::ReadOnly);
        if let Some(shebang) = Shebang::of(call.source(), &call.cx)? {
            if is_read_only && !shebang.is_read_only {
                return Err(
                    "ERR Can not execute a script with write flag using *_ro command.".into()
                );
            }
            is_read_only = shebang.is_read_only;
        }
        let sha = call.script.as_ref().map(|script| &*script.sha);
        let (source, database) = (call.source(), call.cx.database.into());
        Ok(Self { source, sha, keys, args, is_read_only, database, cx: call.cx })
    }

    /// Runs the script and appends its reply. What a script did before an error stays, as in Redis,
    /// but not if it broke a limit.
    pub(crate) fn run(&self, keyspace: &mut dyn Keyspace, out: &mut Writer<'_>) {
        let out = out.buffer();
        let begin = out.len();
        keyspace.set_savepoint();
        let ran = with_vm(|vm| vm.run(self, keyspace, out));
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
    let compiled = take_turn_for(None, 0, || with_vm(|vm| vm.compiled(source, None).map(drop)));
    compiled.map_err(|stop| String::from_utf8_lossy(&stop.text).into_owned().into())
}
