//! The reserve of a full disk in the model (R65). Merges win all of it back every few seconds.

use cluster::Record;

/// The share of drains: a few moves between lists.
const DRAINS_LEN: u64 = 5_000;

/// The share of records that another server counts on.
const PROMISED_LEN: u64 = DRAINS_LEN * 3 / 2;

/// Shorter than a drain is tried again.
const MERGE_EVERY_MS: u64 = 6_000;

/// What a record takes besides its key and value.
const HEAD_LEN: usize = 64;

/// How much of the reserve is used.
#[derive(Clone, Debug, Default)]
pub(super) struct Reserve {
    used_len: u64,
    merged_at_ms: u64,
    /// Whether it has ever had to refuse a record.
    pub has_overflowed: bool,
}

impl Reserve {
    pub fn merge_if_due(&mut self, now_ms: u64) {
        if now_ms.abs_diff(self.merged_at_ms) >= MERGE_EVERY_MS {
            self.merged_at_ms = now_ms;
            self.used_len = 0;
        }
    }

    pub fn drain_len(&self) -> u64 {
        DRAINS_LEN.saturating_sub(self.used_len)
    }

    /// Counts records, and returns whether they fit.
    pub fn take(&mut self, records: &[Record]) -> bool {
        if self.used_len >= PROMISED_LEN {
            self.has_overflowed = true;
            return false;
        }
        for Record { key, value, .. } in records {
            self.used_len +=
                (HEAD_LEN + key.len() + value.as_ref().map_or(0, |it| it.len())) as u64;
        }
        true
    }
}
