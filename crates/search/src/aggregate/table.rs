//! The rows that pass through a pipeline, and the table that becomes its reply.

use super::value::Value;

/// The position of a property's value in each row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Column(pub(super) usize);

/// A document or a group.
#[derive(Debug, Default)]
pub struct Row {
    /// The values, by column. `None` means that the document lacks the property.
    pub(super) values: Vec<Option<Value>>,
    /// The names and values that `LOAD *` has found.
    pub(super) others: Vec<(Vec<u8>, Value)>,
}

/// The result of an aggregation.
#[derive(Debug)]
pub struct Table {
    /// The properties of the reply, in its order.
    pub(super) columns: Vec<(Vec<u8>, Column)>,
    /// The rows, in the order of the reply.
    pub rows: Vec<Row>,
    /// The number of rows that there would be without `LIMIT` and `MAX`.
    pub total: u64,
}

impl Row {
    pub(super) fn get(&self, column: Column) -> Option<&Value> {
        self.values.get(column.0)?.as_ref()
    }

    pub(super) fn set(&mut self, column: Column, value: Value) {
        if self.values.len() <= column.0 {
            self.values.reserve_exact(column.0 + 1 - self.values.len());
            self.values.resize(column.0 + 1, None);
        }
        if let Some(place) = self.values.get_mut(column.0) {
            *place = Some(value);
        }
    }

    /// Returns about how many bytes a copy of the row would hold.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        let value_len =
            |value: &Option<Value>| value.as_ref().map_or(size_of_val(value), Value::memory_len);
        let other_len =
            |(name, value): &(Vec<u8>, Value)| size_of_val(name) + name.len() + value.memory_len();
        size_of::<Self>()
            + self.values.iter().map(value_len).sum::<usize>()
            + self.others.iter().map(other_len).sum::<usize>()
    }
}

impl Table {
    /// Returns a row's names and values for the reply.
    #[must_use]
    pub fn properties<'t>(&'t self, row: &'t Row) -> Vec<(&'t [u8], &'t Value)> {
        let named = self.columns.iter();
        let named = named.filter_map(|(name, column)| Some((&**name, row.get(*column)?)));
        let is_named = |name: &[u8]| self.columns.iter().any(|(known, _)| known == name);
        let others = row.others.iter().map(|(name, value)| (&**name, value));
        named.chain(others.filter(|(name, _)| !is_named(name))).collect()
    }

    /// Returns the bytes of the names that each row of the reply repeats.
    #[must_use]
    pub fn names_len(&self) -> usize {
        self.columns.iter().map(|(name, _)| name.len()).sum()
    }
}
