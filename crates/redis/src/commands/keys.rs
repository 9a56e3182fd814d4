//! Commands for one key of any type.

use collections::collection::Head;
use collections::{Keys as _, PresentValue};
use record_names::{PagedString, document};
use resp::{Writer, parse_integer};

use crate::base::change::Change;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Fast, ReadOnly, Write};
use crate::base::flag::{Flag, Group, Origin};
use crate::call::Call;
use crate::command::Run::{Keys, One};
use crate::command::{Command, command};
use crate::events::letters::GENERIC;
use crate::run_state::keyspace::Keyspace;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("memory|usage", -3, &[ReadOnly], (2, 2, 1), One(memory_usage), Group::Server.since("4.0.0"), "Returns how many bytes a key and its value have").with_all(&[Flag::AnyType, Flag::NoValue, Flag::NoTouch]),
    command("object|encoding", 3, &[ReadOnly], (2, 2, 1), One(encoding), Group::Generic.since("2.2.3"), "Returns how Redis would store the value").with_all(&[Flag::NoValue, Flag::NoTouch]),
    command("object|freq", 3, &[ReadOnly], (2, 2, 1), Keys(freq), Group::Generic.since("4.0.0"), "Returns how often a key is used, under an LFU policy").with_all(&[Flag::Blind, Flag::NoTouch]),
    command("object|idletime", 3, &[ReadOnly], (2, 2, 1), Keys(idletime), Group::Generic.since("2.2.3"), "Returns the seconds since a key was used").with_all(&[Flag::Blind, Flag::NoTouch]),
    command("object|refcount", 3, &[ReadOnly], (2, 2, 1), One(refcount), Group::Generic.since("2.2.3"), "Returns how often Redis would share the value").with_all(&[Flag::NoValue, Flag::NoTouch]),
    command("type", 2, &[ReadOnly, Fast], (1, 1, 1), One(kind), Group::Generic.since("1.0.0"), "Returns the type of a value").with_all(&[Flag::NoValue, Flag::NoTouch]),
];

/// `DEL` of one key.
#[rustfmt::skip]
pub(super) static DEL: Command = command("del", -2, &[Write], (1, -1, 1), One(del), Group::Generic.since("1.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).counts_its_change();

/// `deletetyped key type` deletes a key only if it has the given type. Only servers can send it.
#[rustfmt::skip]
pub(crate) static DELETE_TYPED: Command = command("deletetyped", 3, &[Write], (1, 1, 1), One(delete_typed), Origin::INTERNAL, "").with_all(&[Flag::AnyType, Flag::Deletes]).events(|events| events.add(GENERIC, "del")).counts_its_change();

/// `UNLINK` of one key.
#[rustfmt::skip]
pub(super) static UNLINK: Command = command("unlink", -2, &[Write, Fast], (1, -1, 1), One(del), Group::Generic.since("4.0.0"), "Deletes keys").only_writes().with_all(&[Flag::Blind, Flag::Deletes]).counts_its_change();

/// `EXISTS` of one key.
#[rustfmt::skip]
pub(crate) static EXISTS: Command = command("exists", -2, &[ReadOnly, Fast], (1, -1, 1), One(exists), Group::Generic.since("1.0.0"), "Counts the given keys that have a value").with_all(&[Flag::Blind, Flag::NoTouch]);

/// `TOUCH` of one key. It reads the value, or only the length and expiry of a long string, because
/// a read counts as a use of the key (R94).
#[rustfmt::skip]
pub(super) static TOUCH: Command = command("touch", -2, &[ReadOnly, Fast], (1, -1, 1), One(exists), Group::Generic.since("3.2.1"), "Counts the given keys that have a value, and uses them").with(Flag::NoValue);

/// The longest value that Redis embeds in its object. `OBJECT ENCODING` shows the difference.
const EMBEDDED_LEN_MAX: usize = 44;

/// Numbers below this are shared objects in Redis. `OBJECT REFCOUNT` shows the difference.
const SHARED_NUMBER_MAX: i64 = 10_000;

fn del(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    out.integer(i64::from(current.is_some()));
    Ok(if current.is_some() { Change::Absent } else { Change::Same })
}

fn delete_typed(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    del(call, current.filter(|current| type_of(current.value).as_bytes() == call.arg(2)), out)
}

fn exists(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    out.integer(i64::from(current.is_some()));
    Ok(Change::Same)
}

/// Returns the name that `TYPE` reports for a value.
fn type_of(value: &[u8]) -> &'static str {
    match Head::parse(value) {
        Some(head) => head.names().0,
        None if document::text_in(value).is_some() => document::TYPE_NAME,
        None => "string",
    }
}

fn kind(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    out.simple(current.map_or("none", |current| type_of(current.value)));
    Ok(Change::Same)
}

/// Replies with `write`'s description of the value, which imitates Redis's, or with null if the key
/// is missing.
fn describe(
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
    write: fn(&[u8], &mut Writer<'_>),
) -> Outcome<Change> {
    match current {
        Some(current) => write(current.value, out),
        None => out.null(),
    }
    Ok(Change::Same)
}

fn encoding(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    describe(current, out, |value, out| match Head::parse(value) {
        Some(head) => out.bulk(head.names().1),
        None if parse_integer(value).is_some() => out.bulk("int"),
        None if value.len() <= EMBEDDED_LEN_MAX && !record_names::is_head(value) => {
            out.bulk("embstr")
        }
        None => out.bulk("raw"),
    })
}

fn refcount(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    describe(current, out, |value, out| {
        let is_shared = parse_integer(value).is_some_and(|it| (0..SHARED_NUMBER_MAX).contains(&it));
        out.integer(if is_shared { i32::MAX.into() } else { 1 });
    })
}

const SWITCHING: &str = "Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.";

/// A measure of how little a key is used, across all its copies (R94).
struct Coldness {
    /// Whether the eviction policy of the key's database counts uses (LFU) instead of measuring
    /// idle time.
    is_counted: bool,
    /// The idle time in seconds or, under LFU, 255 minus the use counter. `None` for a key that the
    /// request has just created.
    stored: Option<u32>,
}

/// Returns the coldness of the call's key; `None` if the key is missing.
fn coldness(call: &Call<'_>, keyspace: &mut Keyspace<'_>) -> Outcome<Option<Coldness>> {
    let name = call.cx.name(call.key());
    if !keyspace.has_value(&name, call.cx.now_ms)? {
        return Ok(None);
    }
    let mut found = Coldness { is_counted: false, stored: None };
    keyspace.inquire(&mut |cx| {
        found.is_counted = cx.shared().cache.rule_of(call.cx.database).policy.counts_uses();
        found.stored = cx.servers.caches().coldness(&name);
        Ok(())
    })?;
    Ok(Some(found))
}

fn idletime(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match coldness(call, keyspace)? {
        None => out.null(),
        Some(Coldness { is_counted: false, stored }) => out.integer(stored.unwrap_or(0).into()),
        Some(_) => out.error(format!(
            "ERR An LFU maxmemory policy is selected, idle time not tracked. {SWITCHING}"
        )),
    }
    Ok(())
}

fn freq(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match coldness(call, keyspace)? {
        None => out.null(),
        Some(Coldness { is_counted: true, stored }) => {
            out.integer(stored.map_or(0, |it| u32::from(u8::MAX).saturating_sub(it)).into());
        }
        Some(_) => out.error(format!(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. {SWITCHING}"
        )),
    }
    Ok(())
}

/// `MEMORY USAGE`: the bytes of the key and its value, counting each page of a collection as a full
/// leaf. `SAMPLES` is accepted but not needed.
fn memory_usage(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    match call.args_from(2) {
        [] => {}
        [option, _] if option.eq_ignore_ascii_case(b"samples") => {
            if call.integer(3)? < 0 {
                return Err(Failure::SYNTAX);
            }
        }
        _ => return Err(Failure::SYNTAX),
    }
    let Some(PresentValue { value, .. }) = current else {
        out.null();
        return Ok(Change::Same);
    };
    let len = if let Some(len) = record_names::outlined_len(value) {
        len
    } else if let Some(string) = PagedString::parse(value) {
        string.layout.len
    } else {
        let page_count = Head::parse(value).map_or(0, |head| head.page_count);
        value.len() + page_count.try_into().unwrap_or(0) * call.cx.leaf_len_max
    };
    out.integer(count(call.key().len() + len));
    Ok(Change::Same)
}
