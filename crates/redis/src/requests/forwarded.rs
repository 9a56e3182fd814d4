//! Encodes and decodes a request as the arguments that one server forwards to another.
//!
//! A single-key command is sent as it is. Every other request, including a read that must keep its
//! order among writes, is wrapped in one command:
//!
//! ```text
//! transaction <first key> <form> <number of keys> { <key> <watched version> } … { <number of arguments> <argument> … | 0 <reply> } …
//! ```
//!
//! The form is `*` for the replies of a transaction, and `1` for the reply of one command. The
//! watched version is empty if the key is not watched. A script is sent with its source. The keys
//! before the commands are [names](record_names). If a command's database is not 0, the command's
//! name is followed by `@` and the database's number.
//!
//! That number may be followed by *marks*, which carry the client's context:
//!
//! | mark | what follows it |
//! |---|---|
//! | `,l` | the number of a client that tracks keys with `NOLOOP` |
//! | `,t` | nothing. It stands for `CLIENT NO-TOUCH` |
//! | `,p` | the bits of the pinned databases by which the sender has named and routed the request (R106) |
//! | `,n` | the stored databases of an application's connection, with dots between them. The connection's scripts and commands use this list to translate database numbers (R121) |
//! | `,r` | the revision of the settings that assigned those databases, so that a request which arrives late is refused (R126) |
//! | `,h` | nothing. A script or a library is sent as its SHA-1 instead of its source |
//!
//! `FCALL` carries the source of its library as an extra, last argument. If a script may use
//! undeclared keys (R107), the form ends in `+`, or in `=` and the permissions of the script's
//! user.
//!
//! Once a server has forwarded a source of 512 bytes or more, it sends only the SHA-1 from then on.
//! A primary that lacks the source refuses the request and the later requests of the same round, so
//! that no later write overtakes the script (R30). A write that names no key goes to the slot of
//! its database, if that database is pinned.

use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;

use access::Login;
use eviction::Databases;
use record_names::{Numbering, Pinned};
use resp::{Arg, parse_integer};
use smallvec::SmallVec;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::commands::keys::DELETE_TYPED;
use crate::commands::members::field_expiry::REMOVE_EXPIRED;
use crate::requests::run::CLEAR;
use crate::requests::watch::{DELETE_EXPIRED, VERSION};
use crate::run_state::request::{EXEC, KEY_COUNT_MAX, Multi, MultiStep, Request};
use crate::script::owner::Owner;
use crate::shared::Shared;
use crate::system_keys::{EXCHANGE, PEEK};

const TRANSACTION: &[u8] = b"transaction";

const UNKNOWN: &str = "ERR the key's server has another version and does not know the command";

/// The error that asks the sender to retry a request with the full source. It never reaches a
/// client.
pub const UNKNOWN_SOURCE: &str = "ERR the key's server does not know the script's hash";

/// The error for a request whose application was closed or removed, or lost a database, while the
/// request was in flight.
pub const OUTDATED: &str = "ERR the application has been closed or removed, or has lost a database";

/// The last mark of a call whose source is replaced by its hash.
const HASH_MARK: &[u8] = b",h";

/// A source shorter than this is always sent whole, which costs less than a retry after an unknown
/// hash.
const HASHED_SOURCE_LEN_MIN: usize = 512;

/// How the sources of scripts and libraries are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sources {
    Whole,
    /// As hashes, where the other server may already know the source.
    Hashed,
}

fn number(count: usize) -> Arg<'static> {
    Cow::Owned(count.to_string().into_bytes())
}

/// Returns the pinned databases among those that a command can use. This way a pinned application
/// adds no mark to the requests of other clients.
fn pinned_in_reach(cx: &CallContext) -> Pinned {
    if cx.pinned == Pinned::NONE {
        return Pinned::NONE;
    }
    let named =
        if cx.numbering.home().is_none() { Databases::PLAIN.0 } else { cx.numbering.mask() };
    // Include the selected database too, because the server's own commands may use any stored
    // database.
    let own = 1_u64.checked_shl(cx.database.into()).unwrap_or(0);
    Pinned(cx.pinned.0 & (named | own))
}

/// Returns the command's name, followed by marks for the context that the other server needs.
fn marked_name(name: &'static str, cx: &CallContext) -> Arg<'static> {
    let is_plain = cx.numbering.home().is_none();
    let pinned = pinned_in_reach(cx);
    if cx.database == 0 && pinned == Pinned::NONE && !cx.is_noloop && !cx.is_no_touch && is_plain {
        return name.as_bytes().into();
    }
    let mut marked = format!("{name}@{}", cx.database);
    if cx.is_noloop {
        marked += &format!(",l{}", cx.client_id);
    }
    if cx.is_no_touch {
        marked += ",t";
    }
    if pinned != Pinned::NONE {
        marked += &format!(",p{}", pinned.0.cast_signed());
    }
    let mut marked = marked.into_bytes();
    if !is_plain && !mutant!("a forwarded script without its numbering") {
        for (index, database) in cx.numbering.iter().enumerate() {
            marked.extend_from_slice(if index == 0 { b",n" } else { b"." });
            resp::push_decimal(&mut marked, database.into());
        }
        marked.extend_from_slice(b",r");
        resp::push_decimal(&mut marked, cx.settings_revision);
    }
    marked.into()
}

/// Parses the databases in the mark `,n`.
fn parse_numbering(list: &[u8]) -> Option<Numbering> {
    let numbers = list.split(|byte| *byte == b'.').map(|it| parse_integer(it)?.try_into().ok());
    Numbering::of_application(&numbers.collect::<Option<SmallVec<u8, 16>>>()?)
}

/// Returns the context that the marks after a command's name describe.
fn marked_context(marks: &[u8], mut cx: CallContext) -> Option<CallContext> {
    let mut marks = marks.split(|byte| *byte == b',');
    cx.database = parse_integer(marks.next()?)?.try_into().ok()?;
    for mark in marks {
        match mark {
            [b'l', id @ ..] => {
                cx.client_id = parse_integer(id)?;
                cx.is_noloop = true;
            }
            [b'n', list @ ..] => cx.numbering = parse_numbering(list)?,
            [b'r', digits @ ..] => cx.settings_revision = parse_integer(digits)?.try_into().ok()?,
            b"t" => cx.is_no_touch = true,
            [b'p', bits @ ..] => cx.pinned = Pinned(parse_integer(bits)?.cast_unsigned()),
            _ => return None,
        }
    }
    let is_known = cx.database < record_names::STORED_DATABASE_COUNT
        || cx.database == record_names::SYSTEM_DATABASE;
    is_known.then_some(cx)
}

/// Returns how many arguments [`push_call`] appends.
fn arg_count(call: &Call<'_>) -> usize {
    call.args.len() + usize::from(call.command.is(Flag::Function))
}

/// Returns the hash that may replace a call's source. A new source is sent whole the first time.
fn hash_for_source<'r>(call: &'r Call<'_>) -> Option<&'r str> {
    let script = call.script.as_deref()?;
    if script.source.len() < HASHED_SOURCE_LEN_MIN {
        return None;
    }
    if script.was_forwarded.swap(true, Relaxed) { Some(&script.sha) } else { None }
}

/// Appends a command's arguments. The command's name in the table distinguishes subcommands.
fn push_call<'r>(call: &'r Call<'_>, sources: Sources, args: &mut Vec<Arg<'r>>) {
    let is_function = call.command.is(Flag::Function);
    let name = match (&call.script, is_function, call.command.is(Flag::ReadOnly)) {
        (None, ..) => call.command.name,
        (Some(_), false, true) => "eval_ro",
        (Some(_), false, false) => "eval",
        (Some(_), true, true) => "fcall_ro",
        (Some(_), true, false) => "fcall",
    };
    let mut name = marked_name(name, &call.cx);
    let mut source = call.source();
    if let Some(hash) = hash_for_source(call).filter(|_| sources == Sources::Hashed) {
        name.to_mut().extend_from_slice(HASH_MARK);
        source = hash.as_bytes();
    }
    args.push(name);
    let arg = |at| if at == 1 && !is_function { source } else { call.arg(at) };
    args.extend((1..call.args.len()).map(|at| arg(at).into()));
    if is_function {
        args.push(source.into());
    }
}

/// Parses forwarded arguments into a call.
fn read_call<'a>(mut args: Vec<Arg<'a>>, cx: CallContext, shared: &Shared) -> Outcome<Call<'a>> {
    // Take the marks off the name.
    let name = args.first().map_or(&[][..], |name| name);
    let is_hashed = name.ends_with(HASH_MARK);
    let name = name.strip_suffix(HASH_MARK).unwrap_or(name);
    let (name, marks) = name.split_at(memchr::memchr(b'@', name).unwrap_or(name.len()));
    let cx = marks.get(1..).map_or(Some(cx), |it| marked_context(it, cx)).ok_or(Failure::SYNTAX)?;

    // Find the command.
    if name == CLEAR.name.as_bytes() && CLEAR.has_right_arity(args.len()) {
        // Skip the check of lengths, which would refuse this command's reserved key.
        return Ok(Call { command: &CLEAR, args, cx, script: None });
    }
    let internal = [&VERSION, &DELETE_EXPIRED, &DELETE_TYPED, &REMOVE_EXPIRED, &PEEK, &EXCHANGE]
        .into_iter()
        .find(|it| it.name.as_bytes() == name);
    let command = internal.or_else(|| cx.table.find(name));
    let command = command.filter(|command| {
        let is_whole = command.has_right_arity(args.len() + usize::from(command.is(Flag::Sub)));
        is_whole && command.needs_keys() && !command.is(Flag::Hashed)
    });
    let command = command.ok_or(Failure::from(UNKNOWN))?.form(args.len());

    // Find its script or library, if it has one.
    let library = if command.is(Flag::Function) { args.pop() } else { None };
    let mut call = Call { command, args, cx, script: None };
    call.check_lengths()?;
    if call.runs_script() {
        let source = library.as_deref().unwrap_or(call.arg(1));
        let known = shared.forwarded_sources.of(Owner::of(call.cx.numbering));
        let script = if is_hashed { known.get(source) } else { Some(known.add_evaluated(source)) };
        call.script = Some(script.ok_or(UNKNOWN_SOURCE)?);
    }
    Ok(call)
}

/// Parses the end of a forwarded request's form into the login whose permissions limit the
/// request's scripts.
fn read_login(text: &[u8]) -> Outcome<Option<Box<Login>>> {
    match text {
        [] | [b'+'] => Ok(None),
        [b'=', permissions @ ..] => {
            let permissions = str::from_utf8(permissions).or(Err(Failure::SYNTAX))?;
            let login = Login::with_forwarded_permissions(permissions).or(Err(UNKNOWN))?;
            Ok(Some(Box::new(login)))
        }
        _ => Err(Failure::SYNTAX),
    }
}

impl<'a> Request<'a> {
    /// Returns the request's `<form>`: the shape of its reply, followed by the key permissions of
    /// its scripts.
    fn forwarded_form(&self) -> Arg<'static> {
        let form: &[u8] = if self.transaction.is_some() { b"*" } else { b"1" };
        if !self.calls().any(|call| call.command.is(Flag::AnyKeys)) {
            return form.into();
        }
        match self.login.as_deref().and_then(Login::permissions_to_forward) {
            Some(permissions) => [form, b"=", permissions.as_bytes()].concat().into(),
            None => [form, b"+"].concat().into(),
        }
    }

    /// Appends the arguments that forward the request to another server. `is_update` means that the
    /// request must keep its order among writes.
    pub fn to_forwarded<'r>(&'r self, is_update: bool, args: &mut Vec<Arg<'r>>) {
        self.push_forwarded(is_update, Sources::Whole, args);
    }

    /// Appends the arguments for the request's first try, in which hashes replace long sources
    /// (R107). After [`UNKNOWN_SOURCE`], the next round must send the source with
    /// [`to_forwarded`](Self::to_forwarded).
    pub fn to_first_forwarded<'r>(&'r self, is_update: bool, args: &mut Vec<Arg<'r>>) {
        self.push_forwarded(is_update, Sources::Hashed, args);
    }

    fn push_forwarded<'r>(&'r self, is_update: bool, sources: Sources, args: &mut Vec<Arg<'r>>) {
        let is_ordered_read = is_update && self.is_read();
        if self.is_simple() && !is_ordered_read || self.call.command.is(Flag::AtPrimary) {
            return push_call(&self.call, sources, args);
        }
        let keys = self.distinct_keys();
        let first = keys.first().copied().unwrap_or_default();
        args.extend([TRANSACTION.into(), first.into(), self.forwarded_form(), number(keys.len())]);
        let mut watched: Vec<_> = self.transaction.iter().flat_map(|it| &it.watched).collect();
        watched.sort();
        for key in keys {
            let found = watched.binary_search_by_key(&key, |(key, _)| key).ok();
            let version =
                found.and_then(|at| watched.get(at)).map_or(&[][..], |(_, version)| version);
            args.extend([key.into(), version.into()]);
        }
        let push = |call: &'r Call<'_>, args: &mut Vec<Arg<'r>>| {
            args.push(number(arg_count(call)));
            push_call(call, sources, args);
        };
        let Some(transaction) = &self.transaction else { return push(&self.call, args) };
        transaction.steps.iter().for_each(|step| match step {
            MultiStep::Call(call) => push(call, args),
            MultiStep::Time | MultiStep::AbortOnError => {
                unreachable!("such a transaction is not forwarded")
            }
            MultiStep::Answered(reply) => args.extend([number(0), reply[..].into()]),
        });
    }

    /// Returns whether the application of a forwarded request has lost one of its databases (R126).
    #[must_use]
    pub fn is_outdated(&self, shared: &Shared) -> bool {
        self.calls().any(|call| shared.applications.is_outdated(&call.cx))
    }

    /// Parses a request that another server has forwarded. Also returns whether the request must
    /// keep its order among writes.
    ///
    /// # Errors
    /// This version does not know the request, the request exceeds this server's limits, or its
    /// source is unknown ([`UNKNOWN_SOURCE`]).
    pub fn read_forwarded(
        args: Vec<Arg<'a>>,
        cx: CallContext,
        shared: &Shared,
    ) -> Outcome<(Self, bool)> {
        // Keys must get the same stored names as at the sender, even if this server has another
        // map.
        let cx = CallContext { pinned: Pinned::NONE, ..cx };
        if args.first().is_none_or(|name| **name != *TRANSACTION) {
            let request = Self::of(read_call(args, cx, shared)?);
            let is_update = !request.is_read();
            return Ok((request, is_update));
        }

        // A transaction begins with its watched keys and their versions.
        let mut args = args.into_iter().skip(2);
        let mut next = || args.next().ok_or(Failure::SYNTAX);
        let count = |arg: Arg<'_>| {
            parse_integer(&arg).and_then(|it| usize::try_from(it).ok()).ok_or(Failure::SYNTAX)
        };
        let form = next()?;
        let is_array = form.starts_with(b"*");
        let permissions = form.get(1..).unwrap_or_default();
        let login = read_login(permissions)?;
        let mut transaction = Multi::default();
        for _ in 0..count(next()?)?.min(KEY_COUNT_MAX) {
            let (key, version) = (next()?, next()?);
            transaction
                .watched
                .extend((!version.is_empty()).then(|| (key.into_owned(), version.into_owned())));
        }

        // Each step starts with its number of arguments. A count of 0 is followed by a finished
        // reply.
        while let Ok(word) = next() {
            transaction.steps.push(match count(word)? {
                0 => MultiStep::Answered(next()?.into_owned()),
                arg_count => MultiStep::Call(read_call(
                    (0..arg_count).map(|_| next()).collect::<Outcome<_>>()?,
                    cx,
                    shared,
                )?),
            });
        }

        // A server whose own map is outdated sends no permissions with its scripts. That must not
        // become a way to bypass them.
        let may_use_any = |step: &MultiStep<'_>| matches!(step, MultiStep::Call(call) if call.command.is(Flag::AnyKeys));
        if permissions.is_empty() && transaction.steps.iter().any(may_use_any) {
            return Err(UNKNOWN.into());
        }

        // If the reply is not an array, the request is a single command that runs as a transaction.
        if is_array {
            let numbering = transaction.steps.iter().find_map(|step| match step {
                MultiStep::Call(call) => Some(call.cx.numbering),
                _ => None,
            });
            let cx = CallContext { numbering: numbering.unwrap_or_default(), ..cx };
            let (call, transaction) = (Call::of(&EXEC, [], cx), Some(Box::new(transaction)));
            return Ok((Self::new(call, transaction, login), true));
        }
        match transaction.steps.pop() {
            Some(MultiStep::Call(call)) => Ok((Self::new(call, None, login), true)),
            _ => Err(Failure::SYNTAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::cache::ScriptCache;

    #[test]
    fn a_forwarded_name_lists_only_the_databases_that_its_command_can_use_r120() {
        let plain = CallContext::new(protocol::Limits::default());
        let numbering = Numbering::of_application(&[63, 16]).unwrap();
        let own = CallContext { numbering, settings_revision: 7, ..plain };
        for (cx, database, pinned, expected) in [
            (plain, 0, &[63][..], "get"),
            (plain, 1, &[0, 15, 63], "get@1,p32769"),
            (plain, 20, &[20, 63], "get@20,p1048576"),
            (own, 16, &[0, 20], "get@16,n63.16,r7"),
            (own, 16, &[0, 63], "get@16,p-9223372036854775808,n63.16,r7"),
        ] {
            let cx = CallContext { database, pinned: pinned.iter().copied().collect(), ..cx };
            assert_eq!(str::from_utf8(&marked_name("get", &cx)), Ok(expected));
            if let Some((_, marks)) = expected.split_once('@') {
                let read = marked_context(marks.as_bytes(), plain).unwrap();
                assert_eq!(str::from_utf8(&marked_name("get", &read)), Ok(expected));
            }
        }
    }

    #[test]
    fn a_long_source_is_sent_as_its_hash_after_it_was_forwarded_once_r107() {
        let cx = CallContext::new(protocol::Limits::default());
        for (len, is_hashed) in [(HASHED_SOURCE_LEN_MIN - 1, false), (HASHED_SOURCE_LEN_MIN, true)]
        {
            let source = vec![b' '; len];
            let words: [&[u8]; 4] = [b"EVAL", &source, b"1", b"k"];
            let mut request = Request::parse(words.map(Into::into).into(), cx).unwrap();
            ScriptCache::default().attach(&mut request.call).unwrap();
            let [mut first, mut second, mut retry] = [Vec::new(), Vec::new(), Vec::new()];
            request.to_first_forwarded(true, &mut first);
            request.to_first_forwarded(true, &mut second);
            request.to_forwarded(true, &mut retry);
            assert_eq!(first, retry);
            assert_eq!(second.iter().any(|arg| **arg == *source), !is_hashed);

            let primary = Shared::default();
            let source_in = |args: &[Arg<'_>]| {
                let read = Request::read_forwarded(args.to_vec(), cx, &primary);
                read.map(|(request, _)| request.call.source().to_vec()).map_err(|it| it.0)
            };
            let expected = if is_hashed { Err(UNKNOWN_SOURCE.into()) } else { Ok(source.clone()) };
            assert_eq!(source_in(&second), expected);
            assert_eq!(source_in(&retry), Ok(source.clone()));
            assert_eq!(source_in(&second), Ok(source.clone()));
        }
    }
}
