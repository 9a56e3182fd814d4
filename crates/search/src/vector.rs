//! The number formats of vectors, and exact distances between vectors.
//!
//! Memory bandwidth limits a search, so the compiler's auto-vectorization suffices. The order of
//! the additions is fixed, so all servers compute the same distance.

use std::iter::Sum;
use std::ops::{AddAssign, Mul, Range, Sub};

use half::{bf16, f16};

use crate::schema::{Metric, VectorKind};

/// The number of independent partial sums, which the processor can add in parallel.
const LANE_COUNT: usize = 32;

/// The type of a vector's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberType {
    /// IEEE 754's binary16.
    Float16,
    /// The upper half of binary32.
    BFloat16,
    /// IEEE 754's binary32.
    Float32,
    /// IEEE 754's binary64.
    Float64,
}

/// The numbers of one or more vectors, concatenated. For the cosine metric, the vectors are
/// normalized to length 1.
#[derive(Clone, Debug)]
pub enum Floats {
    /// Vectors of `FLOAT32`. The 16-bit types are stored this way too, because few processors
    /// compute with them.
    Single(Vec<f32>),
    /// Vectors of `FLOAT64`.
    Double(Vec<f64>),
}

/// A float type in which distances are computed.
trait Float:
    Copy + From<u8> + Into<f64> + AddAssign + Sub<Output = Self> + Mul<Output = Self> + Sum
{
}

impl Float for f32 {}
impl Float for f64 {}

/// Rounds a number to 32 bits.
#[expect(clippy::cast_possible_truncation, reason = "that is its purpose")]
pub(crate) fn narrow(number: f64) -> f32 {
    number as f32
}

/// Decodes numbers of `LEN` bytes each. Returns `None` if bytes are left over.
fn decode<const LEN: usize, T: Into<f64>>(
    bytes: &[u8],
    number_in: impl Fn([u8; LEN]) -> T,
) -> Option<Vec<f64>> {
    let (numbers, []) = bytes.as_chunks() else { return None };
    Some(numbers.iter().map(|number| number_in(*number).into()).collect())
}

impl NumberType {
    pub(crate) const ALL: [Self; 4] = [Self::Float16, Self::BFloat16, Self::Float32, Self::Float64];

    /// Returns the type's name in `FT.CREATE`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Float16 => "FLOAT16",
            Self::BFloat16 => "BFLOAT16",
            Self::Float32 => "FLOAT32",
            Self::Float64 => "FLOAT64",
        }
    }

    /// Returns the bytes of one number, as clients send it.
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Float16 | Self::BFloat16 => 2,
            Self::Float32 => 4,
            Self::Float64 => 8,
        }
    }

    /// Returns the nearest number of this type.
    #[inline]
    fn round(self, number: f64) -> f64 {
        match self {
            Self::Float16 => f16::from_f32(narrow(number)).into(),
            Self::BFloat16 => bf16::from_f32(narrow(number)).into(),
            Self::Float32 => narrow(number).into(),
            Self::Float64 => number,
        }
    }

    /// Rounds a distance to the precision in which distances are computed.
    pub(crate) fn round_distance(self, distance: f64) -> f64 {
        if self == Self::Float64 { distance } else { narrow(distance).into() }
    }
}

impl Floats {
    /// Returns an empty buffer with capacity for `count` numbers.
    pub(crate) fn with_capacity(number_type: NumberType, count: usize) -> Self {
        match number_type {
            NumberType::Float64 => Self::Double(Vec::with_capacity(count)),
            _ => Self::Single(Vec::with_capacity(count)),
        }
    }

    /// Decodes a vector of little-endian floats. Returns `None` if it does not fit the field.
    pub(crate) fn from_bytes(bytes: &[u8], kind: &VectorKind) -> Option<Self> {
        if bytes.len() != kind.dimension * kind.number_type.len() {
            return None;
        }
        let numbers = match kind.number_type {
            NumberType::Float16 => decode(bytes, f16::from_le_bytes),
            NumberType::BFloat16 => decode(bytes, bf16::from_le_bytes),
            NumberType::Float32 => decode(bytes, f32::from_le_bytes),
            NumberType::Float64 => decode(bytes, f64::from_le_bytes),
        };
        Self::from_numbers(numbers?, kind)
    }

    /// Converts a vector to the form that the index stores. Returns `None` if it does not fit the
    /// field.
    pub(crate) fn from_numbers(mut numbers: Vec<f64>, kind: &VectorKind) -> Option<Self> {
        let number_type = kind.number_type;
        numbers.iter_mut().for_each(|number| *number = number_type.round(*number));
        if numbers.len() != kind.dimension || !numbers.iter().all(|number| number.is_finite()) {
            return None;
        }
        if kind.metric == Metric::Cosine {
            let length = numbers.iter().map(|number| number * number).sum::<f64>().sqrt();
            if length > 0.0 {
                numbers.iter_mut().for_each(|it| *it = number_type.round(*it / length));
            }
        }
        Some(match number_type {
            NumberType::Float64 => Self::Double(numbers),
            _ => Self::Single(numbers.into_iter().map(narrow).collect()),
        })
    }

    /// Returns the count of numbers.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Single(numbers) => numbers.len(),
            Self::Double(numbers) => numbers.len(),
        }
    }

    /// Copies a range of `other`'s numbers to the index `start`, which may be the end.
    pub(crate) fn put(&mut self, start: usize, other: &Self, range: Range<usize>) {
        fn put<T: Copy>(own: &mut Vec<T>, start: usize, numbers: Option<&[T]>) {
            let numbers = numbers.unwrap_or_default();
            match own.get_mut(start..start + numbers.len()) {
                Some(old) => old.copy_from_slice(numbers),
                None => own.extend_from_slice(numbers),
            }
        }
        match (self, other) {
            (Self::Single(own), Self::Single(other)) => put(own, start, other.get(range)),
            (Self::Double(own), Self::Double(other)) => put(own, start, other.get(range)),
            _ => unreachable!("the vectors of a field have one type"),
        }
    }

    /// Returns the distance between `origin` and the vector in a range of these numbers.
    #[inline]
    pub(crate) fn distance(
        &self,
        range: Range<usize>,
        origin: &Self,
        metric: Metric,
    ) -> Option<f64> {
        Some(match (self, origin) {
            (Self::Single(own), Self::Single(origin)) => distance(own.get(range)?, origin, metric),
            (Self::Double(own), Self::Double(origin)) => distance(own.get(range)?, origin, metric),
            _ => unreachable!("the vectors of a field have one type"),
        })
    }
}

/// Returns the sum of `term` over the pairs of numbers.
#[inline]
fn sum_of<T: Float>(one: &[T], other: &[T], term: impl Fn(T, T) -> T) -> T {
    let (one_chunks, one_rest) = one.as_chunks::<LANE_COUNT>();
    let (other_chunks, other_rest) = other.as_chunks::<LANE_COUNT>();
    let mut sums = [T::from(0); LANE_COUNT];
    for (one, other) in one_chunks.iter().zip(other_chunks) {
        for ((sum, one), other) in sums.iter_mut().zip(one).zip(other) {
            *sum += term(*one, *other);
        }
    }
    let rest = one_rest.iter().zip(other_rest).map(|(one, other)| term(*one, *other));
    sums.into_iter().chain(rest).sum()
}

fn distance<T: Float>(one: &[T], other: &[T], metric: Metric) -> f64 {
    let by_product = || -> f64 { (T::from(1) - sum_of(one, other, |a, b| a * b)).into() };
    let distance = match metric {
        Metric::L2 => sum_of(one, other, |a, b| (a - b) * (a - b)).into(),
        Metric::InnerProduct => by_product(),
        // Clamp the distance at 0, because rounding can push the cosine above 1.
        Metric::Cosine => by_product().max(0.0),
    };
    // Treat NaN as infinitely far. It arises when huge products of both signs overflow to opposite
    // infinities.
    if distance.is_nan() { f64::INFINITY } else { distance }
}
