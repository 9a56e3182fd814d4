//! Decides whether to execute a forwarded request. Its application must still own its databases
//! (R126). Its sender must not be *behind the fence*, that is, must not have missed a change of the
//! settings that revokes access (R177).

use node::Attempt;
use record_names::{SETTINGS_KEY, SYSTEM_DATABASE};
use redis::{Request, Shared};

/// The decision on a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The request is executed.
    Admitted,
    /// The request gets the error [`OUTDATED`](redis::OUTDATED).
    Outdated,
    /// The request gets the reply of an earlier try that was executed, or otherwise the error
    /// `OUTDATED`.
    Recalled,
    /// The sender must catch up, and then retry.
    Postponed,
}

impl Admission {
    /// Decides on a request. `has_pass` says that its sender is not behind the fence.
    #[must_use]
    pub fn of(request: &Request<'_>, attempt: Attempt, has_pass: bool, shared: &Shared) -> Self {
        let is_admitted = has_pass || reads_settings(request);
        // At a closed site, refuse the request instead of postponing it. The sender can catch up
        // only by ending the request's connection, so its client learns the outcome now or never,
        // and a popped job would be lost (R213).
        if request.is_outdated(shared) || (!is_admitted && shared.applications.is_site_closed()) {
            let may_be_executed = attempt.is_retry && attempt.request.is_some();
            return if may_be_executed { Self::Recalled } else { Self::Outdated };
        }
        if is_admitted { Self::Admitted } else { Self::Postponed }
    }
}

fn reads_settings(request: &Request<'_>) -> bool {
    request.is_simple()
        && request.is_read()
        && *request.key() == *record_names::of_key(SYSTEM_DATABASE, SETTINGS_KEY)
}
