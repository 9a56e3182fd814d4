//! The regular expressions of `=~`, in the syntax of the crate `regex`, as in Redis.
//!
//! Neither compiling nor searching can be interrupted, so their worst-case costs are charged in
//! advance. The worst case of a search is the length of the text times the number of the
//! automaton's states.

use regex_automata::nfa::thompson::{self, WhichCaptures, pikevm::PikeVM};

use crate::cost::{Cost, Meter};
use crate::error::Error;

/// The size limit of an automaton, in bytes. `\w{20}` fits.
const AUTOMATON_LEN_MAX: usize = 1 << 20;

/// The steps and the memory that one byte of a pattern may take to compile.
const COMPILE_STEP_COUNT: usize = 256;
const COMPILE_LEN: usize = 256;

/// The memory of an escape such as `\w`. All escapes are expanded before the automaton's size limit
/// is checked.
const ESCAPE_LEN: usize = 8 << 10;

/// The steps that compiling a character class may take if case is ignored, because each of its
/// characters is case-folded.
const FOLD_STEP_COUNT: usize = 250_000;

/// A search is charged one step per byte of text for every this many states of the automaton. Most
/// states are not active at the same time.
const STATES_PER_STEP: usize = 16;

/// A compiled regular expression.
#[derive(Clone, Debug)]
pub(super) struct Pattern(PikeVM);

/// Returns the most that compiling a pattern may cost.
fn compile_cost(text: &str) -> Cost {
    let count_of = |part: &str| text.matches(part).count();
    // Charge for case folding only if the pattern has a `(?`, because only a group of flags can
    // make it ignore case.
    let folded_count =
        if text.contains("(?") { count_of("[") + count_of("\\p") + count_of("\\P") } else { 0 };
    Cost {
        step_count: COMPILE_STEP_COUNT * text.len() + FOLD_STEP_COUNT * folded_count,
        memory_len: COMPILE_LEN * text.len() + ESCAPE_LEN * count_of("\\"),
    }
}

impl Pattern {
    /// Compiles a pattern. Returns `None` if it is invalid or too large.
    pub(super) fn compile(text: &str, meter: &mut dyn Meter) -> Result<Option<Self>, Error> {
        meter.spend(compile_cost(text))?;
        let config = thompson::Config::new()
            .nfa_size_limit(Some(AUTOMATON_LEN_MAX))
            .which_captures(WhichCaptures::Implicit);
        let Ok(engine) = PikeVM::builder().thompson(config).build(text) else {
            // Charge for the failed attempt, which may have built an automaton up to the size
            // limit.
            meter.spend(Cost::steps(Cost::allocation(AUTOMATON_LEN_MAX).step_count))?;
            return Ok(None);
        };
        meter.spend(Cost::allocation(engine.get_nfa().memory_usage()))?;
        Ok(Some(Self(engine)))
    }

    /// Returns whether the pattern matches any part of a text.
    pub(super) fn is_in(&self, text: &str, meter: &mut dyn Meter) -> Result<bool, Error> {
        let steps_per_byte = 1 + self.0.get_nfa().states().len() / STATES_PER_STEP;
        meter.spend(Cost::steps(steps_per_byte.saturating_mul(text.len() + 1)))?;
        Ok(self.0.is_match(&mut self.0.create_cache(), text))
    }
}
