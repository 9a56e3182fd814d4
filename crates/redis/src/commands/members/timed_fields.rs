//! Commands that write or read hash fields and change their expiry in the same step.
//!
//! Redis 8 and Valkey 9 both have these commands. Where the two differ, the arguments and errors
//! follow Valkey, and the events and the maximum deadline follow `HEXPIRE`.

use collections::collection::Kind::Hash;
use collections::collection::{Collection, Database};
use resp::{Arg, Writer, parse_integer};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Fast, Write};
use crate::base::flag::{Group, Origin};
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, command};
use crate::commands::expiry::ExpiryOption;
use crate::events::log::KeyEvents;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("hgetdel", -5, &[Write, Fast], (1, 1, 1), Collections(hgetdel), ORIGIN, "Returns the values of fields and removes them").events(|it| it.edited("hdel")),
    command("hgetex", -5, &[Write, Fast], (1, 1, 1), Collections(hgetex), ORIGIN, "Returns the values of fields and changes their time to live").events(hgetex_events),
    command("hsetex", -6, &[Write, DenyOom, Fast], (1, 1, 1), Collections(hsetex), ORIGIN, "Sets fields and their time to live").only_writes().counts_its_change().events(hsetex_events),
];

const ORIGIN: Origin = Group::Hash.since("8.0.0");

const WRONG_COUNT: &str =
    "ERR numfields should be greater than 0 and match the provided number of fields";

/// How a command changes the fields' deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expiry<'c> {
    Keep,
    Clear,
    Set(ExpiryOption, &'c [u8]),
}

/// Which command's options are parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verb {
    Get,
    Set,
}

/// The arguments of `HSETEX` and `HGETEX`.
#[derive(Debug, Default)]
struct Arguments<'c> {
    expiry: Option<Expiry<'c>>,
    /// Whether the key must exist (`XX`), or must not (`NX`).
    must_key_exist: Option<bool>,
    /// Whether all fields must exist (`FXX`), or none (`FNX`).
    must_fields_exist: Option<bool>,
    /// The fields, or alternating fields and values.
    fields: &'c [Arg<'c>],
}

/// Sets a condition. Fails if the opposite condition was already given.
fn require(condition: &mut Option<bool>, must_exist: bool) -> Outcome<()> {
    if *condition.get_or_insert(must_exist) == must_exist { Ok(()) } else { Err(Failure::SYNTAX) }
}

/// Returns the arguments that follow the field count at `index`. Each field takes `width`
/// arguments.
fn counted<'c>(call: &'c Call<'_>, index: usize, width: usize) -> Outcome<&'c [Arg<'c>]> {
    call.integer(index)?;
    let rest = call.args_from(index + 1);
    if call.at_least(index, 1, WRONG_COUNT)?.checked_mul(width) != Some(rest.len()) {
        return Err(WRONG_COUNT.into());
    }
    Ok(rest)
}

impl<'c> Arguments<'c> {
    fn parse(call: &'c Call<'_>, verb: Verb) -> Outcome<Self> {
        let end = (2..call.args.len()).find(|index| call.is_option(*index, "fields"));
        let end = end.ok_or(WRONG_COUNT)?;
        let mut parsed = Self::default();
        let mut options = (2..end).map(|index| call.arg(index));
        while let Some(option) = options.next() {
            match (&*option.to_ascii_lowercase(), verb) {
                (b"nx", Verb::Set) => require(&mut parsed.must_key_exist, false)?,
                (b"xx", Verb::Set) => require(&mut parsed.must_key_exist, true)?,
                (b"fnx", Verb::Set) => require(&mut parsed.must_fields_exist, false)?,
                (b"fxx", Verb::Set) => require(&mut parsed.must_fields_exist, true)?,
                (b"keepttl", Verb::Set) => parsed.set_expiry(Expiry::Keep)?,
                (b"persist", Verb::Get) => parsed.set_expiry(Expiry::Clear)?,
                _ => {
                    let timed = ExpiryOption::parse(option).zip(options.next());
                    let (option, time) = timed.ok_or(Failure::SYNTAX)?;
                    parsed.set_expiry(Expiry::Set(option, time))?;
                }
            }
        }
        parsed.fields = counted(call, end + 1, if verb == Verb::Set { 2 } else { 1 })?;
        Ok(parsed)
    }

    /// Records an expiry option. A second one is an error, unless it repeats the same option.
    fn set_expiry(&mut self, new: Expiry<'c>) -> Outcome<()> {
        match (self.expiry.replace(new), new) {
            (Some(Expiry::Set(old, _)), Expiry::Set(option, _)) if old == option => Ok(()),
            (Some(old), _) if old != new => Err(Failure::SYNTAX),
            _ => Ok(()),
        }
    }

    /// Returns the deadline to set on the fields, if any.
    fn deadline_ms(&self, call: &Call<'_>) -> Outcome<Option<u64>> {
        let Some(Expiry::Set(option, time)) = self.expiry else { return Ok(None) };
        let time = parse_integer(time).ok_or(Failure::NOT_AN_INTEGER)?;
        let time = u64::try_from(time).map_err(|_negative| call.invalid_expiry())?;
        option.field_deadline_after(time, call).map(Some)
    }
}

fn write_field(hash: &Collection<'_>, field: &[u8], out: &mut Writer<'_>) -> bool {
    let Some(value) = hash.value_of(field) else {
        out.null();
        return false;
    };
    hash.collect(value.len());
    out.bulk(value);
    true
}

/// `HSETEX key [NX | XX] [FNX | FXX] [EX seconds | … | KEEPTTL] FIELDS count field value …`.
fn hsetex(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let arguments = Arguments::parse(call, Verb::Set)?;
    let mut hash = db.open(call.key(), Hash)?;
    if arguments.must_key_exist.is_some_and(|must_exist| must_exist != hash.exists()) {
        out.integer(0);
        return Ok(());
    }
    let at_ms = arguments.deadline_ms(call)?;
    let (pairs, _) = arguments.fields.as_chunks();
    let is_met = arguments.must_fields_exist.is_none_or(|must_exist| {
        pairs.iter().all(|[field, _]| hash.value_of(field).is_some() == must_exist)
    });
    out.integer(is_met.into());
    if !is_met {
        return Ok(());
    }
    for [field, value] in pairs {
        if at_ms.is_some_and(|at_ms| at_ms <= call.cx.now_ms) {
            hash.remove_member(field);
            continue;
        }
        hash.put_member(field, value);
        if let Some(at_ms) = at_ms {
            hash.set_deadline(field, at_ms);
        } else if arguments.expiry != Some(Expiry::Keep) {
            hash.clear_deadline(field);
        }
    }
    db.save(hash)
}

/// `HGETEX key [EX seconds | … | PERSIST] FIELDS count field …`.
fn hgetex(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let arguments = Arguments::parse(call, Verb::Get)?;
    let mut hash = db.open(call.key(), Hash)?;
    let at_ms = arguments.deadline_ms(call)?;
    out.array(arguments.fields.len());
    for field in arguments.fields {
        if !write_field(&hash, field, out) {
            continue;
        }
        if let Some(at_ms) = at_ms {
            hash.set_deadline(field, at_ms);
        } else if arguments.expiry == Some(Expiry::Clear) {
            hash.clear_deadline(field);
        }
    }
    db.save(hash)
}

/// `HGETDEL key FIELDS count field …`.
fn hgetdel(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let fields = counted(call, 3, 1)?;
    if !call.is(2, "fields") {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position".into());
    }
    let mut hash = db.open(call.key(), Hash)?;
    out.array(fields.len());
    for field in fields {
        if write_field(&hash, field, out) {
            hash.remove_member(field);
        }
    }
    db.save(hash)
}

/// Returns the deadline of a call that has changed its key.
fn deadline_of(call: &Call<'_>, verb: Verb) -> Option<u64> {
    Arguments::parse(call, verb).ok()?.deadline_ms(call).ok()?
}

fn hsetex_events(events: &mut KeyEvents<'_>) {
    match deadline_of(events.call, Verb::Set) {
        Some(at_ms) if at_ms <= events.call.cx.now_ms => events.edited("hdel"),
        Some(_) => {
            events.own("hset");
            events.own("hexpire");
        }
        None => events.own("hset"),
    }
}

fn hgetex_events(events: &mut KeyEvents<'_>) {
    let what = match deadline_of(events.call, Verb::Get) {
        Some(at_ms) if at_ms <= events.call.cx.now_ms => "hdel",
        Some(_) => "hexpire",
        None => "hpersist",
    };
    events.edited(what);
}
