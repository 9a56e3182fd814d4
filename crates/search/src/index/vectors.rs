//! The vectors of one field, and exact distances.
//!
//! A search is limited by the speed of memory, so the compiler's own vector instructions suffice.
//! The order of the additions is fixed, so all servers compute the same distance.

use std::ops::Range;

use smallvec::SmallVec;

use super::DocumentId;
use super::column::Column;
use crate::schema::{Metric, VectorKind};

/// The sums that are kept apart, so that the processor adds them at the same time.
const LANE_COUNT: usize = 32;

/// About the numbers of one block of the matrix. It grows by blocks, so it never copies much.
const BLOCK_LEN: usize = 1 << 18;

/// The vectors of one field, as the rows of a matrix. For the cosine they have the length 1.
#[derive(Debug)]
pub(super) struct Vectors {
    metric: Metric,
    dimension: usize,
    /// The rows of one block.
    block_row_count: usize,
    blocks: Vec<Vec<f32>>,
    row_count: usize,
    free_rows: Vec<usize>,
    /// The rows of each document.
    rows: Column<SmallVec<usize, 1>>,
}

/// Returns the sum of `term` over the pairs of numbers.
#[inline]
fn sum_of(one: &[f32], other: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (one_chunks, one_rest) = one.as_chunks::<LANE_COUNT>();
    let (other_chunks, other_rest) = other.as_chunks::<LANE_COUNT>();
    let mut sums = [0.0; LANE_COUNT];
    for (one, other) in one_chunks.iter().zip(other_chunks) {
        for ((sum, one), other) in sums.iter_mut().zip(one).zip(other) {
            *sum += term(*one, *other);
        }
    }
    let rest = one_rest.iter().zip(other_rest).map(|(one, other)| term(*one, *other));
    sums.into_iter().chain(rest).sum()
}

impl Vectors {
    pub(super) fn new(kind: &VectorKind) -> Self {
        Self {
            metric: kind.metric,
            dimension: kind.dimension,
            block_row_count: BLOCK_LEN.div_ceil(kind.dimension),
            blocks: Vec::new(),
            row_count: 0,
            free_rows: Vec::new(),
            rows: Column::default(),
        }
    }

    /// Returns the block of a row, and the row's numbers in it.
    #[inline]
    fn place_of(&self, row: usize) -> (usize, Range<usize>) {
        let start = row % self.block_row_count * self.dimension;
        (row / self.block_row_count, start..start + self.dimension)
    }

    /// Stores a vector in a free row or a new one, and returns that row.
    fn add_row(&mut self, vector: &[f32]) -> usize {
        let row = self.free_rows.pop().unwrap_or(self.row_count);
        self.row_count = self.row_count.max(row + 1);
        let (index, range) = self.place_of(row);
        if index == self.blocks.len() {
            // Only the first block begins small, so that a small index stays small.
            let len = if index == 0 { 0 } else { self.block_row_count * self.dimension };
            self.blocks.push(Vec::with_capacity(len));
        }
        let Some(block) = self.blocks.get_mut(index) else { unreachable!("it was added") };
        match block.get_mut(range) {
            Some(numbers) => numbers.copy_from_slice(vector),
            None => block.extend_from_slice(vector),
        }
        row
    }

    /// Adds a document's vectors, which come one behind the other.
    pub(super) fn insert(&mut self, id: DocumentId, numbers: &[f32]) {
        let rows = numbers.chunks_exact(self.dimension).map(|it| self.add_row(it)).collect();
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
    pub(super) fn distance(&self, id: DocumentId, origin: &[f32]) -> Option<f32> {
        let distance_to = |vector: &[f32]| {
            let distance = match self.metric {
                Metric::L2 => sum_of(vector, origin, |one, other| (one - other) * (one - other)),
                Metric::InnerProduct => 1.0 - sum_of(vector, origin, |one, other| one * other),
                // Rounding can take the cosine beyond 1.
                Metric::Cosine => (1.0 - sum_of(vector, origin, |one, other| one * other)).max(0.0),
            };
            // Huge products of both signs overflow.
            if distance.is_nan() { f32::INFINITY } else { distance }
        };
        let vector_in = |row: &usize| {
            let (index, range) = self.place_of(*row);
            self.blocks.get(index)?.get(range)
        };
        self.rows.get(id)?.iter().filter_map(vector_in).map(distance_to).min_by(f32::total_cmp)
    }

    pub(super) fn memory_len(&self) -> usize {
        let row_len = self.dimension * size_of::<f32>() + size_of::<usize>();
        self.rows.memory_len() + self.row_count * row_len
    }
}
