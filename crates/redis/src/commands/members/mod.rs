//! Commands that hashes, sets and sorted sets have in common.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | counts, reads and removes members |
//! | `score_text` | parses and writes scores |
//! | `scan`, `random` | `HSCAN` and `HRANDFIELD`, and their equivalents for the other types |
//! | `algebra` | unions, intersections and differences |
//! | `field_expiry` | `HEXPIRE`, `HTTL` and related commands, which exist only for hashes |
//! | `timed_fields` | `HSETEX`, `HGETEX` and `HGETDEL` |
//!
//! **Owns** no state.
//!
//! **May call** the crate `collections`, which defines the stored form.

pub(super) mod algebra;
pub(crate) mod field_expiry;
pub(super) mod random;
pub(super) mod scan;
pub(super) mod score_text;
#[cfg(test)]
mod tests;
pub(super) mod timed_fields;

use collections::collection::{Database, Kind};
use collections::scores;
use resp::{Protocol, Writer};

use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::call::Call;

/// How an array of members is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// The members without their values.
    Members,
    /// Each member is followed by its value.
    Flat,
    /// Each member and its value form a nested array.
    Pairs,
}

impl Layout {
    /// Returns the layout that most commands use.
    pub(super) fn of(call: &Call<'_>, has_values: bool) -> Self {
        match (has_values, call.protocol()) {
            (false, _) => Self::Members,
            (true, Protocol::Resp2) => Self::Flat,
            (true, _) => Self::Pairs,
        }
    }

    /// Begins an array of `count` members.
    pub(super) fn begin(self, count: usize, out: &mut Writer<'_>) {
        out.array(if self == Self::Flat { count * 2 } else { count });
    }

    /// Writes a member of a collection.
    pub(super) fn write(self, kind: Kind, (member, value): (&[u8], &[u8]), out: &mut Writer<'_>) {
        if self == Self::Pairs {
            out.array(2);
        }
        out.bulk(member);
        if self != Self::Members {
            write_value(kind, Some(value), out);
        }
    }
}

/// Writes a member's value or score. For a set, writes whether the member exists.
fn write_value(kind: Kind, value: Option<&[u8]>, out: &mut Writer<'_>) {
    match (kind, value) {
        (Kind::Set, _) => out.integer(value.is_some().into()),
        (_, None) => out.null(),
        (Kind::SortedSet, Some(score)) => score_text::write(scores::decode(score), out),
        (_, Some(value)) => out.bulk(value),
    }
}

/// `HLEN`, `SCARD` and `ZCARD`.
pub(super) fn len(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    out.integer(count(db.open(call.key(), kind)?.len()));
    Ok(())
}

/// `HGET`, `SISMEMBER` and `ZSCORE`.
pub(super) fn get(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    let mut len = None;
    db.open(call.key(), kind)?.look_up_once(call.arg(2), &mut |value| {
        len = Some(value.len());
        write_value(kind, Some(value), out);
    });
    if len.is_none() {
        write_value(kind, None, out);
    }
    db.collect(len.unwrap_or(0))
}

/// `HMGET`, `SMISMEMBER` and `ZMSCORE`.
pub(super) fn get_many(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    out.array(call.args_from(2).len());
    let collection = db.open(call.key(), kind)?;
    call.args_from(2).iter().try_for_each(|member| {
        let written = collection.read_value(member, |value| {
            db.collect(value.len()).map(|()| write_value(kind, Some(value), out))
        });
        written.unwrap_or_else(|| db.check().map(|()| write_value(kind, None, out)))
    })
}

/// `HDEL`, `SREM` and `ZREM`.
pub(super) fn remove(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    let mut collection = db.open(call.key(), kind)?;
    let removed = call.args_from(2).iter().filter(|member| collection.remove_member(member));
    out.integer(count(removed.count()));
    db.save(collection)
}

/// Returns the reply to a retried call that is known to have added or removed members. The reply is
/// certain only if the call names one member; otherwise returns `None`.
pub(super) fn counts_one(call: &Call<'_>) -> Option<&'static [u8]> {
    (call.args.len() == 3).then_some(b":1\r\n")
}
