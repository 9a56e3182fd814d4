//! Unions, intersections and differences of sets and sorted sets.
//!
//! An intersection iterates over its smallest operand, and a difference over its first. Each member
//! is then looked up in the other operands, so a large operand costs only the pages that those
//! lookups touch.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use collections::collection::{Collection, Database, Kind};
use collections::scores;
use foldhash::HashMap;
use resp::{Writer, parse_integer};

use super::Layout;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::command::KeyUse;
use crate::commands::members::score_text;

/// The set operation to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    Difference,
}

/// What to do with the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Reply,
    /// The result replaces the key in argument 1.
    Store,
    Count,
}

/// Combines a member's score so far with its score in the next operand.
type Aggregate = fn(f64, f64) -> f64;

const SUM: Aggregate = |sum, next| or_zero(sum + next);

const AGGREGATES: [(&str, Aggregate); 3] = [
    ("sum", SUM),
    ("min", |min, next| if next < min { next } else { min }),
    ("max", |max, next| if next > max { next } else { max }),
];

/// Members with their scores.
type Scored = Vec<(Vec<u8>, f64)>;

/// A union or a difference with up to this many members is sorted. A reply with up to this many
/// integers is sorted numerically, because Redis sorts small sets of integers. Larger results may
/// keep the order of their operands.
const SORTED_COUNT_MAX: usize = 512;

/// The arguments of a command.
struct Query<'d> {
    /// The operands, each with its weight.
    operands: Vec<(Collection<'d>, f64)>,
    aggregate: Aggregate,
    has_scores: bool,
    /// Maximum number of members in an intersection.
    limit: usize,
}

/// Replaces NaN with 0, as Redis does. NaN results from infinity times 0, and from infinity minus
/// infinity.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

impl<'d> Query<'d> {
    fn new() -> Self {
        Self { operands: Vec::new(), aggregate: SUM, has_scores: false, limit: usize::MAX }
    }

    fn open(
        &mut self,
        (call, db): (&Call<'_>, &'d Database<'_>),
        keys: Range<usize>,
        kinds: &[Kind],
    ) -> Outcome<()> {
        let operands = keys.map(|index| Ok((db.open_any(call.arg(index), kinds)?, 1.0)));
        self.operands = operands.collect::<Outcome<_>>()?;
        Ok(())
    }

    /// Parses the options, starting at argument `index`.
    fn read_options(
        &mut self,
        call: &Call<'_>,
        mut index: usize,
        (operation, output): (Operation, Output),
    ) -> Outcome<()> {
        let is_weighted = operation != Operation::Difference && output != Output::Count;
        while index < call.args.len() {
            let is = |word, count| call.is(index, word) && index + count < call.args.len();
            index += if is_weighted && is("weights", self.operands.len()) {
                for ((_, weight), text) in self.operands.iter_mut().zip(call.args_from(index + 1)) {
                    *weight = score_text::parse(text).or(Err("ERR weight value is not a float"))?;
                }
                1 + self.operands.len()
            } else if is_weighted && is("aggregate", 1) {
                let found = AGGREGATES.iter().find(|(name, _)| call.is(index + 1, name));
                self.aggregate = found.ok_or(Failure::SYNTAX)?.1;
                2
            } else if output == Output::Reply && is("withscores", 0) {
                self.has_scores = true;
                1
            } else if output == Output::Count && is("limit", 1) {
                let limit = call.at_least(index + 1, 0, "ERR LIMIT can't be negative")?;
                self.limit = if limit == 0 { usize::MAX } else { limit };
                2
            } else {
                return Err(Failure::SYNTAX);
            };
        }
        Ok(())
    }

    /// Sorts the operands by size, smallest first. Redis adds scores in this order, and the order
    /// affects how sums are rounded.
    fn sort_operands(&mut self) {
        self.operands.sort_by_key(|(operand, _)| operand.len());
    }

    fn result(&mut self, operation: Operation) -> Scored {
        match operation {
            Operation::Union => self.union(),
            Operation::Intersection => {
                let mut common = Vec::new();
                self.intersect(|operand, member, score| {
                    common.push((copy(operand, member), score))
                });
                common
            }
            Operation::Difference => self.difference(),
        }
    }

    fn union(&mut self) -> Scored {
        self.sort_operands();
        // Maps each member to its position in the result and its score.
        let mut all = HashMap::<Vec<u8>, (usize, f64)>::default();
        for (operand, weight) in &self.operands {
            operand.pass_members(|member, value| {
                let score = or_zero(scores::decode(value) * weight);
                match all.get_mut(member) {
                    Some((_, old)) => *old = (self.aggregate)(*old, score),
                    None => _ = all.insert(copy(operand, member), (all.len(), score)),
                }
            });
        }
        // Restore the order of insertion. The map's iteration order differs from run to run, but a
        // script must see the same order in every run (R60).
        let mut union = vec![(Vec::new(), 0.0); all.len()];
        for (member, (position, score)) in all {
            if let Some(place) = union.get_mut(position) {
                *place = (member, score);
            }
        }
        if union.len() <= SORTED_COUNT_MAX {
            union.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        }
        union
    }

    /// Calls `visit` with each common member and its score, and returns the number of common
    /// members.
    fn intersect(&mut self, mut visit: impl FnMut(&Collection<'_>, &[u8], f64)) -> usize {
        self.sort_operands();
        let Some(((smallest, weight), others)) = self.operands.split_first() else { return 0 };
        let mut probes: Vec<_> =
            others.iter().map(|(other, weight)| (other.probe(smallest), *weight)).collect();
        let mut count = 0;
        smallest.scan_for_probes(|scanned| {
            let first = or_zero(scores::decode(scanned.value) * weight);
            let score = probes.iter_mut().try_fold(first, |score, (probe, weight)| {
                Some((self.aggregate)(score, probe.score_of(scanned)? * *weight))
            });
            if let Some(score) = score {
                visit(smallest, scanned.member, score);
                count += 1;
            }
            if count < self.limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        count
    }

    fn difference(&self) -> Scored {
        let Some(((first, _), others)) = self.operands.split_first() else { return Vec::new() };
        // Look each member up in the large operands, but read the small operands in full, which is
        // cheaper than many lookups.
        let others = others.iter().map(|(other, _)| other);
        let (small, large): (Vec<_>, Vec<_>) = others.partition(|it| it.len() <= first.len() / 2);
        let mut probes: Vec<_> = large.iter().map(|other| other.probe(first)).collect();
        let mut left = Vec::new();
        first.scan_for_probes(|scanned| {
            if probes.iter_mut().all(|probe| probe.score_of(scanned).is_none()) {
                left.push((copy(first, scanned.member), scores::decode(scanned.value)));
            }
            ControlFlow::Continue(())
        });
        if small.is_empty() && left.len() > SORTED_COUNT_MAX {
            return left;
        }
        let mut left = BTreeMap::from_iter(left);
        for other in small {
            other.pass_members(|member, _| _ = left.remove(member));
        }
        left.into_iter().collect()
    }
}

/// Returns a copy of an operand's member for a result, and counts its memory.
fn copy(operand: &Collection<'_>, member: &[u8]) -> Vec<u8> {
    operand.collect(member.len());
    operand.hold_item(0);
    member.to_vec()
}

/// `SUNION`, `SINTER`, `SDIFF` and their other forms.
pub(crate) fn of_sets(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    (operation, output): (Operation, Output),
) -> Outcome<()> {
    let (mut query, mut keys) = (Query::new(), 1..call.args.len());
    keys.start += usize::from(output == Output::Store);
    if output == Output::Count {
        call.at_least(1, 1, "ERR numkeys should be greater than 0")?;
        keys = call.counted_keys(1);
        if keys.is_empty() {
            return Err("ERR Number of keys can't be greater than number of args".into());
        }
        query.read_options(call, keys.end, (operation, output))?;
    }
    query.open((call, db), keys, &[Kind::Set])?;
    if output == Output::Count {
        out.integer(count(query.intersect(|_, _, _| ())));
        return Ok(());
    }
    let mut result = query.result(operation);
    if output == Output::Store {
        return store(db, db.create(call.key(), Kind::Set), &result, out);
    }
    if result.len() <= SORTED_COUNT_MAX {
        result.sort_by_cached_key(|(member, _)| parse_integer(member));
    }
    out.set(result.len());
    result.iter().for_each(|(member, _)| out.bulk(member));
    Ok(())
}

/// `ZUNION`, `ZINTER`, `ZDIFF` and their other forms.
pub(crate) fn of_sorted_sets(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    (operation, output): (Operation, Output),
) -> Outcome<()> {
    let (mut query, index) = (Query::new(), if output == Output::Store { 2 } else { 1 });
    if call.integer(index)? < 1 {
        let name = call.command.name;
        return Err(format!("ERR at least 1 input key is needed for '{name}' command").into());
    }
    let keys = Some(call.counted_keys(index)).filter(|it| !it.is_empty()).ok_or(Failure::SYNTAX)?;
    query.open((call, db), keys.clone(), &[Kind::SortedSet, Kind::Set])?;
    query.read_options(call, keys.end, (operation, output))?;
    if output == Output::Count {
        out.integer(count(query.intersect(|_, _, _| ())));
        return Ok(());
    }
    let mut result = query.result(operation);
    result.sort_unstable_by(|a, b| (a.1 + 0.0).total_cmp(&(b.1 + 0.0)).then_with(|| a.0.cmp(&b.0)));
    if output == Output::Store {
        return store(db, db.create(call.key(), Kind::SortedSet), &result, out);
    }
    let layout = Layout::of(call, query.has_scores);
    layout.begin(result.len(), out);
    for (member, score) in &result {
        layout.write(Kind::SortedSet, (member, &scores::encode(*score)), out);
    }
    Ok(())
}

/// Fills a new set or sorted set and saves it. The reply is its size.
pub(crate) fn store(
    db: &Database<'_>,
    mut target: Collection<'_>,
    members: &[(Vec<u8>, f64)],
    out: &mut Writer<'_>,
) -> Outcome<()> {
    target.fill(members);
    out.integer(count(members.len()));
    db.save(target)
}

/// Returns the permission for a key of a command that stores its result in its first key.
pub(crate) fn store_use(_: &Call<'_>, index: usize) -> KeyUse {
    if index == 0 { KeyUse::Write } else { KeyUse::Read }
}
