//! Rules for expired values: when a merge may replace them with tombstones.

/// How long an expired value is kept, in milliseconds, because the clocks of servers differ a little.
const EXPIRY_GRACE_MS: u64 = 60_000;

/// Returns the time from which a value has expired by the clocks of all servers.
pub(crate) fn removable_from_ms(expires_at_ms: u64) -> u64 {
    expires_at_ms.saturating_add(EXPIRY_GRACE_MS)
}

/// Returns whether a value has expired by the clocks of all servers.
pub(crate) fn has_expired_everywhere(expires_at_ms: u64, now_ms: u64) -> bool {
    removable_from_ms(expires_at_ms) <= now_ms
}

/// Returns whether a value counts as live in the counts of dead bytes. It does until it has expired
/// by all servers' clocks. Otherwise merges would run that gain nothing.
pub(crate) fn counts_as_live(expires_at_ms: u64, now_ms: u64) -> bool {
    !has_expired_everywhere(expires_at_ms, now_ms)
        && !mutant!("value counted as ended before its end")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_expired_on_all_servers_a_minute_after_its_expiry_time() {
        for (expires_at_ms, now_ms, is_over) in
            [(0, 59_999, false), (0, 60_000, true), (5, 60_004, false), (u64::MAX, 1 << 50, false)]
        {
            assert_eq!(
                has_expired_everywhere(expires_at_ms, now_ms),
                is_over,
                "{expires_at_ms} at {now_ms}"
            );
        }
    }
}
