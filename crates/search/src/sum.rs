//! A sum of doubles that does not depend on their order, so it is the same for any placement.
//!
//! This is Shewchuk's algorithm ("Adaptive Precision Floating-Point Arithmetic", 1997), as in
//! Python's `math.fsum`. The exact sum is kept as doubles whose bits do not overlap: usually one or
//! two, and never more than 40. The result can depend on the order only if an intermediate sum
//! overflows.

use smallvec::SmallVec;

/// An exact sum.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExactSum {
    /// The finite parts, the smallest first.
    parts: SmallVec<f64, 2>,
    /// The sum of all values that are not finite, or 0.
    rest: f64,
}

/// Returns the rounded sum of two numbers, and its rounding error.
fn two_sum(one: f64, other: f64) -> (f64, f64) {
    let (large, small) = if one.abs() < other.abs() { (other, one) } else { (one, other) };
    let sum = large + small;
    (sum, small - (sum - large))
}

impl ExactSum {
    pub(crate) fn add(&mut self, number: f64) {
        let mut carry = number;
        self.parts.retain_mut(|part| {
            if carry.is_finite() {
                (carry, *part) = two_sum(carry, *part);
            }
            *part != 0.0 && part.is_finite()
        });
        if carry.is_finite() {
            self.parts.push(carry);
        } else {
            self.rest += carry;
        }
    }

    /// Returns numbers that add up to exactly this sum.
    pub(crate) fn terms(&self) -> impl Iterator<Item = f64> {
        self.parts.iter().copied().chain([self.rest]).filter(|term| *term != 0.0)
    }

    /// Returns the double that is nearest to the sum.
    pub(crate) fn total(&self) -> f64 {
        if self.rest != 0.0 {
            return self.rest;
        }
        let mut parts = self.parts.iter().rev().copied();
        let mut total = 0.0;
        let mut error = 0.0;
        while error == 0.0
            && let Some(part) = parts.next()
        {
            (total, error) = two_sum(total, part);
        }
        // If the error is half a unit in the last place, the next part decides the direction of
        // rounding.
        let pulls_further = parts.next().is_some_and(|next| (next < 0.0) == (error < 0.0));
        let further = total + 2.0 * error;
        if pulls_further && further - total == 2.0 * error { further } else { total }
    }
}

impl FromIterator<f64> for ExactSum {
    fn from_iter<I: IntoIterator<Item = f64>>(numbers: I) -> Self {
        let mut sum = Self::default();
        numbers.into_iter().for_each(|number| sum.add(number));
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_the_nearest_double_in_any_order_and_from_any_parts() {
        let mut random = fastrand::Rng::with_seed(195);
        for _ in 0..2000 {
            let integer = |_| i128::from(random.i8(..)) << random.u32(0..110);
            let integers: Vec<_> = (0..12).map(integer).collect();
            let sum_of = |some: &[i128]| ExactSum::from_iter(some.iter().map(|it| *it as f64));
            let (front, back) = integers.split_at(random.usize(..12));
            let joined = ExactSum::from_iter(sum_of(back).terms().chain(sum_of(front).terms()));
            let expected = integers.iter().sum::<i128>() as f64;
            assert_eq!([sum_of(&integers).total(), joined.total()], [expected; 2], "{integers:?}");
        }
    }

    #[test]
    fn an_infinite_term_or_an_overflow_determines_the_sum() {
        let total = |numbers: [f64; 3]| ExactSum::from_iter(numbers).total();
        assert_eq!(total([1.0, f64::INFINITY, 2.0]), f64::INFINITY);
        assert_eq!(total([f64::MIN, f64::MIN, 2.0]), f64::NEG_INFINITY);
        assert!(total([f64::NEG_INFINITY, 1.0, f64::INFINITY]).is_nan());
    }
}
