//! The clock of one run of a request. Time is frozen while the request runs (R40).

use resp::Writer;

/// The time at which a run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunTime {
    /// The time against which every expiry is checked, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The time that `TIME` shows, in microseconds. It may be ahead of `now_ms`, so that it never
    /// repeats.
    pub shown_us: u64,
}

impl RunTime {
    pub(crate) fn at_ms(now_ms: u64) -> Self {
        Self { now_ms, shown_us: now_ms.saturating_mul(1000) }
    }

    /// Returns the time for a script or a `TIME`, and advances the shown time by a microsecond for
    /// the next caller.
    pub(crate) fn take(&mut self) -> Self {
        let next = Self { shown_us: self.shown_us.saturating_add(1), ..*self };
        std::mem::replace(self, next)
    }
}

/// Writes the reply to `TIME`.
pub(crate) fn write_time(shown_us: u64, out: &mut Writer<'_>) {
    out.array(2);
    out.bulk((shown_us / 1_000_000).to_string());
    out.bulk((shown_us % 1_000_000).to_string());
}
