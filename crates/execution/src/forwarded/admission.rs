//! Decides whether another server's request is executed: its application must still have its
//! databases (R126), and its sender must not be behind the fence (R177).

use names::{SETTINGS_KEY, SYSTEM_DATABASE};
use node::Attempt;
use redis::{Request, Shared};

/// What becomes of a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It is executed.
    Admitted,
    /// It gets the error [`OUTDATED`](redis::OUTDATED).
    Outdated,
    /// It gets the reply of its earlier try if that was executed, and otherwise that error.
    Recalled,
    /// Its sender must catch up, and then try again.
    Postponed,
}

impl Admission {
    /// Judges a request. `has_pass` says that its sender is not behind the fence.
    #[must_use]
    pub fn of(request: &Request<'_>, attempt: Attempt, has_pass: bool, shared: &Shared) -> Self {
        if request.is_outdated(shared) {
            let may_be_executed = attempt.is_retry && attempt.request.is_some();
            return if may_be_executed { Self::Recalled } else { Self::Outdated };
        }
        if has_pass || reads_settings(request) { Self::Admitted } else { Self::Postponed }
    }
}

fn reads_settings(request: &Request<'_>) -> bool {
    request.is_simple()
        && request.is_read()
        && *request.key() == *names::of_key(SYSTEM_DATABASE, SETTINGS_KEY)
}
