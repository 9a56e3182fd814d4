//! Conditions on the value of a string, and the commands that delete a key conditionally.

use collections::PresentValue;
use resp::Writer;
use twox_hash::XxHash3_64;

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{AnyType, Fast, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::One;
use crate::command::{Command, KeyUse, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("delex", -2, &[Write, Fast], (1, 1, 1), One(delex), Group::String.since("8.4.0"), "Deletes a key if its value meets a condition").key_use(delex_key_use).counts_its_change().with(AnyType),
    command("delifeq", 3, &[Write, Fast], (1, 1, 1), One(delifeq), Group::String.since("9.0.0"), "Deletes a key if it has a value").counts_its_change(),
    command("digest", 2, &[ReadOnly, Fast], (1, 1, 1), One(digest), Group::String.since("8.4.0"), "Returns the XXH3 hash of a value"),
];

/// The number of hexadecimal digits in a digest.
const DIGEST_LEN: usize = 16;

/// How a value is compared with an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Unequal,
    EqualDigest,
    UnequalDigest,
}

impl Comparison {
    pub(super) fn parse(option: &[u8]) -> Option<Self> {
        let all = [
            ("ifeq", Self::Equal),
            ("ifne", Self::Unequal),
            ("ifdeq", Self::EqualDigest),
            ("ifdne", Self::UnequalDigest),
        ];
        let found = all.into_iter().find(|(name, _)| option.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|(_, comparison)| comparison)
    }

    /// Returns whether the comparison holds between a key's value and an argument. A missing value
    /// is unequal to every argument.
    pub(super) fn holds(self, value: Option<&[u8]>, given: &[u8]) -> Outcome<bool> {
        let is_equal = match (value, self) {
            (None, _) => false,
            (Some(value), Self::Equal | Self::Unequal) => value == given,
            (Some(_), _) if given.len() != DIGEST_LEN => {
                return Err("ERR must be exactly 16 hexadecimal characters".into());
            }
            (Some(value), _) => given.eq_ignore_ascii_case(digest_of(value).as_bytes()),
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::EqualDigest))
    }
}

fn digest_of(value: &[u8]) -> String {
    format!("{:0DIGEST_LEN$x}", XxHash3_64::oneshot(value))
}

fn digest(
    _: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    match current {
        Some(current) => out.bulk(digest_of(current.value)),
        None => out.null(),
    }
    Ok(Change::Same)
}

fn delete_if(is_met: bool, out: &mut Writer<'_>) -> Change {
    out.integer(is_met.into());
    if is_met { Change::Absent } else { Change::Same }
}

fn delifeq(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    Ok(delete_if(current.is_some_and(|current| current.value == call.arg(2)), out))
}

fn delex(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let (value, option, given) = match (current, call.args_from(2)) {
        (_, []) | (None, [_, _]) => return Ok(delete_if(current.is_some(), out)),
        (Some(current), [option, given]) => (current.value, option, given),
        _ => return Err(call.wrong_arity()),
    };
    if record_names::is_paged_string(value) {
        return Ok(Change::NeedsPages);
    }
    if record_names::is_head(value) {
        return Err("ERR Key should be of string type if conditions are specified".into());
    }
    let comparison = Comparison::parse(option)
        .ok_or(Failure::from("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"))?;
    Ok(delete_if(comparison.holds(Some(value), given)?, out))
}

/// Returns the permissions that `DELEX` needs. A conditional delete reveals something about the
/// value, so it also needs read permission.
fn delex_key_use(call: &Call<'_>, _: usize) -> KeyUse {
    if call.args.len() > 2 { KeyUse::Both } else { KeyUse::Write }
}
