//! Carries out any command for keys, scripts among them.

use resp::Writer;

use super::call::{Call, Failure, Keyspace, Kind, Verb};
use super::keyspace::run_command;
use super::script::Script;

/// Carries out a command for keys: appends the reply, and changes the keyspace.
pub(crate) fn execute(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Vec<u8>) {
    let Kind::Session(verb @ (Verb::Eval | Verb::EvalRo)) = call.command.kind else {
        return run_command(call, keyspace, out);
    };
    match Script::new(verb, call) {
        Ok(script) => script.run(keyspace, out),
        Err(Failure(text)) => Writer::new(out, call.cx.protocol).error(text.as_bytes()),
    }
}
