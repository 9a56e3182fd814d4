//! The one formula by which applications divide a server (R123).

/// Returns the most of `whole` that an application may hold while the others hold `others_held`:
/// three quarters of what they have left.
#[must_use]
#[inline]
pub fn share_limit(whole: u64, others_held: u64) -> u64 {
    let left_by_others = whole.saturating_sub(others_held);
    left_by_others - left_by_others.div_ceil(4)
}
