//! Commands for several keys, transactions and scripts in a cluster, where all their keys are in one slot: they travel as a single command, which
//! the slot's server carries out at one moment.
//!
//! ```text
//! transaction <first key> <form> <number of keys> { <key> <watched version> } … { <number of arguments> <argument> … | 0 <reply> } …
//! ```
//!
//! The form is `*` for the replies of a transaction, and `1` for the reply of one command. The watched version is empty if the key is not watched.
//! Commands without keys are answered before; their replies travel along.

use std::borrow::Cow;

use cluster::{Compute, Current, NewState, Updated};
use resp::{Arg, Protocol, Writer, parse_integer};

use super::call::{Call, CallContext, Command, Failure, Kind, Outcome, SHORT_REPLY_LEN, command};
use super::change::Change;
use super::execute::execute;
use super::overlay::{Overlay, Source};
use super::script::share_time;

/// Most keys that a command, a transaction or a script can use in a cluster.
const KEY_COUNT_MAX: usize = 1024;

/// Most bytes of several keys that can change together in a cluster. They are sent in one message of up to 16 MiB, and may have others
/// beside them.
const CHANGES_LEN_MAX: usize = 15 << 20;

/// Several commands for keys of one slot, between servers.
pub(crate) static TRANSACTION: Command =
    command("transaction", -5, "write", (1, 1, 1), Kind::Write(run), "", "");

/// A key, and the version that it must still have.
pub(crate) type Used<'k> = (&'k [u8], Option<&'k [u8]>);

/// A command of a transaction, or the reply to one that has no keys.
pub(crate) enum Step<'a> {
    Call(&'a Call<'a>),
    Answered(&'a [u8]),
}

/// Returns the command that carries out these steps for `keys`. If it is no transaction, the reply is that of the only step.
pub(crate) fn for_keys<'a>(
    keys: &[Used<'_>],
    steps: impl Iterator<Item = Step<'a>>,
    is_transaction: bool,
    cx: CallContext,
) -> Outcome<Call<'static>> {
    if keys.len() > KEY_COUNT_MAX {
        return Err(format!("ERR in a cluster at most {KEY_COUNT_MAX} keys at once").into());
    }
    let first = keys.first().map_or(&[][..], |(key, _)| key);
    let form = if is_transaction { &b"*"[..] } else { b"1" };
    let count = keys.len().to_string();
    let mut args: Vec<Arg<'static>> = Vec::new();
    let mut push = |arg: &[u8]| args.push(Cow::Owned(arg.to_vec()));
    [TRANSACTION.name.as_bytes(), first, form, count.as_bytes()].into_iter().for_each(&mut push);
    for (key, version) in keys {
        push(key);
        push(version.unwrap_or_default());
    }
    for step in steps {
        match step {
            Step::Call(call) => {
                push(call.args.len().to_string().as_bytes());
                // The name in the table tells subcommands apart.
                push(call.command.name.as_bytes());
                call.args_from(1).iter().for_each(|arg| push(arg));
            }
            Step::Answered(reply) => {
                push(b"0");
                push(reply);
            }
        }
    }
    Ok(Call { command: &TRANSACTION, args, cx })
}

/// Returns the arguments with the keys, two for each, and those with the steps.
fn parts<'c>(call: &'c Call<'_>) -> Outcome<(&'c [Arg<'c>], &'c [Arg<'c>])> {
    let count = parse_integer(call.arg(3)).and_then(|count| usize::try_from(count).ok());
    let len = count.filter(|count| *count <= KEY_COUNT_MAX).map(|count| 2 * count);
    len.and_then(|len| call.args_from(4).split_at_checked(len)).ok_or(Failure::SYNTAX)
}

/// Returns whether the reply is `OK` whatever the values were.
pub(crate) fn is_ok_when_done(call: &Call<'_>) -> bool {
    let steps = parts(call).map(|(_, steps)| steps).unwrap_or_default();
    let name = steps.get(1).map_or(&[][..], |name| name);
    call.arg(2) == b"1" && matches!(name, b"mset" | b"rename")
}

/// Returns the keys of a command between servers, if they are several.
fn several_keys<'c>(call: &'c Call<'_>) -> Vec<&'c [u8]> {
    if call.command.name != TRANSACTION.name {
        return Vec::new();
    }
    let keys = parts(call).map(|(keys, _)| keys).unwrap_or_default();
    let keys = if keys.len() > 2 { keys } else { &[] };
    keys.iter().step_by(2).map(|key| &**key).collect()
}

/// Carries out the command of [`for_keys`] for several keys.
fn run_several(call: &Call<'_>, current: &[Option<Current<'_>>]) -> (Vec<NewState>, Vec<u8>) {
    let mut reply = Vec::new();
    let done =
        share_time(|| run_steps(call, current, &mut Writer::new(&mut reply, call.cx.protocol)));
    let states = done.unwrap_or_else(|Failure(text)| {
        reply.clear();
        Writer::new(&mut reply, Protocol::Resp2).error(text.as_bytes());
        vec![NewState::Same; current.len()]
    });
    (states, reply)
}

impl Compute for Call<'_> {
    fn byte_len(&self) -> usize {
        self.args.iter().map(|arg| arg.len()).sum()
    }

    fn compute(&self, current: Option<Current<'_>>) -> Updated {
        let mut reply = Vec::with_capacity(SHORT_REPLY_LEN);
        let state = self.run(current, &mut reply);
        Updated { state, reply }
    }

    fn keys(&self) -> Vec<&[u8]> {
        several_keys(self)
    }

    fn is_script(&self) -> bool {
        self.command.name == TRANSACTION.name
    }

    fn compute_several(&self, current: &[Option<Current<'_>>]) -> (Vec<NewState>, Vec<u8>) {
        let alive: Vec<_> = current.iter().map(|current| self.alive(*current)).collect();
        run_several(self, &alive)
    }
}

/// The keys that exist here.
struct OneSlot<'a> {
    keys: &'a [Arg<'a>],
    current: &'a [Option<Current<'a>>],
}

impl Source for OneSlot<'_> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        let mut names = self.keys.iter().step_by(2);
        let index = names.position(|own| **own == *key).ok_or(Failure::NOT_ONE_SLOT)?;
        look(self.current.get(index).copied().flatten());
        Ok(())
    }
}

/// Carries out the command of [`for_keys`] for one key.
fn run(call: &Call<'_>, current: Option<Current<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    let states = share_time(|| run_steps(call, &[current], out))?;
    Ok(match states.into_iter().next() {
        Some(NewState::Value { value, expires_at_ms }) => Change::Value { value, expires_at_ms },
        Some(NewState::Absent) => Change::Absent,
        Some(NewState::Same) | None => Change::Same,
    })
}

fn run_steps(
    call: &Call<'_>,
    current: &[Option<Current<'_>>],
    out: &mut Writer<'_>,
) -> Outcome<Vec<NewState>> {
    let (keys, mut rest) = parts(call)?;
    for (pair, current) in keys.chunks(2).zip(current) {
        let version = current.map_or(0, |current| current.version.0).to_string();
        let watched = pair.get(1).filter(|version| !version.is_empty());
        if watched.is_some_and(|watched| **watched != *version.as_bytes()) {
            out.null_array();
            return Ok(vec![NewState::Same; keys.len() / 2]);
        }
    }
    let len_max = if current.len() > 1 { CHANGES_LEN_MAX } else { usize::MAX };
    let mut overlay = Overlay::new(OneSlot { keys, current }, len_max);
    let (mut replies, mut count) = (Vec::new(), 0);
    while let Some((arg_count, tail)) = rest.split_first() {
        let arg_count = parse_integer(arg_count).and_then(|count| usize::try_from(count).ok());
        let arg_count = arg_count.ok_or(Failure::SYNTAX)?;
        let (args, tail) = tail.split_at_checked(arg_count.max(1)).ok_or(Failure::SYNTAX)?;
        let name = args.first().map_or(&[][..], |name| name);
        if arg_count == 0 {
            replies.extend_from_slice(name);
        } else {
            let command = (call.cx.find)(name).ok_or(Failure::SYNTAX)?;
            let step = Call { command, args: args.to_vec(), cx: call.cx };
            execute(&step, &mut overlay, &mut replies);
        }
        (rest, count) = (tail, count + 1);
    }
    let mut changes = overlay.into_changes();
    if call.arg(2) == b"*" {
        out.array(count);
    }
    out.raw(&replies);
    let state_of = |(pair, current): (&[Arg<'_>], &Option<Current<'_>>)| match pair
        .first()
        .and_then(|key| changes.remove(&**key))
    {
        None => NewState::Same,
        Some(None) if current.is_none() => NewState::Same,
        Some(None) => NewState::Absent,
        Some(Some((value, expires_at_ms))) => NewState::Value { value, expires_at_ms },
    };
    Ok(keys.chunks(2).zip(current).map(state_of).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_of_one_key_waits_for_its_turn_like_one_of_several_r26() {
        let (protocol, find) = (Protocol::Resp2, |_: &[u8]| None);
        let cx = CallContext { now_ms: 0, protocol, key_len_max: 1, value_len_max: 1, find };
        let call = for_keys(&[(b"k", None)], [].into_iter(), true, cx).unwrap();
        assert!(Compute::keys(&call).is_empty() && Compute::is_script(&call));
    }
}
