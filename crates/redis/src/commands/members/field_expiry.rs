//! Commands that set and read the expiry of hash fields. Each replies with one number per field.

use collections::collection::Kind::Hash;
use collections::collection::{Collection, Database};
use collections::members::ALL;
use resp::{Arg, Writer};

use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{DenyOom, Fast, ReadOnly, Write};
use crate::base::flag::{Group, Origin};
use crate::call::{Call, CallContext};
use crate::command::Run::Collections;
use crate::command::{Command, command};
use crate::commands::arguments::NOT_POSITIVE;
use crate::commands::expiry::{Conditions, ExpiryOption, Unit};
use crate::events::log::KeyEvents;
use crate::run_state::request::Request;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("hexpire", -6, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| expire(call, db, out, SECONDS)), ORIGIN, "Sets the time to live of fields in seconds").only_writes().events(|it| expire_events(it, SECONDS)),
    command("hexpireat", -6, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| expire(call, db, out, UNIX_SECONDS)), ORIGIN, "Sets the time at which fields expire, in seconds").only_writes().events(|it| expire_events(it, UNIX_SECONDS)),
    command("hpexpire", -6, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| expire(call, db, out, MILLISECONDS)), ORIGIN, "Sets the time to live of fields in milliseconds").only_writes().events(|it| expire_events(it, MILLISECONDS)),
    command("hpexpireat", -6, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| expire(call, db, out, UNIX_MILLISECONDS)), ORIGIN, "Sets the time at which fields expire, in milliseconds").only_writes().events(|it| expire_events(it, UNIX_MILLISECONDS)),
    command("hexpiretime", -5, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| show(call, db, out, UNIX_SECONDS)), ORIGIN, "Returns when fields expire, in seconds"),
    command("hpexpiretime", -5, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| show(call, db, out, UNIX_MILLISECONDS)), ORIGIN, "Returns when fields expire, in milliseconds"),
    command("hpttl", -5, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| show(call, db, out, MILLISECONDS)), ORIGIN, "Returns the time to live of fields in milliseconds"),
    command("httl", -5, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| show(call, db, out, SECONDS)), ORIGIN, "Returns the time to live of fields in seconds"),
    command("hpersist", -5, &[Write, Fast], (1, 1, 1), Collections(persist), ORIGIN, "Lets fields live for ever").only_writes(),
];

/// An internal command that clients cannot send. See [`Request::remove_expired_fields`].
#[rustfmt::skip]
pub(crate) static REMOVE_EXPIRED: Command = command("hremoveexpired", 3, &[Write], (1, 1, 1), Collections(remove_expired), Origin::INTERNAL, "").without_event();

/// An internal command that reads a hash's field deadlines. See [`Request::check_field_deadlines`].
#[rustfmt::skip]
static CHECK: Command = command("hcheckdeadlines", 2, &[ReadOnly], (1, 1, 1), Collections(check), Origin::INTERNAL, "");

const ORIGIN: Origin = Group::Hash.since("7.4.0");

const SECONDS: ExpiryOption = ExpiryOption { unit: Unit::Seconds, is_absolute: false };
const MILLISECONDS: ExpiryOption = ExpiryOption { unit: Unit::Milliseconds, is_absolute: false };
const UNIX_SECONDS: ExpiryOption = ExpiryOption { is_absolute: true, ..SECONDS };
const UNIX_MILLISECONDS: ExpiryOption = ExpiryOption { is_absolute: true, ..MILLISECONDS };

// The reply codes for a single field.
const NO_FIELD: i64 = -2;
const NO_DEADLINE: i64 = -1;
const CONDITION_NOT_MET: i64 = 0;
const CHANGED: i64 = 1;
const DELETED: i64 = 2;

const WRONG_COUNT: &str = "ERR Number of fields must be a positive integer";

impl Request<'static> {
    /// Returns the request that removes up to `count_max` expired fields, or about 256 KiB of them,
    /// from the hash `key` in the database of `cx`. The reply is the number of expired fields that
    /// remain.
    #[must_use]
    pub fn remove_expired_fields(key: &[u8], count_max: u16, cx: CallContext) -> Self {
        let count_max = count_max.to_string();
        Self::of(Call::of(&REMOVE_EXPIRED, [key, count_max.as_bytes()], cx).to_owned())
    }

    /// Returns the request that reads all pages that hold a hash's field deadlines, and replies
    /// `OK`.
    #[must_use]
    pub fn check_field_deadlines(key: &[u8], cx: CallContext) -> Self {
        Self::of(Call::of(&CHECK, [key], cx).to_owned())
    }
}

impl ExpiryOption {
    fn unit_ms(self) -> u64 {
        if self.unit == Unit::Seconds { 1000 } else { 1 }
    }

    fn since_ms(self, call: &Call<'_>) -> u64 {
        if self.is_absolute { 0 } else { call.cx.now_ms }
    }

    /// Returns the deadline in argument 2.
    fn field_deadline_ms(self, call: &Call<'_>) -> Outcome<u64> {
        let time =
            u64::try_from(call.integer(2)?).or(Err("ERR invalid expire time, must be >= 0"))?;
        self.field_deadline_after(time, call)
    }

    /// Converts `time`, in this option's unit, to an absolute deadline.
    pub(super) fn field_deadline_after(self, time: u64, call: &Call<'_>) -> Outcome<u64> {
        let at_ms = time.saturating_mul(self.unit_ms()).saturating_add(self.since_ms(call));
        if at_ms > Collection::DEADLINE_MS_MAX {
            return Err(call.invalid_expiry());
        }
        Ok(at_ms)
    }
}

/// Parses `FIELDS count field …`, starting at argument `index`.
fn fields<'c>(
    call: &'c Call<'_>,
    index: usize,
    wrong_count: &'static str,
) -> Outcome<&'c [Arg<'c>]> {
    if !call.is(index, "fields") {
        return Err("ERR Mandatory argument FIELDS is missing or not at the right position".into());
    }
    let fields = call.args_from(index + 2);
    if call.at_least(index + 1, 1, wrong_count)? != fields.len() {
        return Err("ERR The `numfields` parameter must match the number of arguments".into());
    }
    Ok(fields)
}

/// `HEXPIRE key time [NX | XX | GT | LT] FIELDS count field …` and related commands.
fn expire(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    option: ExpiryOption,
) -> Outcome<()> {
    let mut hash = db.open(call.key(), Hash)?;
    let at_ms = option.field_deadline_ms(call)?;
    let condition = Conditions::at(call, 3);
    let index = 3 + usize::from(condition.is_some());
    let fields = fields(call, index, "ERR Parameter `numFields` should be greater than 0")?;
    out.array(fields.len());
    for field in fields {
        let is_met = |condition: Conditions| {
            condition.are_met(hash.deadline_of(field).map(u64::cast_signed), at_ms.cast_signed())
        };
        if hash.value_of(field).is_none() {
            out.integer(NO_FIELD);
        } else if condition.is_none_or(is_met) {
            hash.set_deadline(field, at_ms);
            out.integer(if at_ms > call.cx.now_ms { CHANGED } else { DELETED });
        } else {
            out.integer(CONDITION_NOT_MET);
        }
    }
    db.save(hash)
}

fn expire_events(events: &mut KeyEvents<'_>, option: ExpiryOption) {
    let call = events.call;
    let has_passed = option.field_deadline_ms(call).is_ok_and(|at_ms| at_ms <= call.cx.now_ms);
    events.edited(if has_passed { "hdel" } else { "hexpire" });
}

/// `HTTL` and related commands. Unlike `TTL`, they round seconds up.
fn show(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    option: ExpiryOption,
) -> Outcome<()> {
    let hash = db.open(call.key(), Hash)?;
    let fields = fields(call, 2, WRONG_COUNT)?;
    out.array(fields.len());
    for field in fields {
        out.integer(match hash.deadline_of(field) {
            Some(at_ms) if at_ms > call.cx.now_ms => {
                (at_ms - option.since_ms(call)).div_ceil(option.unit_ms()).cast_signed()
            }
            None if hash.value_of(field).is_some() => NO_DEADLINE,
            _ => NO_FIELD,
        });
    }
    Ok(())
}

fn persist(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut hash = db.open(call.key(), Hash)?;
    let fields = fields(call, 2, WRONG_COUNT)?;
    out.array(fields.len());
    for field in fields {
        if hash.value_of(field).is_none() {
            out.integer(NO_FIELD);
        } else if hash.clear_deadline(field) {
            out.integer(CHANGED);
        } else {
            out.integer(NO_DEADLINE);
        }
    }
    db.save(hash)
}

fn remove_expired(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut hash = db.open(call.key(), Hash)?;
    hash.remove_expired(call.at_least(2, 0, NOT_POSITIVE)?);
    out.integer(count(hash.expired_count()));
    db.save(hash)
}

fn check(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    db.open(call.key(), Hash)?.second.pass(ALL, |_, _| ());
    out.simple("OK");
    Ok(())
}
