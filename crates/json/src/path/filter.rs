//! Evaluates a JSONPath filter, such as `?(@.id == 1)`, for one value.
//!
//! As in Redis 8, a query in a comparison stands for all its matches. `==`, `<` and `=~` hold if
//! they hold for any pair of values, and `!=` holds if no pair is equal. Values of different types
//! are not equal.

use std::cmp::Ordering;

use super::pattern::Pattern;
use super::select::{self, Matches};
use super::syntax::{Comparison, Filter, Operand, Query};
use crate::arithmetic;
use crate::cost::{Cost, Meter};
use crate::error::Error;
use crate::value::Value;

/// The context in which a filter is evaluated for one value.
pub(super) struct Test<'v, 'm> {
    /// What `$` stands for.
    pub(super) root: &'v Value<'v>,
    /// What `@` stands for.
    pub(super) current: &'v Value<'v>,
    pub(super) meter: &'m mut dyn Meter,
}

impl<'v> Test<'v, '_> {
    pub(super) fn passes(&mut self, filter: &'v Filter) -> Result<bool, Error> {
        self.meter.spend(Cost::steps(1))?;
        match filter {
            Filter::Any(filters) => self.has_outcome(filters, true),
            Filter::All(filters) => Ok(!self.has_outcome(filters, false)?),
            Filter::Not(filter) => Ok(!self.passes(filter)?),
            Filter::Exists(query) => Ok(self.matches(query)?.values().next().is_some()),
            Filter::Compare(left, comparison, right) => self.compare(left, *comparison, right),
            Filter::Matches(text, pattern) => {
                let texts = self.values(text)?;
                self.has_pattern(&texts, pattern)
            }
            Filter::MatchesQuery(text, query) => {
                let texts = self.values(text)?;
                for source in self.matches(query)?.values().filter_map(Value::as_str) {
                    if let Some(pattern) = Pattern::compile(source, self.meter)?
                        && self.has_pattern(&texts, &pattern)?
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }

    /// Returns whether any of the filters has this outcome. Stops at the first that does.
    fn has_outcome(&mut self, filters: &'v [Filter], outcome: bool) -> Result<bool, Error> {
        for filter in filters {
            if self.passes(filter)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn compare(
        &mut self,
        left: &'v Operand,
        comparison: Comparison,
        right: &'v Operand,
    ) -> Result<bool, Error> {
        if comparison == Comparison::NotEqual {
            return Ok(!self.compare(left, Comparison::Equal, right)?);
        }
        // Compare two single values directly, without building lists. This is the usual case, as in
        // `@.id == 1`.
        if left.is_singular() && right.is_singular() {
            let pair = self.only_value(left)?.zip(self.only_value(right)?);
            return pair.map_or(Ok(false), |(one, other)| self.holds(one, comparison, other));
        }
        let right_values = self.values(right)?;
        for one in self.values(left)? {
            for other in &right_values {
                if self.holds(one, comparison, other)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn holds(
        &mut self,
        left: &Value<'_>,
        comparison: Comparison,
        right: &Value<'_>,
    ) -> Result<bool, Error> {
        self.meter.spend(Cost::steps(left.step_count()))?;
        Ok(comparison.holds(left, right))
    }

    /// Returns whether a pattern matches any of the values that are strings.
    fn has_pattern(&mut self, values: &[&Value<'_>], pattern: &Pattern) -> Result<bool, Error> {
        self.meter.spend(Cost::steps(values.len()))?;
        for text in values.iter().filter_map(|value| value.as_str()) {
            if pattern.is_in(text, self.meter)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn matches(&mut self, query: &Query) -> Result<Matches<'v, 'v>, Error> {
        select::matches(&query.segments, self.start_of(query), self.root, self.meter)
    }

    fn start_of(&self, query: &Query) -> &'v Value<'v> {
        if query.is_from_root { self.root } else { self.current }
    }

    /// Returns the value of a singular operand, if it has one.
    fn only_value(&mut self, operand: &'v Operand) -> Result<Option<&'v Value<'v>>, Error> {
        let query = match operand {
            Operand::Literal(value) => return Ok(Some(value)),
            Operand::Query(query) => query,
        };
        let mut value = self.start_of(query);
        for segment in &query.segments {
            let index = segment.child_index(value, self.meter)?;
            let Some(child) = index.and_then(|index| value.child(index)) else { return Ok(None) };
            value = child;
        }
        Ok(Some(value))
    }

    fn values(&mut self, operand: &'v Operand) -> Result<Vec<&'v Value<'v>>, Error> {
        match operand {
            Operand::Literal(value) => Ok(vec![value]),
            Operand::Query(query) => Ok(self.matches(query)?.values().collect()),
        }
    }
}

impl Comparison {
    fn holds(self, left: &Value<'_>, right: &Value<'_>) -> bool {
        match self {
            Self::Equal => are_equal(left, right),
            Self::NotEqual => !are_equal(left, right),
            Self::Less => order(left, right).is_some_and(Ordering::is_lt),
            Self::LessOrEqual => order(left, right).is_some_and(Ordering::is_le),
            Self::Greater => order(left, right).is_some_and(Ordering::is_gt),
            Self::GreaterOrEqual => order(left, right).is_some_and(Ordering::is_ge),
        }
    }
}

/// Orders two values of one type. Arrays and objects have no order.
fn order(left: &Value<'_>, right: &Value<'_>) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, Value::Null) => Some(Ordering::Equal),
        (Value::Bool(left), Value::Bool(right)) => Some(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => arithmetic::compare(left, right),
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        _ => None,
    }
}

/// Returns whether two values are equal. Unlike `Value`'s `==`, this treats 1 and 1.0 as equal.
fn are_equal(left: &Value<'_>, right: &Value<'_>) -> bool {
    match (left, right) {
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(a, b)| are_equal(a, b))
        }
        (Value::Object(left), Value::Object(right)) => {
            left.len() == right.len()
                && left.iter().all(|(name, a)| right.get(&**name).is_some_and(|b| are_equal(a, b)))
        }
        _ => order(left, right) == Some(Ordering::Equal),
    }
}
