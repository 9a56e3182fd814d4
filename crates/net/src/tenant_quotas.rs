//! Divides the memory of replies among *tenants*, which are the server's applications (R123).
//!
//! A *tenant quota* is three quarters of the memory that all other connections leave free.
//! Connections without a tenant count together, and have no such quota.
//!
//! A *claim* reserves memory for one large reply. A tenant that holds no claim may get a claim of
//! any size, as soon as it fits. Otherwise the tenant's largest value could not be read. A claim
//! beyond three quarters of the whole limit counts as only three quarters, so the other connections
//! keep their quarter.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Identifies a tenant: a set of connections whose replies share one quota of the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenant(pub u8);

/// Why a claim cannot be granted now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    /// The claim does not fit beside all other claims.
    Memory,
    /// The tenant's other claims leave too little of its quota.
    TenantQuota,
}

fn share_len(len_max: usize, others_len: usize) -> usize {
    usize::try_from(client_memory::quota_limit(len_max as u64, others_len as u64))
        .unwrap_or(len_max)
}

/// The bytes of a set of claims, by tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holdings(BTreeMap<Option<Tenant>, usize>);

impl Holdings {
    /// Counts a claim.
    pub(crate) fn add(&mut self, tenant: Option<Tenant>, len: usize) {
        let held_len = self.0.entry(tenant).or_default();
        *held_len = held_len.saturating_add(len);
    }

    /// Stops counting a claim.
    pub(crate) fn remove(&mut self, tenant: Option<Tenant>, len: usize) {
        self.0.entry(tenant).and_modify(|held_len| *held_len = held_len.saturating_sub(len));
    }

    /// Returns the bytes of all claims.
    pub(crate) fn byte_len(&self) -> usize {
        self.0.values().copied().fold(0, usize::saturating_add)
    }

    /// Returns why one more claim of `len` bytes cannot be granted under the limit `len_max`, or
    /// `None` if it can.
    pub(crate) fn lack(&self, tenant: Option<Tenant>, len: usize, len_max: usize) -> Option<Lack> {
        let counted_len = |holder: Option<Tenant>, len: usize| match holder {
            Some(_) => len.min(share_len(len_max, 0)),
            None => len,
        };
        let own_len = self.0.get(&tenant).copied().unwrap_or(0);
        let wanted_len = own_len.saturating_add(len);
        let others = self.0.iter().filter(|(holder, _)| **holder != tenant);
        let others_len =
            others.map(|(holder, len)| counted_len(*holder, *len)).fold(0, usize::saturating_add);
        if tenant.is_some() && own_len > 0 {
            return (wanted_len > share_len(len_max, others_len)).then_some(Lack::TenantQuota);
        }
        let is_only_claim = own_len == 0 && others_len == 0;
        let fits = others_len.saturating_add(counted_len(tenant, wanted_len)) <= len_max;
        if is_only_claim || fits { None } else { Some(Lack::Memory) }
    }
}

/// The reply memory that one tenant's connections use: their per-connection quotas and their unsent
/// replies.
#[derive(Debug, Default)]
pub(crate) struct TenantBacklog(AtomicUsize);

impl TenantBacklog {
    /// Replaces `old_len` counted bytes with `new_len`.
    #[inline]
    pub(crate) fn replace(&self, old_len: usize, new_len: usize) {
        self.0.fetch_add(new_len.wrapping_sub(old_len), Relaxed);
    }

    /// Returns what is left of the tenant quota while all connections hold `all_len` bytes.
    #[inline]
    pub(crate) fn free_len(&self, len_max: usize, all_len: usize) -> usize {
        let own_len = self.0.load(Relaxed);
        share_len(len_max, all_len.saturating_sub(own_len)).saturating_sub(own_len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: Option<Tenant> = Some(Tenant(16));
    const MAIL: Option<Tenant> = Some(Tenant(17));

    #[test]
    fn a_tenant_gets_its_quota_or_one_reply_of_any_size_and_other_clients_the_rest_r123() {
        // Each row: the claims of `SHOP`, of `MAIL` and of clients without an application; the
        // tenant that asks; the most that it gets under a limit of 1,600; and why it gets no more.
        for (lens, tenant, len_max, lack) in [
            ([100, 0, 0], SHOP, 1100, Lack::TenantQuota),
            ([1200, 100, 0], MAIL, 200, Lack::TenantQuota),
            ([1200, 0, 0], MAIL, 400, Lack::Memory),
            ([9000, 0, 0], MAIL, 400, Lack::Memory),
            ([1200, 300, 10], None, 90, Lack::Memory),
        ] {
            let mut holdings = Holdings::default();
            for (holder, len) in [SHOP, MAIL, None].into_iter().zip(lens) {
                holdings.add(holder, len);
            }
            assert_eq!(holdings.lack(tenant, len_max, 1600), None, "{lens:?}");
            assert_eq!(holdings.lack(tenant, len_max + 1, 1600), Some(lack), "{lens:?}");
        }
        let mut holdings = Holdings::default();
        holdings.add(MAIL, 400);
        assert_eq!(holdings.lack(SHOP, 9000, 1600), None);
        holdings.add(None, 1);
        assert_eq!(holdings.lack(SHOP, 9000, 1600), Some(Lack::Memory));
    }

    #[test]
    fn unsent_replies_leave_a_quarter_to_the_others_r123() {
        let backlog = TenantBacklog::default();
        backlog.replace(0, 1200);
        assert_eq!(backlog.free_len(1600, 1200), 0);
        assert_eq!(TenantBacklog::default().free_len(1600, 1200), 300);
        backlog.replace(1200, 1199);
        assert_eq!(backlog.free_len(1600, 1199), 1);
    }
}
