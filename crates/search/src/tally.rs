//! Tallies: the partial aggregates that a primary computes for each group of a `GROUPBY`, without
//! reading the documents (R195).
//!
//! An aggregation adds the private option `TALLY count key … count measure …` to its search. Each
//! group is then returned as the hit of its first document, with one value named `TALLY`.
//!
//! ```text
//! value:   for each key a sort value, documents, for each measure: numbers, min, max, [term of the sum]
//! ```
//!
//! The encoding is that of [`wire`](crate::wire), and needs format level 10. A document stays an
//! ordinary hit if the index does not have its values as `RETURN` would give them.

use record_names::varint::{put_number, take_number};

use crate::arguments::Arguments;
use crate::error::{Error, Result, shown};
use crate::limits::RETURNED_COUNT_MAX;
use crate::schema::Schema;
use crate::sum::ExactSum;
use crate::wire::{put_list, take_list};

/// The name of the option, and of a group's value.
pub(crate) const TALLY: &str = "TALLY";

/// The positions of the fields that `TALLY` names.
#[derive(Debug)]
pub(crate) struct TalliedFields {
    /// The fields that the documents are grouped by.
    pub(crate) keys: Vec<usize>,
    /// The fields whose numbers are aggregated.
    pub(crate) measures: Vec<usize>,
}

/// The count, sum, minimum and maximum of some documents' numbers in one field.
#[derive(Clone, Debug)]
pub(crate) struct Measure {
    pub(crate) count: u64,
    pub(crate) sum: ExactSum,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

/// The partial aggregates of some documents of one group.
#[derive(Debug)]
pub(crate) struct Tally {
    pub(crate) document_count: u64,
    pub(crate) measures: Vec<Measure>,
}

impl TalliedFields {
    /// Parses the arguments that follow the option's name.
    pub(crate) fn parse(args: &mut Arguments<'_>, schema: &Schema) -> Result<Self> {
        let position_of = |name: &&[u8]| {
            let unknown = || Error::Argument(format!("Unknown field `{}`", shown(name)));
            schema.find(name).map(|(position, _)| position).ok_or_else(unknown)
        };
        let mut list = || -> Result<Vec<usize>> {
            args.list(TALLY, RETURNED_COUNT_MAX)?.iter().map(position_of).collect()
        };
        Ok(Self { keys: list()?, measures: list()? })
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = usize> {
        self.keys.iter().chain(&self.measures).copied()
    }
}

impl Measure {
    fn new() -> Self {
        Self { count: 0, sum: ExactSum::default(), min: f64::INFINITY, max: f64::NEG_INFINITY }
    }

    fn add(&mut self, number: f64) {
        self.count += 1;
        self.sum.add(number);
        self.min = self.min.min(number);
        self.max = self.max.max(number);
    }

    /// Decodes a measure from the front of `bytes`, and merges it into this one.
    fn add_from(&mut self, bytes: &mut &[u8]) -> Option<()> {
        let take_float = |bytes: &mut &[u8]| take_number(bytes).map(f64::from_bits);
        self.count = self.count.checked_add(take_number(bytes)?)?;
        self.min = self.min.min(take_float(bytes)?);
        self.max = self.max.max(take_float(bytes)?);
        take_list(bytes, take_float)?.into_iter().for_each(|term| self.sum.add(term));
        Some(())
    }
}

impl Tally {
    pub(crate) fn new(measure_count: usize) -> Self {
        Self { document_count: 0, measures: vec![Measure::new(); measure_count] }
    }

    /// Returns about how many bytes of memory the tally holds.
    pub(crate) fn memory_len(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.measures)
    }

    /// Adds a document, with the number that it has for each measure.
    pub(crate) fn add(&mut self, numbers: impl Iterator<Item = Option<f64>>) {
        self.document_count += 1;
        for (measure, number) in self.measures.iter_mut().zip(numbers) {
            if let Some(number) = number {
                measure.add(number);
            }
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_number(self.document_count, out);
        for Measure { count, sum, min, max } in &self.measures {
            [*count, min.to_bits(), max.to_bits()].into_iter().for_each(|it| put_number(it, out));
            let terms = Vec::from_iter(sum.terms());
            put_list(&terms, out, |term, out| put_number(term.to_bits(), out));
        }
    }

    /// Decodes a tally from the front of `bytes`, and merges it into this one.
    pub(crate) fn add_from(&mut self, bytes: &mut &[u8]) -> Option<()> {
        self.document_count = self.document_count.checked_add(take_number(bytes)?)?;
        self.measures.iter_mut().try_for_each(|measure| measure.add_from(bytes))
    }
}
