//! The steps of a pipeline. Each step processes all rows before the next begins.

use std::cmp::Ordering;

use super::expression::Expression;
use super::groups::Grouping;
use super::meter::Meter;
use super::table::{Column, Row, Table};
use super::value::Value;
use crate::error::Result;

/// A property of `SORTBY`.
#[derive(Clone, Copy, Debug)]
pub(super) struct SortKey {
    pub(super) column: Column,
    pub(super) is_descending: bool,
}

/// A step of a pipeline.
#[derive(Debug)]
pub(super) enum Step {
    Apply {
        expression: Expression,
        column: Column,
    },
    Filter(Expression),
    Group(Grouping),
    /// Sorts the rows, and keeps `count` of them from `offset` on.
    Arrange {
        keys: Vec<SortKey>,
        offset: usize,
        count: usize,
    },
}

impl Step {
    pub(super) fn run(
        &self,
        table: &mut Table,
        random: &mut fastrand::Rng,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        match self {
            Self::Apply { expression, column } => {
                for row in &mut table.rows {
                    let value = expression.evaluate(row, meter)?;
                    meter.hold(value.memory_len())?;
                    row.set(*column, value);
                }
            }
            Self::Filter(expression) => filter(table, expression, meter)?,
            Self::Group(grouping) => {
                table.rows = grouping.run(&table.rows, random, meter)?;
                table.total = table.rows.len() as u64;
            }
            Self::Arrange { keys, offset, count } => {
                sort(&mut table.rows, keys, meter)?;
                table.rows.truncate(offset + count);
                table.rows.drain(..table.rows.len().min(*offset));
            }
        }
        Ok(())
    }
}

fn filter(table: &mut Table, expression: &Expression, meter: &mut Meter<'_>) -> Result<()> {
    let verdicts = table.rows.iter().map(|row| Ok(expression.evaluate(row, meter)?.is_true()));
    let verdicts: Vec<bool> = verdicts.collect::<Result<_>>()?;
    let old_count = table.rows.len();
    let mut verdicts = verdicts.into_iter();
    table.rows.retain(|_| verdicts.next() == Some(true));
    table.total = table.total.saturating_sub((old_count - table.rows.len()) as u64);
    Ok(())
}

/// Sorts the rows stably. The sort cannot be interrupted, but the limit on the rows' memory bounds
/// its work.
fn sort(rows: &mut [Row], keys: &[SortKey], meter: &mut Meter<'_>) -> Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    meter.hold_temporary(size_of_val(rows))?;
    rows.sort_by(|one, other| {
        let mut orders =
            keys.iter().map(|key| key.compare(one.get(key.column), other.get(key.column)));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    });
    meter.free_temporaries();
    Ok(())
}

impl SortKey {
    /// Compares two values. A missing one comes last in both directions.
    pub(super) fn compare(self, one: Option<&Value>, other: Option<&Value>) -> Ordering {
        match (one, other) {
            (Some(one), Some(other)) if self.is_descending => other.cmp(one),
            (Some(one), Some(other)) => one.cmp(other),
            _ => one.is_none().cmp(&other.is_none()),
        }
    }
}
