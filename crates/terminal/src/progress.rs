//! Progress bars on standard error. They are hidden if standard error is not a terminal, and
//! removed when they are dropped.

use indicatif::{ProgressBar, ProgressStyle};

/// A bar for a known number of bytes.
pub const BYTES: &str = "{msg} [{bar:24}] {bytes}/{total_bytes}  {bytes_per_sec}  {eta} left";

/// A bar for an unknown number of bytes.
pub const BYTES_SO_FAR: &str = "{msg} {spinner} {bytes}  {bytes_per_sec}";

/// A bar for a number of records.
pub const RECORDS: &str =
    "{msg} [{bar:24}] {human_pos}/{human_len} records  {per_sec:0}  {eta} left";

/// A count of keys whose total is not known.
pub const KEYS_SO_FAR: &str = "{msg} {spinner} {human_pos} keys  {per_sec:0}";

/// A spinner for work without measurable progress.
pub const WAIT: &str = "{msg} {spinner} {elapsed}";

/// Returns a progress bar. `form` is one of the templates above, and `len` is the total amount of
/// work, if known.
pub fn bar(form: &str, what: &'static str, len: Option<u64>) -> ProgressBar {
    let bar = len.map_or_else(ProgressBar::no_length, ProgressBar::new).with_message(what);
    match ProgressStyle::with_template(form) {
        Ok(style) => bar.with_style(style.progress_chars("=> ")),
        Err(_) => bar,
    }
}

/// A bar is updated only once in this many steps, because each update reads the clock.
const PACE_STEP_COUNT: u32 = 64;

/// Throttles the updates of a progress bar, for work whose steps take less time than an update.
#[derive(Debug, Default)]
pub struct Pace {
    step_count: u32,
}

impl Pace {
    /// Counts a step, after which the work has reached `position`.
    pub fn advance(&mut self, bar: &ProgressBar, position: u64) {
        if self.step_count == 0 {
            bar.set_position(position);
        }
        self.step_count = (self.step_count + 1) % PACE_STEP_COUNT;
    }
}
