//! The trace of a run, with one line for each event. It keeps either all lines or only the last
//! ones.
//!
//! Lines are formatted only while the trace is on. A failing seed is run again with the trace on.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};

use crate::queue::Nanos;

/// The number of lines that a partial trace keeps.
const LINE_COUNT_MAX: usize = 400;

/// The trace of a run.
#[derive(Debug)]
pub struct Trace {
    /// Whether lines are recorded at all.
    pub is_on: bool,
    /// Whether every line is kept.
    pub is_whole: bool,
    lines: VecDeque<String>,
}

impl Trace {
    /// Returns a trace that keeps all lines if `is_whole`, and is otherwise off.
    pub fn new(is_whole: bool) -> Self {
        Self { is_on: is_whole, is_whole, lines: VecDeque::new() }
    }

    /// Adds a line.
    pub fn line(&mut self, at: Nanos, what: fmt::Arguments<'_>) {
        if !self.is_on {
            return;
        }
        if !self.is_whole && self.lines.len() >= LINE_COUNT_MAX {
            self.lines.pop_front();
        }
        let mut line = String::new();
        let (seconds, micros) = (at / 1_000_000_000, at / 1_000 % 1_000_000);
        write!(line, "{seconds:3}.{micros:06} s  {what}").expect("a String takes all");
        self.lines.push_back(line);
    }

    /// Returns the lines.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}

/// Adds a line to the world's trace. The line is formatted only if the trace is on.
#[macro_export]
macro_rules! tell {
    ($world:expr, $($words:tt)*) => {
        if $world.trace.is_on {
            let now = $world.now;
            $world.trace.line(now, format_args!($($words)*));
        }
    };
}
