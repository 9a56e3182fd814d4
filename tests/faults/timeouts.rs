//! Waits for conditions that may never become true.

use std::thread;
use std::time::{Duration, Instant};

/// How often a condition is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Waits for at most `limit` until `condition` holds. Returns whether it does.
pub(crate) fn wait_for(limit: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let begun_at = Instant::now();
    loop {
        if condition() {
            return true;
        }
        if begun_at.elapsed() >= limit {
            return false;
        }
        thread::sleep(CHECK_INTERVAL);
    }
}
