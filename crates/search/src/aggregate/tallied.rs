//! Finishes a first `GROUPBY` from the partial results, called tallies, that the primaries compute
//! ([`crate::tally`]).
//!
//! This works for a grouping by the index's tag, text and numeric fields, whose reducers are only
//! `COUNT`, and `SUM`, `AVG`, `MIN` and `MAX` of numeric fields. The rows are the same as those of
//! [`Grouping::run`], in the same order.

use foldhash::HashMap;

use super::groups::{GROUP_LEN, Grouping};
use super::loading::Loader;
use super::meter::Meter;
use super::reducers::{Reducer, Summary};
use super::table::{Column, Row};
use super::value::Value;
use crate::error::{Error, Result};
use crate::part::{Hit, SortValue};
use crate::schema::{Kind, Schema};
use crate::tally::{Measure, TALLY, Tally};

/// How a reducer's result is read from a tally.
#[derive(Clone, Copy, Debug)]
enum Reading {
    Count,
    /// A function of the *measure* (a numeric field's count, sum, minimum and maximum) at this
    /// position.
    Of(usize, fn(&Measure) -> f64),
}

/// A `GROUPBY` in terms of tallies.
#[derive(Debug)]
pub(super) struct TalliedGrouping {
    keys: Vec<Column>,
    measures: Vec<Column>,
    readings: Vec<Reading>,
}

fn sum_of(measure: &Measure) -> f64 {
    if measure.count == 0 { f64::NAN } else { measure.sum.total() }
}

fn function_of(summary: Summary) -> Option<fn(&Measure) -> f64> {
    match summary {
        Summary::Sum => Some(sum_of),
        Summary::Average => Some(|measure| sum_of(measure) / measure.count as f64),
        Summary::Min => Some(|measure| measure.min),
        Summary::Max => Some(|measure| measure.max),
        _ => None,
    }
}

fn malformed() -> Error {
    Error::Unreadable("a server has sent a malformed group".into())
}

impl TalliedGrouping {
    /// Converts a grouping to tallies, and returns it with the options for its search. Returns
    /// `None` if tallies cannot compute the grouping.
    pub(super) fn new(
        grouping: &Grouping,
        loader: &Loader<'_>,
        schema: &Schema,
    ) -> Option<(Self, Vec<Vec<u8>>)> {
        let mut measures = Vec::new();
        let reading_of = |reducer: &Reducer| match *reducer {
            Reducer::Count => Some(Reading::Count),
            Reducer::Of(column, summary) => {
                if !measures.contains(&column) {
                    measures.push(column);
                }
                let position = measures.iter().position(|it| *it == column)?;
                Some(Reading::Of(position, function_of(summary)?))
            }
            Reducer::FirstValue(..) | Reducer::OfItems(..) => None,
        };
        let readings = grouping.reducers.iter().map(reading_of).collect::<Option<_>>()?;

        let mut options = vec![TALLY.into(), grouping.keys.len().to_string().into_bytes()];
        for column in &grouping.keys {
            options.push(loader.indexed_field(*column, schema)?.name.clone());
        }
        options.push(measures.len().to_string().into_bytes());
        for column in &measures {
            let field = loader.indexed_field(*column, schema)?;
            if !matches!(field.kind, Kind::Numeric) {
                return None;
            }
            options.push(field.name.clone());
        }
        Some((Self { keys: grouping.keys.clone(), measures, readings }, options))
    }

    /// Returns the rows of the groups, and how many documents are in them.
    pub(super) fn run(
        &self,
        hits: Vec<Hit<'_>>,
        loader: &Loader<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<(Vec<Row>, u64)> {
        let mut groups = Groups::default();
        for hit in hits {
            meter.work(hit.memory_len())?;
            if let [(name, Some(bytes))] = &hit.content[..]
                && name == TALLY.as_bytes()
            {
                let bytes = &mut bytes.as_slice();
                let key = self.keys.iter().map(|_| SortValue::take(bytes).map(value_of));
                let key = key.collect::<Option<_>>().ok_or_else(malformed)?;
                let tally = groups.tally_of(key, self.measures.len(), meter)?;
                tally.add_from(bytes).ok_or_else(malformed)?;
            } else {
                let row = loader.row(hit, meter)?;
                let key = self.keys.iter().map(|it| row.get(*it).cloned().unwrap_or(Value::Null));
                let tally = groups.tally_of(key.collect(), self.measures.len(), meter)?;
                tally.add(self.measures.iter().map(|it| row.get(*it)?.to_number()));
            }
        }
        meter.hold(groups.tallies.len() * self.readings.len() * size_of::<Value>())?;
        let document_count = groups.tallies.iter().map(|(_, tally)| tally.document_count).sum();
        let rows = groups.tallies.into_iter().map(|(key, tally)| self.row(key, &tally));
        Ok((rows.collect(), document_count))
    }

    fn row(&self, key: Vec<Value>, tally: &Tally) -> Row {
        let results = self.readings.iter().map(|reading| match *reading {
            Reading::Count => Some(tally.document_count as f64),
            Reading::Of(position, function) => tally.measures.get(position).map(function),
        });
        let values = key.into_iter().map(Some).chain(results.map(|it| it.map(Value::Number)));
        Row { values: values.collect(), others: Vec::new() }
    }
}

fn value_of(value: SortValue<'_>) -> Value {
    match value {
        SortValue::Number(number) => Value::Number(number),
        SortValue::Text(text) => Value::text(&text),
        SortValue::Missing => Value::Null,
    }
}

/// The groups so far, in the order of their first hits.
#[derive(Default)]
struct Groups {
    positions: HashMap<Vec<Value>, usize>,
    tallies: Vec<(Vec<Value>, Tally)>,
}

impl Groups {
    fn tally_of(
        &mut self,
        key: Vec<Value>,
        measure_count: usize,
        meter: &mut Meter<'_>,
    ) -> Result<&mut Tally> {
        let position = *self.positions.entry(key.clone()).or_insert(self.tallies.len());
        if position == self.tallies.len() {
            let tally = Tally::new(measure_count);
            let key_len: usize = key.iter().map(Value::memory_len).sum();
            meter.hold(GROUP_LEN + 2 * key_len + tally.memory_len())?;
            self.tallies.push((key, tally));
        }
        let Some((_, tally)) = self.tallies.get_mut(position) else { unreachable!("it was added") };
        Ok(tally)
    }
}
