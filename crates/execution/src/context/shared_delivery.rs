//! The state that the thread `settings` shares with the other threads.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use applications::Settings;

use super::wakeup::Wakeup;

/// Settings that this server has read and applied.
#[derive(Debug)]
pub(crate) struct AppliedSettings {
    pub(crate) settings: Settings,
    /// The time until which keys may be evicted under these settings (R93).
    pub(crate) lease_end_ms: u64,
}

/// The shared state of the settings' delivery.
#[derive(Debug, Default)]
pub struct SharedDelivery {
    applied: Mutex<Option<Arc<AppliedSettings>>>,
    wakeup: Wakeup,
}

impl SharedDelivery {
    /// Makes the thread reread the settings now.
    pub(crate) fn wake(&self) {
        self.wakeup.wake();
    }

    /// Pauses the thread for `pause`, or until [`wake`](Self::wake) is called.
    pub(crate) fn sleep(&self, pause: Duration) {
        self.wakeup.sleep(pause);
    }

    /// Returns the last applied settings; `None` before the first read, and after a failed one.
    pub(crate) fn applied(&self) -> Option<Arc<AppliedSettings>> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stores the result of a read. Returns whether anything other than the lease has changed.
    pub(crate) fn set_applied(&self, new: Option<AppliedSettings>) -> bool {
        let mut applied = self.applied.lock().unwrap_or_else(PoisonError::into_inner);
        let has_changed =
            applied.as_ref().map(|it| &it.settings) != new.as_ref().map(|it| &it.settings);
        *applied = new.map(Arc::new);
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_lease_is_stored_but_not_reported_as_a_change_of_the_settings_r93() {
        let delivery = SharedDelivery::default();
        for (read, is_change) in [
            (Some((1, 100)), true),
            (Some((1, 200)), false),
            (Some((2, 300)), true),
            (None, true),
            (None, false),
        ] {
            let applied = read.map(|(revision, lease_end_ms)| AppliedSettings {
                settings: Settings { revision, ..Settings::default() },
                lease_end_ms,
            });
            assert_eq!(delivery.set_applied(applied), is_change, "{read:?}");
            assert_eq!(delivery.applied().map(|it| (it.settings.revision, it.lease_end_ms)), read);
        }
    }
}
