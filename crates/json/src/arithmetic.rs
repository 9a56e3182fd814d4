//! Compares and combines JSON numbers. Operations on two integers are exact, and all others use
//! doubles.

use std::cmp::Ordering;

use serde_json::Number;

use crate::error::Error;

/// An arithmetic operation on two numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// Their sum.
    Add,
    /// Their product.
    Multiply,
    /// The first to the power of the second.
    Power,
}

impl Operator {
    /// Combines two numbers.
    ///
    /// # Errors
    /// JSON cannot represent the result, or an integer would be rounded.
    pub fn apply(self, left: &Number, right: &Number) -> Result<Number, Error> {
        let result = match (left.as_i128(), right.as_i128()) {
            // Use exact integers, except for a negative power, whose result is a fraction.
            (Some(left), Some(right)) if self != Self::Power || right >= 0 => {
                self.on_integers(left, right).and_then(Number::from_i128)
            }
            _ => left
                .as_f64()
                .zip(right.as_f64())
                .and_then(|(left, right)| Number::from_f64(self.on_doubles(left, right))),
        };
        result.ok_or(Error::Overflow)
    }

    fn on_integers(self, left: i128, right: i128) -> Option<i128> {
        match self {
            Self::Add => left.checked_add(right),
            Self::Multiply => left.checked_mul(right),
            Self::Power => left.checked_pow(right.try_into().ok()?),
        }
    }

    fn on_doubles(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Add => left + right,
            Self::Multiply => left * right,
            Self::Power => left.powf(right),
        }
    }
}

/// Orders two numbers by their values, so that 1 equals 1.0.
pub(crate) fn compare(left: &Number, right: &Number) -> Option<Ordering> {
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}
