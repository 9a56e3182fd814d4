//! `GROUPBY`, which produces one row for each combination of the keys' values. Groups are in the
//! order of their first rows.
//!
//! A missing property counts as null. If a key is a list, the row belongs to the group of each
//! item. If several keys are lists, it belongs to the group of each combination of items.

use foldhash::HashMap;

use super::meter::Meter;
use super::reducers::Reducer;
use super::table::{Column, Row};
use super::value::Value;
use crate::error::Result;

/// A group's memory besides its values: its entries in a hash table and a list, whose capacities
/// may double.
pub(super) const GROUP_LEN: usize = 256;

/// A `GROUPBY` with its reducers. Its rows have the keys' values, and then the reducers' results.
#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<Column>,
    pub(super) reducers: Vec<Reducer>,
}

/// The groups so far.
#[derive(Default)]
struct Groups<'r> {
    positions: HashMap<Vec<&'r Value>, usize>,
    /// The values of each group's keys, and its rows.
    members: Vec<(Vec<&'r Value>, Vec<&'r Row>)>,
}

impl Grouping {
    pub(super) fn run(
        &self,
        rows: &[Row],
        random: &mut fastrand::Rng,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Row>> {
        let mut groups = Groups::default();
        for row in rows {
            self.assign(row, &mut groups, meter)?;
        }
        let reduced = groups.members.into_iter().map(|(key, members)| {
            let mut values = Vec::with_capacity(key.len() + self.reducers.len());
            values.extend(key.into_iter().cloned().map(Some));
            for reducer in &self.reducers {
                let value = reducer.reduce(&members, random, meter)?;
                meter.hold(value.memory_len())?;
                values.push(Some(value));
            }
            Ok(Row { values, others: Vec::new() })
        });
        reduced.collect()
    }

    /// Adds a row to each of its groups.
    fn assign<'r>(
        &self,
        row: &'r Row,
        groups: &mut Groups<'r>,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        let items_in = |column: &Column| row.get(*column).map_or(&[][..], Value::items);
        // Enumerate all combinations of the keys' items, like an odometer.
        let mut wheels: Vec<_> = self.keys.iter().map(|column| (items_in(column), 0)).collect();
        loop {
            let key = wheels.iter().map(|(items, index)| items.get(*index).unwrap_or(&Value::Null));
            groups.add(key.collect(), row, meter)?;
            let has_next = wheels.iter_mut().rev().any(|(items, index)| {
                *index = (*index + 1) % items.len().max(1);
                *index > 0
            });
            if !has_next {
                return Ok(());
            }
        }
    }
}

impl<'r> Groups<'r> {
    fn add(&mut self, key: Vec<&'r Value>, row: &'r Row, meter: &mut Meter<'_>) -> Result<()> {
        let key_len: usize = key.iter().map(|value| value.memory_len()).sum();
        meter.work(key_len)?;
        match self.positions.get(&key).and_then(|position| self.members.get_mut(*position)) {
            Some((_, members)) => {
                meter.hold(2 * size_of::<&Row>())?;
                members.push(row);
            }
            None => {
                meter.hold(GROUP_LEN + 2 * size_of_val(&*key) + key_len)?;
                self.positions.insert(key.clone(), self.members.len());
                self.members.push((key, vec![row]));
            }
        }
        Ok(())
    }
}
