//! Executes one command on a keyspace, dispatching on the kind of its handler.

use collections::collection::Database;
use collections::{Keys as _, PresentValue};
use resp::Writer;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::command::Run;
use crate::run_state::keyspace::{Keyspace, too_long};
use crate::run_state::strings::execute_on_value;

/// Executes a command whose lengths have been checked: appends the reply, and changes the keyspace.
pub(crate) fn execute(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Vec<u8>) {
    let begin = out.len();
    let done = match call.command.run {
        // Check the reply's length before each command, because a script or a transaction can ask
        // for one large value a thousand times.
        _ if begin > REPLY_LEN_MAX => Err(too_long()),
        Run::One(_) => execute_one(call, keyspace, out),
        Run::Keys(run) => run(call, keyspace, &mut Writer::new(out, call.cx.protocol)),
        Run::Collections(run) => Database::with(call.for_collections(), keyspace, |database| {
            run(call, database, &mut Writer::new(out, call.cx.protocol))
        }),
        Run::Plain(run) => run(call, &mut Writer::new(out, call.cx.protocol)),
        Run::Session(_) if call.command.query.is_some() => {
            keyspace.query(call, &mut Writer::new(out, call.cx.protocol))
        }
        Run::Session(_) => {
            Err(format!("ERR {} is not supported in scripts", call.command.name).into())
        }
    };
    if let Some(log) = keyspace.event_log() {
        log.end_command(call);
    }
    if let Err(Failure(text)) = done {
        out.truncate(begin);
        Writer::new(out, call.cx.protocol).error(text.as_bytes());
    }
}

fn execute_one(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Vec<u8>) -> Outcome<()> {
    let key = &*call.cx.name(call.key());
    if let Some((value, expires_at_ms)) = call.as_put() {
        out.extend_from_slice(b"+OK\r\n");
        return keyspace.put(key, Some((value.to_vec(), expires_at_ms)));
    }
    if call.command.is(Flag::NoValue) {
        let mut read = || keyspace.read_outline(key, &mut |current| _ = call.change(current, out));
        // An inspection such as `TTL` does not count as a use of its key, even among commands that
        // do (R94).
        let is_inspection = call.command.is(Flag::NoTouch);
        return if is_inspection { bitcask::counting_uses(false, read) } else { read() };
    }
    if !call.command.is(Flag::Blind) {
        return execute_on_value(call, key, keyspace, out);
    }
    let current = keyspace.has_value(key, call.cx.now_ms)?.then_some(PresentValue::UNSEEN);
    call.change(current, out).into_written(current).map_or(Ok(()), |it| keyspace.put(key, it))
}
