//! Parses the expressions of `APPLY` and `FILTER`, and evaluates them for a row.
//!
//! | file | what it does |
//! |---|---|
//! | `parser` | turns a text into a tree |
//! | `functions` | the table of functions, and the numeric functions |
//! | `texts`, `times` | the string functions, and the time functions |
//!
//! **Owns** no state.
//!
//! **May call** `meter`, `table` and `value`.

mod functions;
mod parser;
mod texts;
mod times;

use std::cmp::Ordering;

use super::meter::Meter;
use super::table::{Column, Row};
use super::value::Value;
use crate::error::{Error, Result, shown};
use functions::Function;

/// A parsed expression.
#[derive(Debug)]
pub(super) enum Expression {
    Literal(Value),
    /// A property, with its name for errors.
    Property(Column, Box<[u8]>),
    Not(Box<Expression>),
    /// A chain of operations, applied from left to right. It is flat, so that a long chain does not
    /// make a deep tree.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    /// `exists`, the only function that may name a property which the row lacks.
    Exists(Box<Expression>),
    /// `case`: a condition, and the two results, of which only one is evaluated.
    Case(Box<[Expression; 3]>),
    Call(&'static Function, Vec<Expression>),
}

/// An operator between two values.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    /// An ordering comparison. It holds if the function accepts the `Ordering` of the two values.
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

impl Expression {
    pub(super) fn evaluate(&self, row: &Row, meter: &mut Meter<'_>) -> Result<Value> {
        let value = self.value(row, meter);
        meter.free_temporaries();
        value
    }

    fn value(&self, row: &Row, meter: &mut Meter<'_>) -> Result<Value> {
        let value = match self {
            Self::Literal(value) => value.clone(),
            Self::Property(column, name) => row.get(*column).ok_or_else(|| missing(name))?.clone(),
            Self::Not(inner) => Value::from_bool(!inner.value(row, meter)?.is_true()),
            Self::Chain(first, rest) => {
                let mut value = first.value(row, meter)?;
                for (operator, operand) in rest {
                    value = operator.apply(&value, || operand.value(row, meter))?;
                }
                value
            }
            Self::Exists(inner) => Value::from_bool(match &**inner {
                Self::Property(column, _) => row.get(*column).is_some(),
                other => other.value(row, meter)? != Value::Null,
            }),
            Self::Case(parts) => {
                let [condition, then, otherwise] = &**parts;
                let is_met = condition.value(row, meter)?.is_true();
                if is_met { then.value(row, meter)? } else { otherwise.value(row, meter)? }
            }
            Self::Call(function, args) => {
                let args = args.iter().map(|arg| arg.value(row, meter));
                function.call(&args.collect::<Result<Vec<_>>>()?, meter)?
            }
        };
        // Charge the meter for the work of whatever uses this value, which reads it about once.
        meter.work(value.memory_len())?;
        Ok(value)
    }
}

/// Returns the error for a missing property. It has Redis's wording, because client libraries match
/// on it.
fn missing(name: &[u8]) -> Error {
    let name = shown(name);
    Error::Argument(format!("{name}: has no value, consider using EXISTS if applicable"))
}

fn number_in(value: &Value) -> Result<f64> {
    value.to_number().ok_or_else(|| {
        let what = match value {
            Value::Null => "null".to_owned(),
            Value::List(_) => "a list".to_owned(),
            _ => format!("`{}`", shown(&value.to_text())),
        };
        Error::Argument(format!("an expression needs a number, and has {what}"))
    })
}

/// Compares two values. A text that is compared with a number must parse as a number, and `nan` is
/// unordered.
fn compare(left: &Value, right: &Value) -> Result<Option<Ordering>> {
    match (left, right) {
        (Value::Number(_), Value::Number(_) | Value::Text(_))
        | (Value::Text(_), Value::Number(_)) => {
            Ok(number_in(left)?.partial_cmp(&number_in(right)?))
        }
        _ => Ok(Some(left.cmp(right))),
    }
}

fn are_equal(left: &Value, right: &Value) -> bool {
    matches!(compare(left, right), Ok(Some(Ordering::Equal)))
}

impl Operator {
    /// Applies the operator. `&&` and `||` evaluate their right side only if they need it.
    fn apply(self, left: &Value, right: impl FnOnce() -> Result<Value>) -> Result<Value> {
        let holds = match self {
            Self::Or => left.is_true() || right()?.is_true(),
            Self::And => left.is_true() && right()?.is_true(),
            Self::Equal => are_equal(left, &right()?),
            Self::Unequal => !are_equal(left, &right()?),
            Self::Order(accepts) => compare(left, &right()?)?.is_some_and(accepts),
            Self::Arithmetic(operation) => {
                return Ok(Value::Number(operation(number_in(left)?, number_in(&right()?)?)));
            }
        };
        Ok(Value::from_bool(holds))
    }
}
