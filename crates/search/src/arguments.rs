//! A cursor over a command's arguments, which consumes them from the front.

use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::error::{Error, Result, shown};

/// The arguments that are not read yet.
pub(crate) struct Arguments<'a>(pub(crate) &'a [&'a [u8]]);

/// Parses a whole text as a number.
pub(crate) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Parses a number. Infinities are allowed, but NaN is not, because it has no order.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    // The addition turns -0 into 0.
    parse::<f64>(text).filter(|number| !number.is_nan()).map(|number| number + 0.0)
}

impl<'a> Arguments<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the next argument, converted to upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.0.split_off_first().map(|word| shown(word).to_ascii_uppercase())
    }

    /// Takes the next argument if it is this keyword.
    pub(crate) fn take(&mut self, keyword: &str) -> bool {
        let is_next = self.0.first().is_some_and(|it| it.eq_ignore_ascii_case(keyword.as_bytes()));
        is_next && self.0.split_off_first().is_some()
    }

    /// Takes the value of an option.
    pub(crate) fn value(&mut self, option: &str) -> Result<&'a [u8]> {
        let value = self.0.split_off_first().copied();
        value.ok_or_else(|| Error::Argument(format!("{option} needs a value")))
    }

    /// Takes the value of an option, converted to upper case.
    pub(crate) fn choice(&mut self, option: &str) -> Result<String> {
        self.value(option).map(|value| shown(value).to_ascii_uppercase())
    }

    pub(crate) fn count(&mut self, option: &str, range: RangeInclusive<usize>) -> Result<usize> {
        let min = range.start();
        let max = range.end();
        let wrong =
            || Error::Argument(format!("{option} needs a whole number from {min} to {max}"));
        parse(self.value(option)?).filter(|count| range.contains(count)).ok_or_else(wrong)
    }

    pub(crate) fn number(&mut self, option: &str, range: RangeInclusive<f64>) -> Result<f64> {
        let min = range.start();
        let max = range.end();
        let wrong = || Error::Argument(format!("{option} needs a number from {min} to {max}"));
        parse_number(self.value(option)?).filter(|number| range.contains(number)).ok_or_else(wrong)
    }

    /// Takes a count, and then that many arguments.
    pub(crate) fn list(&mut self, option: &str, count_max: usize) -> Result<&'a [&'a [u8]]> {
        let count = self.count(option, 0..=count_max)?;
        let short =
            || Error::Argument(format!("{option} announces {count} arguments, but has fewer"));
        self.0.split_off(..count).ok_or_else(short)
    }
}
