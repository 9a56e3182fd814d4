//! `EVAL` and `FCALL`: parses their arguments, and runs the script on a keyspace.

use resp::Writer;

use super::calls::ScriptCalls;
use super::shebang::Shebang;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::run_state::keyspace::Keyspace;
use crate::script::cache::{NO_SCRIPT, ScriptCache};
use crate::script::owner::Owner;
use crate::script::{Script, Stop, check_syntax};

/// Runs a call's script and appends its reply. As in Redis, the changes that a script made before
/// an error are kept. They are undone only if the script exceeded a limit.
pub(crate) fn eval(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let script = script_of(call)?;
    let is_read_only = is_read_only(call)?;
    let out = out.buffer();
    let begin = out.len();
    keyspace.set_savepoint();
    let cx = &call.cx;
    let ran =
        script.run(&mut ScriptCalls { keyspace, cx, is_read_only, database: cx.database }, out);
    keyspace.end_savepoint(ran.as_ref().is_err_and(|stop| stop.is_undone));
    if let Err(Stop { text, .. }) = ran {
        out.truncate(begin);
        Writer::new(out, cx.protocol).error(text);
    }
    Ok(())
}

/// Returns a call's script with its keys and its other arguments.
fn script_of<'a>(call: &'a Call<'a>) -> Outcome<Script<'a>> {
    let function = call.command.is(Flag::Function).then(|| call.arg(1));
    let count = match call.integer(2) {
        Err(_) if function.is_some() => return Err("ERR Bad number of keys provided".into()),
        count => count?,
    };
    if count < 0 {
        return Err("ERR Number of keys can't be negative".into());
    }
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let Some((keys, args)) = call.args_from(3).split_at_checked(count) else {
        return Err("ERR Number of keys can't be greater than number of args".into());
    };
    Ok(Script {
        source: call.source(),
        sha: call.script.as_ref().map(|script| &*script.sha),
        function,
        keys,
        args,
        protocol: call.cx.protocol,
    })
}

/// Returns whether a call's script is read-only, according to its command or its first line.
fn is_read_only(call: &Call<'_>) -> Outcome<bool> {
    let is_read = call.command.is(Flag::ReadOnly);
    if call.command.is(Flag::Function) {
        return Ok(is_read);
    }
    let Some(shebang) = Shebang::of(call.source())? else { return Ok(is_read) };
    if is_read && !shebang.is_read_only {
        return Err("ERR Can not execute a script with write flag using *_ro command.".into());
    }
    Ok(shebang.is_read_only)
}

/// Checks a source's first line, and that the source compiles within a script's time limit.
pub(crate) fn check(source: &[u8], cx: &CallContext) -> Outcome<()> {
    Shebang::of(source)?;
    check_syntax(source, Owner::of(cx.numbering))
}

impl ScriptCache {
    /// Attaches a call's script, if it runs one.
    pub(crate) fn attach(&self, call: &mut Call<'_>) -> Outcome<()> {
        let unknown = || Failure::from(NO_SCRIPT);
        if call.command.is(Flag::Hashed) {
            call.script = Some(self.get(call.arg(1)).ok_or_else(unknown)?);
        } else if call.runs_script() {
            call.script = Some(self.add_evaluated(call.arg(1)));
        }
        Ok(())
    }
}
