//! Lets the simulator send real commands without a connection.

use resp::Arg;

use crate::base::failure::Outcome;
use crate::call::{Call, CallContext};
use crate::run_state::request::{EXEC, Multi, MultiStep, Request};
use crate::shared::Shared;

pub use crate::script::skip_turns;

/// Seeds the random numbers of this thread's scripts, which would otherwise depend on the thread's
/// earlier runs.
pub fn seed_scripts(seed: u64) {
    crate::script::seed_random(seed);
}

/// Returns a copy of `cx` for the client with this id.
#[must_use]
pub fn with_client(cx: CallContext, client_id: i64) -> CallContext {
    CallContext { client_id, ..cx }
}

/// Returns the request for one command, or for a `MULTI` of several. Each command has its own
/// database.
///
/// # Errors
/// A command is unknown, or has the wrong number of arguments.
pub fn request_of<'a>(
    commands: impl Iterator<Item = (u8, Vec<Arg<'a>>)>,
    cx: CallContext,
    shared: &Shared,
) -> Outcome<Request<'a>> {
    let mut calls = Vec::new();
    for (database, args) in commands {
        let mut call = Call::parse(args, CallContext { database, ..cx })?;
        call.command = call.command.form(call.args.len());
        shared.scripts.attach(&mut call)?;
        calls.push(call);
    }
    Ok(match <[Call<'_>; 1]>::try_from(calls) {
        Ok([call]) => Request::new(call, None, None),
        Err(calls) => {
            let steps = calls.into_iter().map(MultiStep::Call).collect();
            let multi = Box::new(Multi { watched: Vec::new(), steps });
            Request::new(Call::of(&EXEC, [], cx), Some(multi), None)
        }
    })
}
