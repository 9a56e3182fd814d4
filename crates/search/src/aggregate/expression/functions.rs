//! The functions that an expression can call, besides `exists` and `case`.

use std::ops::RangeInclusive;

use jiff::civil::DateTime;

use super::{number_in, texts, times};
use crate::aggregate::meter::Meter;
use crate::aggregate::value::Value;
use crate::error::{Error, Result};

/// A function that expressions can call.
#[derive(Debug)]
pub(in crate::aggregate) struct Function {
    name: &'static str,
    body: Body,
}

#[derive(Debug)]
enum Body {
    /// A function of one number. Any other value gives `nan`.
    Number(fn(f64) -> f64),
    /// A function of a time in UTC, given in seconds since 1970. Any other value gives null.
    Time(fn(DateTime) -> f64),
    /// A function of any values, with the allowed numbers of arguments. The function itself charges
    /// the memory of its result to the meter.
    Values(RangeInclusive<usize>, fn(&[Value], &mut Meter<'_>) -> Result<Value>),
}

const fn function(name: &'static str, body: Body) -> Function {
    Function { name, body }
}

static FUNCTIONS: &[Function] = &[
    function("abs", Body::Number(f64::abs)),
    function("ceil", Body::Number(f64::ceil)),
    function("exp", Body::Number(f64::exp)),
    function("floor", Body::Number(f64::floor)),
    function("log", Body::Number(f64::ln)),
    function("log2", Body::Number(f64::log2)),
    function("sqrt", Body::Number(f64::sqrt)),
    function("to_number", Body::Values(1..=1, to_number)),
    function("contains", Body::Values(2..=2, texts::contains)),
    function("format", Body::Values(1..=usize::MAX, texts::format)),
    function("lower", Body::Values(1..=1, texts::lower)),
    function("split", Body::Values(1..=3, texts::split)),
    function("startswith", Body::Values(2..=2, texts::starts_with)),
    function("strlen", Body::Values(1..=1, texts::len)),
    function("substr", Body::Values(3..=3, texts::substring)),
    function("to_str", Body::Values(1..=1, texts::to_text)),
    function("upper", Body::Values(1..=1, texts::upper)),
    function("minute", Body::Time(times::start_of_minute)),
    function("hour", Body::Time(times::start_of_hour)),
    function("day", Body::Time(times::start_of_day)),
    function("month", Body::Time(times::start_of_month)),
    function("dayofweek", Body::Time(|time| time.weekday().to_sunday_zero_offset().into())),
    function("dayofmonth", Body::Time(|time| time.day().into())),
    function("dayofyear", Body::Time(|time| (time.day_of_year() - 1).into())),
    function("monthofyear", Body::Time(|time| (time.month() - 1).into())),
    function("year", Body::Time(|time| time.year().into())),
    function("parsetime", Body::Values(2..=2, times::parse)),
    function("timefmt", Body::Values(1..=2, times::format)),
];

impl Function {
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        FUNCTIONS.iter().find(|function| function.name == name)
    }

    pub(super) fn takes(&self, arg_count: usize) -> bool {
        match &self.body {
            Body::Number(_) | Body::Time(_) => arg_count == 1,
            Body::Values(counts, _) => counts.contains(&arg_count),
        }
    }

    pub(super) fn call(&self, args: &[Value], meter: &mut Meter<'_>) -> Result<Value> {
        let number = || args.first().and_then(Value::to_number);
        match &self.body {
            Body::Number(function) => Ok(Value::Number(number().map_or(f64::NAN, function))),
            Body::Time(function) => {
                let time = number().filter(|seconds| *seconds >= 0.0).and_then(times::civil);
                Ok(time.map(function).map_or(Value::Null, Value::Number))
            }
            Body::Values(_, function) => function(args, meter).map_err(|error| match error {
                Error::Argument(problem) => Error::Argument(format!("{}(): {problem}", self.name)),
                other => other,
            }),
        }
    }
}

fn to_number(args: &[Value], _: &mut Meter<'_>) -> Result<Value> {
    number_in(args.first().unwrap_or(&Value::Null)).map(Value::Number)
}
