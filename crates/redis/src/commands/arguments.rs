//! Parses arguments that are common to the commands of several collection types.

use std::ops::Range;
use std::time::Duration;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::command::Wait;

pub(crate) const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";

impl Call<'_> {
    /// Returns whether an argument equals `word`, ignoring case.
    pub(crate) fn is(&self, index: usize, word: &str) -> bool {
        self.arg(index).eq_ignore_ascii_case(word.as_bytes())
    }

    /// Returns whether an argument is this option and is followed by another argument.
    pub(super) fn is_option(&self, index: usize, word: &str) -> bool {
        self.is(index, word) && index + 1 < self.args.len()
    }

    /// Parses an argument as an integer of at least `min`. Returns `error` for anything else.
    pub(crate) fn at_least(&self, index: usize, min: usize, error: &'static str) -> Outcome<usize> {
        let number = self.integer(index).ok().and_then(|number| usize::try_from(number).ok());
        number.filter(|number| *number >= min).ok_or(error.into())
    }

    /// Parses an argument as an integer that can be negated without overflow.
    pub(super) fn symmetric_integer(&self, index: usize) -> Outcome<i64> {
        let error = "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807";
        Some(self.integer(index)?).filter(|number| *number > i64::MIN).ok_or(error.into())
    }

    /// Returns the error for a wrong number of arguments that the row's arity does not catch.
    pub(super) fn wrong_arity(&self) -> Failure {
        format!("ERR wrong number of arguments for '{}' command", self.command.name).into()
    }

    /// Returns the positions of the keys that follow argument `index`, which gives their number.
    /// The range is empty if too few arguments follow.
    pub(super) fn counted_keys(&self, index: usize) -> Range<usize> {
        let end = self.at_least(index, 0, "").map(|count| (index + 1).saturating_add(count));
        index + 1..end.ok().filter(|end| *end <= self.args.len()).unwrap_or(index + 1)
    }

    /// Parses a blocking command's timeout in seconds.
    pub(super) fn wait_in_seconds(&self, index: usize) -> Outcome<Option<Wait>> {
        let seconds = str::from_utf8(self.arg(index)).ok().and_then(|it| it.parse::<f64>().ok());
        let seconds = seconds.filter(|seconds| !seconds.is_nan());
        match seconds.ok_or(Failure::from("ERR timeout is not a float or out of range"))? {
            ..=-0.001 => Err("ERR timeout is negative".into()),
            ..=0.0 => Ok(Some(Wait::Forever)),
            9.223_372e15.. => Err("ERR timeout is out of range".into()),
            seconds => Ok(Some(Wait::For(Duration::from_secs_f64(seconds.max(0.001))))),
        }
    }
}

/// Returns the positions from `start` to `stop`, inclusive, among `len` elements. Negative indexes
/// count from the end.
pub(super) fn positions(start: i64, stop: i64, len: usize) -> Range<usize> {
    let absolute = |at: i64| if at < 0 { at + count(len) } else { at };
    let clamped = |at: i64| usize::try_from(at).unwrap_or(0).min(len);
    let start = clamped(absolute(start));
    start..clamped(absolute(stop).saturating_add(1)).max(start)
}

/// The arguments of `LMPOP`, `ZMPOP` and their blocking forms.
pub(super) struct MultiPop {
    /// The positions of the keys.
    pub(super) keys: Range<usize>,
    /// Whether the call names the first of the two `ends` (`LEFT` or `MIN`), and so pops from the
    /// front.
    pub(super) is_front: bool,
    pub(super) count: usize,
}

impl MultiPop {
    /// Parses the arguments, starting with the number of keys at `index`. `ends` holds the names of
    /// the two ends.
    pub(super) fn parse(call: &Call<'_>, index: usize, ends: [&str; 2]) -> Outcome<Self> {
        call.at_least(index, 1, "ERR numkeys should be greater than 0")?;
        let keys = call.counted_keys(index);
        let end = ends.iter().position(|end| !keys.is_empty() && call.is(keys.end, end));
        let is_front = end.ok_or(Failure::SYNTAX)? == 0;
        let rest_count = call.args_from(keys.end + 1).len();
        let count = match rest_count {
            0 => 1,
            2.. if call.is(keys.end + 1, "count") => {
                call.at_least(keys.end + 2, 1, "ERR count should be greater than 0")?
            }
            _ => return Err(Failure::SYNTAX),
        };
        if rest_count > 2 { Err(Failure::SYNTAX) } else { Ok(Self { keys, is_front, count }) }
    }
}
