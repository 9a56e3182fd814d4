//! `REDUCE`: computes one value from the rows of a group.
//!
//! Each reducer skips the rows that have no value it can use. If a group has no usable value, the
//! result is the same as in Redis 8. All results are exact, even where Redis estimates.

use foldhash::HashSet;

use super::clauses::{ReduceClause, bare};
use super::limits::SAMPLE_COUNT_MAX;
use super::meter::Meter;
use super::steps::SortKey;
use super::table::{Column, Row};
use super::value::Value;
use crate::arguments::Arguments;
use crate::error::{Error, Result};
use crate::sum::ExactSum;

/// The memory that a reducer needs for each value while it runs: entries in a list and a table.
const ENTRY_LEN: usize = 32;

/// A reducer with its arguments.
#[derive(Debug)]
pub(super) enum Reducer {
    Count,
    /// The value in the group's first row. With a sort key, it is the first row in that order.
    FirstValue(Column, Option<SortKey>),
    /// A function of all values in a column.
    Of(Column, Summary),
    /// A function of the items of all lists in a column.
    OfItems(Column, Summary),
}

/// An aggregate function of many values.
#[derive(Clone, Copy, Debug)]
pub(super) enum Summary {
    Sum,
    Average,
    Min,
    Max,
    StandardDeviation,
    Quantile(f64),
    CountDistinct,
    ToList,
    RandomSample(usize),
}

impl Reducer {
    /// Parses a clause. `column_of` finds a property.
    pub(super) fn parse(
        clause: &ReduceClause<'_>,
        column_of: &mut dyn FnMut(&[u8]) -> Result<Column>,
    ) -> Result<Self> {
        let option = &format!("REDUCE {}", clause.function);
        let args = &mut Arguments(clause.args);
        let mut column = |args: &mut Arguments<'_>| column_of(bare(args.value(option)?));
        let reducer = match &*clause.function {
            "COUNT" => Self::Count,
            "SUM" => Self::Of(column(args)?, Summary::Sum),
            "AVG" => Self::Of(column(args)?, Summary::Average),
            "MIN" => Self::Of(column(args)?, Summary::Min),
            "MAX" => Self::Of(column(args)?, Summary::Max),
            "STDDEV" => Self::Of(column(args)?, Summary::StandardDeviation),
            "QUANTILE" => {
                Self::Of(column(args)?, Summary::Quantile(args.number(option, 0.0..=1.0)?))
            }
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => {
                Self::Of(column(args)?, Summary::CountDistinct)
            }
            "TOLIST" => Self::Of(column(args)?, Summary::ToList),
            "RANDOM_SAMPLE" => {
                let sampled = column(args)?;
                Self::Of(sampled, Summary::RandomSample(args.count(option, 0..=SAMPLE_COUNT_MAX)?))
            }
            "FIRST_VALUE" => {
                let returned = column(args)?;
                let sorted = if args.take("BY") { Some(column(args)?) } else { None };
                let is_descending = sorted.is_some() && !args.take("ASC") && args.take("DESC");
                Self::FirstValue(returned, sorted.map(|column| SortKey { column, is_descending }))
            }
            other => return Err(Error::Unsupported(format!("the reducer {other}"))),
        };
        if !args.is_empty() {
            return Err(Error::Argument(format!("{option} has too many arguments")));
        }
        Ok(reducer)
    }

    /// If the reducer's column is in `lists`, makes the reducer work on the items of each list.
    /// `lists` holds only the columns that an earlier reducer has filled with lists: as in Redis, a
    /// list from `APPLY` stays one value.
    pub(super) fn with_items_of(self, lists: &[Column]) -> Self {
        match self {
            Self::Of(column, summary) if summary.takes_items() && lists.contains(&column) => {
                Self::OfItems(column, summary)
            }
            _ => self,
        }
    }

    /// Returns whether the reducer's result is a list that belongs in the next step's `lists`.
    pub(super) fn makes_list(&self, lists: &[Column]) -> bool {
        match self {
            Self::Count => false,
            Self::FirstValue(column, _) => lists.contains(column),
            Self::Of(_, summary) | Self::OfItems(_, summary) => {
                matches!(summary, Summary::ToList | Summary::RandomSample(_))
            }
        }
    }

    /// Returns the name of a clause's result. Without `AS`, it is the name that Redis generates.
    pub(super) fn name(clause: &ReduceClause<'_>) -> Vec<u8> {
        if let Some(name) = clause.name {
            return name.to_vec();
        }
        let args: Vec<_> = clause.args.iter().map(|arg| bare(arg)).collect();
        let parts = [b"__generated_alias", clause.function.as_bytes(), &args.join(&b',')];
        parts.concat().to_ascii_lowercase()
    }

    pub(super) fn reduce(
        &self,
        rows: &[&Row],
        random: &mut fastrand::Rng,
        meter: &mut Meter<'_>,
    ) -> Result<Value> {
        meter.free_temporaries();
        match *self {
            Self::Count => Ok(Value::from_count(rows.len())),
            Self::FirstValue(column, None) => {
                Ok(rows.first().and_then(|row| row.get(column)).cloned().unwrap_or(Value::Null))
            }
            Self::FirstValue(column, Some(key)) => first_by(rows, column, key, meter),
            Self::Of(column, summary) | Self::OfItems(column, summary) => {
                let mut values = Vec::new();
                for value in rows.iter().filter_map(|row| row.get(column)) {
                    meter.work(value.memory_len())?;
                    let items = if matches!(self, Self::OfItems(..)) {
                        value.items()
                    } else {
                        std::slice::from_ref(value)
                    };
                    meter.hold_temporary(ENTRY_LEN * items.len())?;
                    values.extend(items);
                }
                Ok(summary.of(values, random))
            }
        }
    }
}

/// Returns the value in the first row when sorted by `key`. Null sorts last, like a missing value.
fn first_by(rows: &[&Row], column: Column, key: SortKey, meter: &mut Meter<'_>) -> Result<Value> {
    let mut best: Option<(Option<&Value>, Option<&Value>)> = None;
    for row in rows {
        let sorted = row.get(key.column).filter(|value| **value != Value::Null);
        meter.work(sorted.map_or(0, Value::memory_len))?;
        if best.is_none_or(|(best_sorted, _)| key.compare(sorted, best_sorted).is_lt()) {
            best = Some((sorted, row.get(column)));
        }
    }
    Ok(best.and_then(|(_, value)| value).cloned().unwrap_or(Value::Null))
}

impl Summary {
    /// Returns whether each item of a reducer's list counts as a value, as in Redis.
    fn takes_items(self) -> bool {
        matches!(self, Self::StandardDeviation | Self::Quantile(_) | Self::ToList)
    }

    fn of(self, mut values: Vec<&Value>, random: &mut fastrand::Rng) -> Value {
        let numbers = || values.iter().filter_map(|value| value.to_number());
        let sum = || numbers().next().map_or(f64::NAN, |_| ExactSum::from_iter(numbers()).total());
        match self {
            Self::Sum => Value::Number(sum()),
            Self::Average => Value::Number(sum() / numbers().count() as f64),
            Self::Min => Value::Number(numbers().fold(f64::INFINITY, f64::min)),
            Self::Max => Value::Number(numbers().fold(f64::NEG_INFINITY, f64::max)),
            Self::StandardDeviation => Value::Number(standard_deviation(numbers())),
            Self::Quantile(fraction) => Value::Number(quantile(numbers().collect(), fraction)),
            Self::CountDistinct => {
                Value::from_count(distinct(values).filter(|it| **it != Value::Null).count())
            }
            Self::ToList => Value::List(distinct(values).cloned().collect()),
            Self::RandomSample(count) => {
                random.shuffle(&mut values);
                Value::List(values.into_iter().take(count).cloned().collect())
            }
        }
    }
}

fn distinct(values: Vec<&Value>) -> impl Iterator<Item = &Value> {
    let mut seen = HashSet::default();
    values.into_iter().filter(move |value| seen.insert(*value))
}

/// Returns the standard deviation of a sample, by Welford's algorithm.
fn standard_deviation(numbers: impl Iterator<Item = f64>) -> f64 {
    let mut count = 0.0;
    let mut mean = 0.0;
    let mut squares = 0.0;
    for number in numbers {
        count += 1.0;
        let deviation = number - mean;
        mean += deviation / count;
        squares += deviation * (number - mean);
    }
    if count > 1.0 { f64::sqrt(squares / (count - 1.0)) } else { 0.0 }
}

/// Returns a quantile by the nearest-rank method: the lowest number such that `fraction` of all
/// numbers do not exceed it.
fn quantile(mut numbers: Vec<f64>, fraction: f64) -> f64 {
    if numbers.is_empty() {
        return f64::NAN;
    }
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "0 to the count")]
    let rank = (fraction * numbers.len() as f64).ceil() as usize;
    let index = rank.clamp(1, numbers.len()) - 1;
    *numbers.select_nth_unstable_by(index, f64::total_cmp).1
}
