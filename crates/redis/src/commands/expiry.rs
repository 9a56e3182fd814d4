//! Commands that set and read a key's expiry (time to live).

use collections::PresentValue;
use resp::{Writer, parse_integer};

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Fast, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::One;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("expire", -3, &[Write, Fast], (1, 1, 1), One(expire), Group::Generic.since("1.0.0"), "Sets a time to live in seconds").only_writes().counts_its_change(),
    command("expireat", -3, &[Write, Fast], (1, 1, 1), One(expireat), Group::Generic.since("1.2.0"), "Sets the time at which a key expires, in seconds").only_writes().counts_its_change().events(|it| it.replaced("expire")),
    command("persist", 2, &[Write, Fast], (1, 1, 1), One(persist), Group::Generic.since("2.2.0"), "Lets a key live for ever").only_writes().counts_its_change(),
    command("pexpire", -3, &[Write, Fast], (1, 1, 1), One(pexpire), Group::Generic.since("2.6.0"), "Sets a time to live in milliseconds").only_writes().counts_its_change().events(|it| it.replaced("expire")),
    command("pexpireat", -3, &[Write, Fast], (1, 1, 1), One(pexpireat), Group::Generic.since("2.6.0"), "Sets the time at which a key expires, in milliseconds").only_writes().counts_its_change().events(|it| it.replaced("expire")),
    command("expiretime", 2, &[ReadOnly, Fast], (1, 1, 1), One(expiretime), Group::Generic.since("7.0.0"), "Returns when a key expires, in seconds").with_all(&[Flag::NoValue, Flag::NoTouch]),
    command("pexpiretime", 2, &[ReadOnly, Fast], (1, 1, 1), One(pexpiretime), Group::Generic.since("7.0.0"), "Returns when a key expires, in milliseconds").with_all(&[Flag::NoValue, Flag::NoTouch]),
    command("pttl", 2, &[ReadOnly, Fast], (1, 1, 1), One(pttl), Group::Generic.since("2.6.0"), "Returns the time to live in milliseconds").with_all(&[Flag::NoValue, Flag::NoTouch]),
    command("ttl", 2, &[ReadOnly, Fast], (1, 1, 1), One(ttl), Group::Generic.since("1.0.0"), "Returns the time to live in seconds").with_all(&[Flag::NoValue, Flag::NoTouch]),
];

/// The unit of a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Milliseconds,
}

/// One of the options `EX`, `PX`, `EXAT` and `PXAT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExpiryOption {
    pub(super) unit: Unit,
    /// Whether the time counts from 1970.
    pub(super) is_absolute: bool,
}

impl ExpiryOption {
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let all = [
            ("ex", Unit::Seconds, false),
            ("px", Unit::Milliseconds, false),
            ("exat", Unit::Seconds, true),
            ("pxat", Unit::Milliseconds, true),
        ];
        let found = all.iter().find(|(name, ..)| text.eq_ignore_ascii_case(name.as_bytes()))?;
        Some(Self { unit: found.1, is_absolute: found.2 })
    }

    /// Parses the option's argument `text`, and returns the absolute expiry time.
    pub(super) fn expires_at_ms(self, text: &[u8], call: &Call<'_>) -> Outcome<u64> {
        let time = parse_integer(text).ok_or(Failure::NOT_AN_INTEGER)?;
        let millis = match self.unit {
            Unit::Seconds => time.checked_mul(1000),
            Unit::Milliseconds => Some(time),
        };
        let since = if self.is_absolute { 0 } else { now(call) };
        let expires_at_ms =
            millis.filter(|_| time > 0).and_then(|millis| millis.checked_add(since));
        let expires_at_ms = expires_at_ms.and_then(|at| u64::try_from(at).ok());
        expires_at_ms.ok_or_else(|| call.invalid_expiry())
    }
}

fn now(call: &Call<'_>) -> i64 {
    i64::try_from(call.cx.now_ms).unwrap_or(i64::MAX)
}

/// The conditions of `EXPIRE` and related commands.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Conditions {
    is_nx: bool,
    is_xx: bool,
    is_gt: bool,
    is_lt: bool,
}

impl Conditions {
    /// Returns the condition that an argument names, if it names one.
    pub(super) fn at(call: &Call<'_>, index: usize) -> Option<Self> {
        let found = ["nx", "xx", "gt", "lt"].map(|word| call.is(index, word));
        let [is_nx, is_xx, is_gt, is_lt] = found;
        found.contains(&true).then_some(Self { is_nx, is_xx, is_gt, is_lt })
    }

    fn parse(call: &Call<'_>) -> Outcome<Self> {
        let mut all = Self::default();
        for arg in call.args_from(3) {
            match arg.to_ascii_lowercase().as_slice() {
                b"nx" => all.is_nx = true,
                b"xx" => all.is_xx = true,
                b"gt" => all.is_gt = true,
                b"lt" => all.is_lt = true,
                _ => {
                    let option = String::from_utf8_lossy(arg);
                    return Err(format!("ERR Unsupported option {option}").into());
                }
            }
        }
        if all.is_nx && (all.is_xx || all.is_gt || all.is_lt) {
            return Err(
                "ERR NX and XX, GT or LT options at the same time are not compatible".into()
            );
        }
        if all.is_gt && all.is_lt {
            return Err("ERR GT and LT options at the same time are not compatible".into());
        }
        Ok(all)
    }

    /// Returns whether a key that expires at `old` may get the new time. A key that does not expire counts as one that expires
    /// later than all others.
    pub(super) fn are_met(self, old: Option<i64>, new: i64) -> bool {
        !(self.is_nx && old.is_some()
            || self.is_xx && old.is_none()
            || self.is_gt && old.is_none_or(|old| new <= old)
            || self.is_lt && old.is_some_and(|old| new >= old))
    }
}

fn expire(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    set_expiry(call, current, ExpiryOption { unit: Unit::Seconds, is_absolute: false }, out)
}

fn pexpire(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    set_expiry(call, current, ExpiryOption { unit: Unit::Milliseconds, is_absolute: false }, out)
}

fn expireat(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    set_expiry(call, current, ExpiryOption { unit: Unit::Seconds, is_absolute: true }, out)
}

fn pexpireat(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    set_expiry(call, current, ExpiryOption { unit: Unit::Milliseconds, is_absolute: true }, out)
}

/// Sets a key's expiry. A time in the past deletes the key.
fn set_expiry(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    option: ExpiryOption,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let conditions = Conditions::parse(call)?;
    let time = call.integer(2)?;
    let millis = match option.unit {
        Unit::Seconds => time.checked_mul(1000),
        Unit::Milliseconds => Some(time),
    };
    let since = if option.is_absolute { 0 } else { now(call) };
    let new = millis.and_then(|millis| millis.checked_add(since));
    let new = new.ok_or_else(|| call.invalid_expiry())?;
    let old = |current: &PresentValue<'_>| {
        current.key_deadline_ms().and_then(|at| i64::try_from(at).ok())
    };
    let Some(current) = current.filter(|current| conditions.are_met(old(current), new)) else {
        out.integer(0);
        return Ok(Change::Same);
    };
    out.integer(1);
    if new <= now(call) {
        return Ok(Change::Absent);
    }
    Ok(Change::expiry(current, u64::try_from(new).ok()))
}

fn persist(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let expiring = current.filter(|current| current.key_deadline_ms().is_some());
    out.integer(i64::from(expiring.is_some()));
    Ok(expiring.map_or(Change::Same, |current| Change::expiry(current, None)))
}

fn ttl(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    show_expiry(current, now(call), Unit::Seconds, out)
}

fn pttl(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    show_expiry(current, now(call), Unit::Milliseconds, out)
}

fn expiretime(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    show_expiry(current, 0, Unit::Seconds, out)
}

fn pexpiretime(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    show_expiry(current, 0, Unit::Milliseconds, out)
}

/// Replies with a key's expiry, counted from `since`; -1 if the key never expires, and -2 if it is
/// missing. Seconds are rounded to the nearest.
fn show_expiry(
    current: Option<PresentValue<'_>>,
    since: i64,
    unit: Unit,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let expiry =
        current.map(|current| current.key_deadline_ms().and_then(|at| i64::try_from(at).ok()));
    out.integer(match (expiry, unit) {
        (None, _) => -2,
        (Some(None), _) => -1,
        (Some(Some(at)), Unit::Milliseconds) => (at - since).max(0),
        (Some(Some(at)), Unit::Seconds) => ((at - since).max(0) + 500) / 1000,
    });
    Ok(Change::Same)
}
