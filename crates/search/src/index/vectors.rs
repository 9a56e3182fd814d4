//! Stores the vectors of one field, and computes their distances from a query's vector.

use std::ops::Range;

use smallvec::SmallVec;

use super::DocumentId;
use super::column::Column;
use crate::schema::{Metric, VectorKind};
use crate::vector::{Floats, NumberType};

/// The approximate count of numbers in one block of the matrix. The matrix grows by blocks, so it
/// never copies much.
const BLOCK_LEN: usize = 1 << 18;

/// The vectors of one field, as the rows of a matrix.
#[derive(Debug)]
pub(super) struct Vectors {
    metric: Metric,
    number_type: NumberType,
    dimension: usize,
    /// The number of rows in one block.
    block_row_count: usize,
    blocks: Vec<Floats>,
    row_count: usize,
    free_rows: Vec<usize>,
    /// The rows of each document.
    rows: Column<SmallVec<usize, 1>>,
}

impl Vectors {
    pub(super) fn new(kind: &VectorKind) -> Self {
        Self {
            metric: kind.metric,
            number_type: kind.number_type,
            dimension: kind.dimension,
            block_row_count: BLOCK_LEN.div_ceil(kind.dimension),
            blocks: Vec::new(),
            row_count: 0,
            free_rows: Vec::new(),
            rows: Column::default(),
        }
    }

    /// Returns the block of a row, and the range of the row's numbers in that block.
    #[inline]
    fn place_of(&self, row: usize) -> (usize, Range<usize>) {
        let start = row % self.block_row_count * self.dimension;
        (row / self.block_row_count, start..start + self.dimension)
    }

    /// Stores the vector at `start` of `numbers` in a free row or a new one, and returns that row.
    fn add_row(&mut self, numbers: &Floats, start: usize) -> usize {
        let row = self.free_rows.pop().unwrap_or(self.row_count);
        self.row_count = self.row_count.max(row + 1);
        let (index, range) = self.place_of(row);
        if index == self.blocks.len() {
            // Only the first block begins small, so that a small index stays small.
            let len = if index == 0 { 0 } else { self.block_row_count * self.dimension };
            self.blocks.push(Floats::with_capacity(self.number_type, len));
        }
        let Some(block) = self.blocks.get_mut(index) else { unreachable!("it was added") };
        block.put(range.start, numbers, start..start + self.dimension);
        row
    }

    /// Adds a document's vectors, which are concatenated in `numbers`.
    pub(super) fn insert(&mut self, id: DocumentId, numbers: &Floats) {
        let starts = (0..numbers.count()).step_by(self.dimension);
        let rows = starts.map(|start| self.add_row(numbers, start)).collect();
        self.rows.set(id, rows);
    }

    pub(super) fn remove(&mut self, id: DocumentId) {
        self.free_rows.extend(self.rows.take(id));
    }

    /// Returns how many numbers the vectors of a document have together.
    pub(super) fn number_count(&self, id: DocumentId) -> usize {
        self.rows.get(id).map_or(0, |rows| rows.len() * self.dimension)
    }

    /// Returns the distance to the nearest vector of a document, if it has any.
    pub(super) fn distance(&self, id: DocumentId, origin: &Floats) -> Option<f64> {
        let distance_to = |row: &usize| {
            let (index, range) = self.place_of(*row);
            self.blocks.get(index)?.distance(range, origin, self.metric)
        };
        self.rows.get(id)?.iter().filter_map(distance_to).min_by(f64::total_cmp)
    }

    pub(super) fn memory_len(&self) -> usize {
        let number_len = self.number_type.len().max(size_of::<f32>());
        let row_len = self.dimension * number_len + size_of::<usize>();
        self.rows.memory_len() + self.row_count * row_len
    }
}
