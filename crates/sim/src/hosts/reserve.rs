//! The model's *reserve*: free space from which a full disk still accepts some writes (R65). Merges
//! reclaim all of it every few seconds.

use cluster::Record;

/// The bytes that *drains*, such as pops, may use. They are enough for a few moves between lists.
const DRAINS_LEN: u64 = 5_000;

/// The bytes that may be used for records that another server relies on.
const PROMISED_LEN: u64 = DRAINS_LEN * 3 / 2;

/// The time between two merges. It is shorter than the time for which a drain is retried.
const MERGE_EVERY_MS: u64 = 6_000;

/// A record's length besides its key and value.
const HEAD_LEN: usize = 64;

/// How much of the reserve is used.
#[derive(Clone, Debug, Default)]
pub(super) struct Reserve {
    used_len: u64,
    merged_at_ms: u64,
    /// Whether the reserve has ever had to refuse a record.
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

    /// Charges records to the reserve, and returns whether they fit.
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
