//! Commands for strings.

use std::ops::Range;

use collections::PresentValue;
use collections::string::{Parts, Patch};
use resp::Writer;

use super::conditions::Comparison;
use super::expiry::{ExpiryOption, Unit};
use crate::base::change::Change;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Edits, Fast, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::One;
use crate::command::{Command, KeyUse, PutArgs, command};
use crate::events::letters::GENERIC;
use crate::events::log::KeyEvents;
use crate::run_state::keyspace::Keyspace;
use crate::run_state::strings::{look_at_whole, on_record};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("append", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(on_record), Group::String.since("2.0.0"), "Adds bytes to the end of a value").on_parts(append).with(Edits),
    command("get", 2, &[ReadOnly, Fast], (1, 1, 1), One(get), Group::String.since("1.0.0"), "Returns the value of a key"),
    command("getdel", 2, &[Write, Fast], (1, 1, 1), One(getdel), Group::String.since("6.2.0"), "Returns the value of a key and deletes it"),
    command("getex", -2, &[Write, Fast], (1, 1, 1), One(getex), Group::String.since("6.2.0"), "Returns the value of a key and changes its time to live").with(Flag::Renews).events(getex_events),
    command("getrange", 4, &[ReadOnly], (1, 1, 1), One(on_record), Group::String.since("2.4.0"), "Returns a part of a value").on_parts(getrange),
    command("getset", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(getset), Group::String.since("1.0.0"), "Stores a value and returns the old one").events(|it| it.replaced("set")),
    command("psetex", 4, &[Write, DenyOom], (1, 1, 1), One(psetex), Group::String.since("2.6.0"), "Stores a value with a time to live in milliseconds").only_writes().put(|call| timed_put(call, Unit::Milliseconds)).confirms_its_change().with(Flag::AnyType).events(setex_events),
    command("set", -3, &[Write, DenyOom], (1, 1, 1), One(set), Group::String.since("1.0.0"), "Stores a value").key_use(set_key_use).put(set_as_put).repeated(|call| (!has_get(call)).then_some(b"+OK\r\n")).with(Flag::AnyType).events(set_events),
    command("setex", 4, &[Write, DenyOom], (1, 1, 1), One(setex), Group::String.since("2.0.0"), "Stores a value with a time to live in seconds").only_writes().put(|call| timed_put(call, Unit::Seconds)).confirms_its_change().with(Flag::AnyType).events(setex_events),
    command("setnx", 3, &[Write, DenyOom, Fast], (1, 1, 1), One(setnx), Group::String.since("1.0.0"), "Stores a value if the key has none").only_writes().with_all(&[Flag::Blind, Flag::AnyType]).counts_its_change().events(|it| it.replaced("set")),
    command("setrange", 4, &[Write, DenyOom], (1, 1, 1), One(on_record), Group::String.since("2.2.0"), "Overwrites a part of a value").on_parts(setrange).grows_to(|call| call.at_least(2, 0, "").unwrap_or(0)).with(Edits),
    command("strlen", 2, &[ReadOnly, Fast], (1, 1, 1), One(on_record), Group::String.since("2.2.0"), "Returns the length of a value").on_parts(strlen).with(Flag::NoValue),
    command("substr", 4, &[ReadOnly], (1, 1, 1), One(on_record), Group::String.since("1.0.0"), "Returns a part of a value").on_parts(getrange),
];

/// The `GET` that is executed for each key when `MGET` is split by key.
#[rustfmt::skip]
pub(super) static GET: Command = command("get", 2, &[ReadOnly, Fast], (1, 1, 1), One(get), Group::String.since("1.0.0"), "Returns the value of a key");

/// Maximum length of a string in Redis.
const REDIS_LEN_MAX: usize = 512 << 20;

/// Checks that a string may grow to `len` bytes.
pub(super) fn check_new_len(call: &Call<'_>, len: usize) -> Outcome<()> {
    const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    let len_max = call.cx.value_len_max;
    if len > REDIS_LEN_MAX {
        Err(TOO_LONG.into())
    } else if len > len_max {
        Err(format!("{TOO_LONG}: the servers' --max-value-bytes is {len_max}").into())
    } else {
        Ok(())
    }
}

fn get(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    match current {
        Some(current) => out.bulk(current.value),
        None => out.null(),
    }
    Ok(Change::Same)
}

fn strlen<'c>(
    _: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    out.integer(count(string.len()));
    Ok(Vec::new())
}

/// `GETRANGE` and `SUBSTR`: a part of the value. Negative positions count from its end.
fn getrange<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let (start, end) = (call.integer(2)?, call.integer(3)?);
    out.bulk(string.read(range(string.len(), start, end)));
    Ok(Vec::new())
}

fn range(len: usize, start: i64, end: i64) -> Range<usize> {
    if start < 0 && end < 0 && start > end {
        return 0..0;
    }
    let position = |at: i64| if at < 0 { at.saturating_add(count(len)).max(0) } else { at };
    let index = |at: i64| usize::try_from(at).unwrap_or(usize::MAX);
    index(position(start))..index(position(end).saturating_add(1))
}

/// Which command's options are parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Set,
    SetMany,
    Get,
}

/// The options of `SET`, `MSETEX` and `GETEX`.
#[derive(Debug, Default)]
pub(super) struct Options<'a> {
    expiry: Option<(ExpiryOption, &'a [u8])>,
    pub(super) is_nx: bool,
    pub(super) is_xx: bool,
    /// A condition on the key's value, such as `IFEQ`, with its argument.
    condition: Option<(Comparison, &'a [u8])>,
    is_get: bool,
    pub(super) is_keepttl: bool,
    is_persist: bool,
}

impl<'a> Options<'a> {
    /// Parses the options, starting at `index`.
    pub(super) fn parse(call: &'a Call<'_>, index: usize, verb: Verb) -> Outcome<Self> {
        let is_set = verb != Verb::Get;
        let mut options = Self::default();
        let mut args = call.args_from(index).iter();
        while let Some(arg) = args.next() {
            let is = |name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
            let given = options.expiry.map(|(option, _)| option);
            let is_compared = options.condition.is_some();
            if is_set && is("nx") && !options.is_xx && !is_compared {
                options.is_nx = true;
            } else if is_set && is("xx") && !options.is_nx && !is_compared {
                options.is_xx = true;
            } else if let Some(comparison) = Comparison::parse(arg).filter(|_| verb == Verb::Set) {
                if options.is_nx || options.is_xx || is_compared {
                    return Err(Failure::SYNTAX);
                }
                options.condition = Some((comparison, args.next().ok_or(Failure::SYNTAX)?));
            } else if verb == Verb::Set && is("get") {
                options.is_get = true;
            } else if is_set && is("keepttl") && given.is_none() {
                options.is_keepttl = true;
            } else if !is_set && is("persist") && given.is_none() {
                options.is_persist = true;
            } else {
                let option = ExpiryOption::parse(arg).ok_or(Failure::SYNTAX)?;
                let is_other = given.is_some_and(|given| given != option);
                if is_other || options.is_keepttl || options.is_persist {
                    return Err(Failure::SYNTAX);
                }
                options.expiry = Some((option, args.next().ok_or(Failure::SYNTAX)?));
            }
        }
        Ok(options)
    }

    fn reads_value(&self) -> bool {
        self.is_get || self.condition.is_some()
    }

    pub(super) fn expires_at_ms(&self, call: &Call<'_>) -> Outcome<Option<u64>> {
        let Some((option, time)) = self.expiry else { return Ok(None) };
        option.expires_at_ms(time, call).map(Some)
    }
}

fn set(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let options = Options::parse(call, 3, Verb::Set)?;
    let expires_at_ms = options.expires_at_ms(call)?;
    let value = current.map(|current| current.value);
    if let Some(head) = value.filter(|it| options.reads_value() && record_names::is_head(it)) {
        let is_string = record_names::is_paged_string(head);
        return if is_string { Ok(Change::NeedsPages) } else { Err(Failure::WRONG_TYPE) };
    }
    let is_refused = match options.condition {
        Some((comparison, given)) => !comparison.holds(value, given)?,
        None if current.is_some() => options.is_nx,
        None => options.is_xx,
    };
    match current {
        Some(current) if options.is_get => out.bulk(current.value),
        None if options.is_get => out.null(),
        _ if is_refused => out.null(),
        _ => out.simple("OK"),
    }
    if is_refused {
        return Ok(Change::Same);
    }
    if expires_at_ms.is_some_and(|expires_at_ms| expires_at_ms <= call.cx.now_ms) {
        return Ok(if current.is_some() { Change::Absent } else { Change::Same });
    }
    let kept = current.filter(|_| options.is_keepttl).and_then(|it| it.key_deadline_ms());
    Ok(Change::Value { value: call.arg(2).to_vec(), expires_at_ms: expires_at_ms.or(kept) })
}

fn has_get(set: &Call<'_>) -> bool {
    Options::parse(set, 3, Verb::Set).is_ok_and(|options| options.is_get)
}

fn set_key_use(set: &Call<'_>, _: usize) -> KeyUse {
    let reads = Options::parse(set, 3, Verb::Set).is_ok_and(|options| options.reads_value());
    if reads { KeyUse::Both } else { KeyUse::Write }
}

fn set_as_put(call: &Call<'_>) -> Option<PutArgs> {
    match call.args_from(3) {
        [] => Some(PutArgs { value_index: 2, expires_at_ms: None, is_relative: false }),
        [option, time] => expiring_put(call, 2, ExpiryOption::parse(option)?, time),
        _ => None,
    }
}

fn timed_put(call: &Call<'_>, unit: Unit) -> Option<PutArgs> {
    expiring_put(call, 3, ExpiryOption { unit, is_absolute: false }, call.arg(2))
}

/// Returns the arguments of a put with an expiry; `None` if the expiry is invalid or has already
/// passed.
fn expiring_put(
    call: &Call<'_>,
    value_index: usize,
    option: ExpiryOption,
    time: &[u8],
) -> Option<PutArgs> {
    let at_ms = option.expires_at_ms(time, call).ok().filter(|at_ms| *at_ms > call.cx.now_ms)?;
    Some(PutArgs { value_index, expires_at_ms: Some(at_ms), is_relative: !option.is_absolute })
}

fn setnx(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    out.integer(i64::from(current.is_none()));
    Ok(match current {
        Some(_) => Change::Same,
        None => Change::Value { value: call.arg(2).to_vec(), expires_at_ms: None },
    })
}

fn setex(call: &Call<'_>, _: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    set_with_expiry(call, Unit::Seconds, out)
}

fn psetex(call: &Call<'_>, _: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    set_with_expiry(call, Unit::Milliseconds, out)
}

fn set_with_expiry(call: &Call<'_>, unit: Unit, out: &mut Writer<'_>) -> Outcome<Change> {
    let option = ExpiryOption { unit, is_absolute: false };
    let expires_at_ms = Some(option.expires_at_ms(call.arg(2), call)?);
    out.simple("OK");
    Ok(Change::Value { value: call.arg(3).to_vec(), expires_at_ms })
}

fn getset(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    get(call, current, out)?;
    Ok(Change::Value { value: call.arg(2).to_vec(), expires_at_ms: None })
}

fn getdel(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    get(call, current, out)?;
    Ok(if current.is_some() { Change::Absent } else { Change::Same })
}

fn getex(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let options = Options::parse(call, 2, Verb::Get)?;
    let Some(current @ PresentValue { value, expires_at_ms: old }) = current else {
        out.null();
        return Ok(Change::Same);
    };
    let expires_at_ms = options.expires_at_ms(call)?;
    out.bulk(value);
    let is_over = expires_at_ms.is_some_and(|expires_at_ms| expires_at_ms <= call.cx.now_ms);
    let is_persisted = options.is_persist && old.is_some();
    Ok(match expires_at_ms {
        Some(_) if is_over => Change::Absent,
        None if !is_persisted => Change::Same,
        expires_at_ms => Change::expiry(current, expires_at_ms),
    })
}

fn append<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let len = string.len().saturating_add(call.arg(2).len());
    check_new_len(call, len)?;
    out.integer(count(len));
    Ok(vec![Patch { offset: string.len(), bytes: call.arg(2).into() }])
}

fn setrange<'c>(
    call: &'c Call<'_>,
    string: &dyn Parts,
    out: &mut Writer<'_>,
) -> Outcome<Vec<Patch<'c>>> {
    let offset = call.integer(2)?;
    let offset = usize::try_from(offset).or(Err(Failure::from("ERR offset is out of range")))?;
    let piece = call.arg(3);
    if piece.is_empty() {
        out.integer(count(string.len()));
        return Ok(Vec::new());
    }
    let end = offset.saturating_add(piece.len());
    check_new_len(call, end)?;
    out.integer(count(string.len().max(end)));
    Ok(vec![Patch { offset, bytes: piece.into() }])
}

/// Returns the value and its expiry; an empty value if there is none.
pub(super) fn parts(current: Option<PresentValue<'_>>) -> (&[u8], Option<u64>) {
    current.map_or((&[], None), |current| (current.value, current.expires_at_ms))
}

/// Calls `look` with a key's string, and returns the result. A missing key counts as an empty
/// string.
pub(super) fn look_at_string<T>(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    key: &[u8],
    mut look: impl FnMut(&[u8]) -> T,
) -> Outcome<T> {
    let mut seen = None;
    look_at_whole(&call.cx, keyspace, key, |current| {
        let (value, _) = parts(current);
        seen = (!record_names::is_head(value)).then(|| look(value));
    })?;
    seen.ok_or(Failure::WRONG_TYPE)
}

fn set_events(events: &mut KeyEvents<'_>) {
    events.replaced("set");
    let is_kept = Options::parse(events.call, 3, Verb::Set).is_ok_and(|it| it.is_keepttl);
    if events.key.has_expiry && !is_kept {
        events.add(GENERIC, "expire");
    }
}

fn setex_events(events: &mut KeyEvents<'_>) {
    events.own("set");
    events.add(GENERIC, "expire");
}

fn getex_events(events: &mut KeyEvents<'_>) {
    let what = match events.key {
        key if key.is_gone => "del",
        key if key.has_expiry => "expire",
        _ => "persist",
    };
    events.add(GENERIC, what);
}
