//! Deletes stream entries that consumer groups may still refer to: `XDELEX`, `XACKDEL`, and
//! trimming with `DELREF` or `ACKED`.

use std::ops::Range;

use collections::collection::Database;
use collections::stream::entries::Stream;
use collections::stream::group::Group;
use collections::stream::id::Id;
use resp::Writer;

use super::entries::parse_ids;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;

/// How a delete treats an entry that some groups have not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum References {
    /// `KEEPREF`: the entry is deleted, but stays in the pending lists.
    #[default]
    Keep,
    /// `DELREF`: the entry is deleted, and removed from the pending lists.
    Delete,
    /// `ACKED`: the entry is not deleted.
    Respect,
}

/// The outcome for one entry, numbered as in the replies.
#[derive(Clone, Copy)]
enum Fate {
    Unknown = -1,
    Deleted = 1,
    Kept = 2,
}

impl References {
    /// Parses `KEEPREF`, `DELREF` or `ACKED` at `index`; `None` for any other argument.
    pub(super) fn parse(call: &Call<'_>, index: usize) -> Option<Self> {
        let all = [("keepref", Self::Keep), ("delref", Self::Delete), ("acked", Self::Respect)];
        let found = all.into_iter().find(|(name, _)| call.is(index, name));
        found.map(|(_, references)| references)
    }

    /// Deletes up to `count` of the oldest entries before the position `end`. Returns the number
    /// deleted.
    pub(super) fn trim(self, stream: &mut Stream<'_>, count: usize, end: usize) -> usize {
        if self == Self::Keep || count == 0 {
            stream.trees.main.remove_range(0..count);
            return count;
        }
        let groups = stream.groups();
        let ids = (0..end).map_while(|index| stream.id_at(index));
        let ids: Vec<Id> = if self == Self::Respect {
            let read = ids.take_while(|id| is_read_by_all(&groups, *id));
            read.filter(|id| !is_pending(stream, &groups, *id)).take(count).collect()
        } else {
            ids.take(count).collect()
        };
        for id in &ids {
            self.release(stream, &groups, *id);
            stream.trees.main.remove(&id.to_bytes());
        }
        ids.len()
    }

    /// Applies this option to the groups' references to an entry. Returns whether the entry may be
    /// deleted.
    fn release(self, stream: &mut Stream<'_>, groups: &[Group], id: Id) -> bool {
        match self {
            Self::Keep => true,
            Self::Delete => {
                for group in groups {
                    stream.remove_pending(group, id);
                }
                true
            }
            Self::Respect => is_read_by_all(groups, id) && !is_pending(stream, groups, id),
        }
    }

    /// Returns the groups that this option must consider.
    fn groups_of(self, stream: &Stream<'_>) -> Vec<Group> {
        if self == Self::Keep { Vec::new() } else { stream.groups() }
    }

    fn delete(self, stream: &mut Stream<'_>, groups: &[Group], id: Id) -> Fate {
        if !self.release(stream, groups, id) {
            return Fate::Kept;
        }
        if stream.trees.main.remove(&id.to_bytes()).is_none() {
            return Fate::Unknown;
        }
        stream.deleted_id = stream.deleted_id.max(id);
        stream.trees.side_event = Some("xdel");
        Fate::Deleted
    }
}

fn is_read_by_all(groups: &[Group], id: Id) -> bool {
    groups.iter().all(|group| id <= group.last_id)
}

fn is_pending(stream: &Stream<'_>, groups: &[Group], id: Id) -> bool {
    groups.iter().any(|group| stream.pending(group, id).is_some())
}

/// Parses `[KEEPREF | DELREF | ACKED] IDS count id …` in any order. Returns the option and the
/// positions of the ids.
fn parse_options(call: &Call<'_>, mut index: usize) -> Outcome<(References, Range<usize>)> {
    let (mut references, mut ids) = (None, None);
    while index < call.args.len() {
        if let Some(given) = References::parse(call, index).filter(|_| references.is_none()) {
            references = Some(given);
            index += 1;
        } else if call.is_option(index, "ids") {
            let error = "ERR Number of IDs must be a positive integer";
            let start = index + 2;
            index = start.saturating_add(call.at_least(index + 1, 1, error)?);
            if index > call.args.len() {
                return Err("ERR The `numids` parameter must match the number of arguments".into());
            }
            ids = Some(start..index);
        } else {
            return Err(Failure::SYNTAX);
        }
    }
    let ids = ids.ok_or(Failure::from("ERR IDS option is required"))?;
    Ok((references.unwrap_or_default(), ids))
}

fn ids_at(call: &Call<'_>, positions: Range<usize>) -> Outcome<Vec<Id>> {
    parse_ids(call.args.get(positions).unwrap_or_default())
}

fn write_outcomes(fates: impl ExactSizeIterator<Item = Fate>, out: &mut Writer<'_>) {
    out.array(fates.len());
    for fate in fates {
        out.integer(fate as i64);
    }
}

pub(super) fn xdelex(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut stream = Stream::open(db, call.key())?;
    let (references, positions) = parse_options(call, 2)?;
    if !stream.exists {
        write_outcomes(positions.map(|_| Fate::Unknown), out);
        return Ok(());
    }
    let groups = references.groups_of(&stream);
    let ids = ids_at(call, positions)?;
    write_outcomes(ids.into_iter().map(|id| references.delete(&mut stream, &groups, id)), out);
    stream.save(db)
}

pub(super) fn xackdel(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut stream = Stream::open(db, call.key())?;
    let (references, positions) = parse_options(call, 3)?;
    let Some(group) = stream.group(call.arg(2)) else {
        write_outcomes(positions.map(|_| Fate::Unknown), out);
        return Ok(());
    };
    let groups = references.groups_of(&stream);
    let acknowledge = |id| {
        if !stream.remove_pending(&group, id) {
            return Fate::Unknown;
        }
        match references.delete(&mut stream, &groups, id) {
            Fate::Kept => Fate::Kept,
            // The entry was pending, so `Unknown` means that it had already been deleted from the
            // stream.
            Fate::Deleted | Fate::Unknown => Fate::Deleted,
        }
    };
    write_outcomes(ids_at(call, positions)?.into_iter().map(acknowledge), out);
    stream.save(db)
}
