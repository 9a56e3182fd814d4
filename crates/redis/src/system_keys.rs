//! The system keys, in which servers store cluster-wide state.
//!
//! They are strings in [`SYSTEM_DATABASE`], which no client can select. So they are replicated,
//! moved, repaired and backed up like any other record, but no flush or listing touches them.
//!
//! | key | value |
//! |---|---|
//! | `e` | the settings of eviction, with the applications |
//! | `f` | the function libraries of clients without an application |
//! | `v` | a random text that changes with `f` |
//! | `f:NAME`, `v:NAME` | the same for an application. Its entry has another name after a swap (R158) |
//! | `i`, `{i}N` | the [definitions of indexes](crate::indexes), and their version |

use collections::PresentValue;
use record_names::{Numbering, SYSTEM_DATABASE};
use resp::{Protocol, Reply, Writer, read_reply};

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{ReadOnly, Write};
use crate::base::flag::{Flag, Origin};
use crate::call::{Call, CallContext};
use crate::command::Run::{Keys, One};
use crate::command::{Command, command};
use crate::host::{Connection, Retries};
use crate::run_state::keyspace::Keyspace;
use crate::run_state::request::Request;

/// The key of the eviction settings.
pub const EVICTION_KEY: &[u8] = record_names::SETTINGS_KEY;
pub(crate) const LIBRARIES_KEY: &[u8] = b"f";
const LIBRARIES_VERSION_KEY: &[u8] = b"v";

/// The two keys of one catalog of functions.
#[derive(Clone, Debug)]
pub struct LibraryKeys {
    /// The key of the libraries.
    pub libraries: Vec<u8>,
    /// The key of the version, a text that changes with the libraries.
    pub version: Vec<u8>,
}

impl LibraryKeys {
    /// Returns the keys for an application, given the name under which its entry stores the
    /// libraries. `None` returns the keys for the clients without an application.
    #[must_use]
    pub fn of(application: Option<&str>) -> Self {
        let suffix = application.map_or(String::new(), |name| format!(":{name}"));
        Self {
            libraries: [LIBRARIES_KEY, suffix.as_bytes()].concat(),
            version: [LIBRARIES_VERSION_KEY, suffix.as_bytes()].concat(),
        }
    }
}

/// A change gives up after this many conflicts with other changes.
const TRY_COUNT_MAX: usize = 100;

/// `peek key` is a `GET` that counts neither as a hit nor as a use. Only servers can send it.
pub(crate) static PEEK: Command =
    command("peek", 2, &[ReadOnly], (1, 1, 1), One(peek), Origin::INTERNAL, "")
        .with_all(&[Flag::AnyType, Flag::NoTouch]);

/// `exchange <old value> key value …` is a compare-and-set: it sets the keys if the first key still
/// has the old value. An empty old value means that the key is missing, and an empty new value
/// deletes its key.
///
/// The command works on a full disk, because the change may be the one that frees the disk. The
/// only exception is a change that makes function libraries larger.
pub(crate) static EXCHANGE: Command =
    command("exchange", -4, &[Write], (2, -1, 2), Keys(exchange), Origin::INTERNAL, "");

fn peek(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    match current {
        Some(current) => out.bulk(current.value),
        None => out.null(),
    }
    Ok(Change::Same)
}

fn exchange(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut is_unchanged = false;
    keyspace.look_at(&call.cx.name(call.arg(2)), &mut |current| {
        is_unchanged = current.map_or(&[][..], |current| current.value) == call.arg(1);
        Change::Same
    })?;
    if is_unchanged {
        for [key, value] in call.args_from(2).as_chunks().0 {
            let name = call.cx.name(key);
            let mut old_len = 0;
            keyspace.look_at(&name, &mut |current| {
                old_len = current.map_or(0, |current| current.value.len());
                if value.is_empty() {
                    return current.map_or(Change::Same, |_| Change::Absent);
                }
                Change::Value { value: value.to_vec(), expires_at_ms: None }
            })?;
            if key.starts_with(LIBRARIES_KEY) && value.len() > old_len {
                keyspace.guard.drains.note_addition();
            }
        }
    }
    out.integer(is_unchanged.into());
    Ok(())
}

/// Returns the context of a server's own request.
fn own_context(database: u8, cx: CallContext) -> CallContext {
    CallContext {
        database,
        numbering: Numbering::PLAIN,
        protocol: Protocol::Resp2,
        key_len_max: usize::MAX,
        is_noloop: false,
        ..cx
    }
}

impl<'a> Request<'a> {
    /// Returns a request with which a server reads a key for itself. [`peeked_value`] parses the
    /// reply.
    #[must_use]
    pub fn peek(database: u8, key: &'a [u8], cx: CallContext) -> Self {
        Self::of(Call::of(&PEEK, [key], own_context(database, cx)))
    }

    /// Returns a request with which a server replaces the settings, provided that they still equal
    /// `old`.
    #[must_use]
    pub fn exchange_settings(old: &'a [u8], new: &'a [u8], cx: CallContext) -> Self {
        Self::of(Call::of(&EXCHANGE, [old, EVICTION_KEY, new], own_context(SYSTEM_DATABASE, cx)))
    }
}

fn parse(reply: &[u8]) -> Outcome<Reply<'_>> {
    match read_reply(reply) {
        Ok(Some((Reply::Error(text), _))) => Err(String::from_utf8_lossy(text).into_owned().into()),
        Ok(Some((reply, _))) => Ok(reply),
        Ok(None) | Err(_) => Err("ERR another server's answer cannot be read".into()),
    }
}

/// Returns the value in the reply to a [`Request::peek`].
///
/// # Errors
/// The reply is an error.
pub fn peeked_value(reply: &[u8]) -> Outcome<Option<Vec<u8>>> {
    Ok(if let Reply::Bulk(value) = parse(reply)? { Some(value.to_vec()) } else { None })
}

/// Returns the current value of a system key, without waiting for the connection's other requests.
pub(crate) fn read(
    connection: &mut dyn Connection,
    cx: CallContext,
    key: &[u8],
) -> Outcome<Option<Vec<u8>>> {
    let peek = Request::peek(SYSTEM_DATABASE, key, cx);
    peeked_value(&connection.servers().read(vec![peek]).concat())
}

/// Sets system keys if the first key still has the `old` value. Returns whether they were set.
pub(crate) fn write_if(
    connection: &mut dyn Connection,
    cx: CallContext,
    old: Option<&[u8]>,
    pairs: &[[&[u8]; 2]],
) -> Outcome<bool> {
    let args = [old.unwrap_or_default()].into_iter().chain(pairs.iter().flatten().copied());
    let request = Request::of(Call::of(&EXCHANGE, args, own_context(SYSTEM_DATABASE, cx)));
    let reply = connection.execute(vec![request], Retries::Usual).pop().unwrap_or_default();
    Ok(parse(&reply)? == Reply::Integer(1))
}

/// Repeats a read and a [conditional write](write_if) until `attempt` returns a result.
pub(crate) fn until_written<T>(mut attempt: impl FnMut() -> Outcome<Option<T>>) -> Outcome<T> {
    let done = (0..TRY_COUNT_MAX).find_map(|_| attempt().transpose());
    done.unwrap_or(Err(Failure::from("ERR too many clients change this at once; try again")))
}
