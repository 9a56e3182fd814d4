//! The formula for an application's quota of a server's resources (R123).

/// Returns how much of `whole` an application may hold while the other applications hold
/// `others_held`: three quarters of what they leave free.
#[must_use]
#[inline]
pub fn quota_limit(whole: u64, others_held: u64) -> u64 {
    let left_by_others = whole.saturating_sub(others_held);
    left_by_others - left_by_others.div_ceil(4)
}
