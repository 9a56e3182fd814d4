//! Tracks both sides of the leases between two servers. A lease must end for its holder before its
//! grantor regards it as ended. Otherwise a replaced server could still answer reads (R13 to R15,
//! R21).
//!
//! ```text
//!        holder                              grantor
//!  t ──── renewal sent t ──────────────▶ r   heard_at = r
//!    ◀─── renewal, echo t, grant, v ────     promised until r + L (or r + L') and a margin
//!  holds until t + L (or t + L')
//! ```
//!
//! A *primary lease* (length L) lets its holder serve reads as a primary, and a *read lease* (L')
//! as a replica. The holder counts from when it **sent** the renewal that was echoed, and the
//! grantor from when it **received** that renewal. So the holder's lease always ends first,
//! whatever the delays. The two clocks may differ, but must run at about the same rate.
//!
//! A lease is granted to a server, not for a slot, and carries the version of the grantor's map. It
//! is valid for a slot only if both servers know the slot's newest change (R9): the grant is at
//! least as new as that change, **and not newer than the holder's map**. Without the second
//! condition a replaced primary could use leases that its former replicas granted after they had
//! learned of its successor.
//!
//! The grantor uses the lease lengths that the holder has stated in the handshake (R27). A primary
//! may be accused while the read leases that it granted are still valid: their holders stay
//! members, and learn of the new epoch before anybody serves in it (R18, R21).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::rules::lease_terms::counts_for_slot;
use crate::types::{Incarnation, ServerId, Time, Version};

/// How many grants of one peer are remembered. A newer grant may belong to a map that has not
/// arrived yet, or may grant less, so older grants are kept until they end. With a renewal every
/// 100 ms and a lease of 400 ms, only a few grants are valid at a time. Changes of the map cause
/// more renewals, every 25 ms at most. At the limit, the newest grant whose map has arrived is
/// always kept.
const GRANT_COUNT_MAX: usize = 24;

/// A grant that a peer has sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Grant {
    /// When this server sent the renewal that the grant answers.
    pub(super) sent_at: Time,
    /// The version of the grantor's map.
    pub(super) version: Version,
    pub(super) is_primary: bool,
    pub(super) is_read: bool,
    /// The servers from which the grantor held primary leases.
    pub(super) leases: BTreeMap<ServerId, Version>,
}

/// Both sides of the leases between this server and one peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lease {
    grants: VecDeque<Grant>,
    /// The newest renewal of the peer.
    heard: Option<HeardRenewal>,
    /// When this server sent the newest renewal that the peer has heard, as its echoes show.
    echoed_at: Option<Time>,
    /// When the last read lease that was granted to the peer ends, without a margin.
    read_granted_until: Option<Time>,
    /// When the last primary lease that was granted to the peer has certainly ended.
    granted_until: Time,
    /// When the peer was last sent a renewal.
    pub(super) renewal_sent_at: Option<Time>,
    /// Whether the next renewal is sent early, because a new map or a clock pause may have
    /// invalidated the old leases.
    pub(super) is_renewal_urgent: bool,
}

#[derive(Clone, Copy, Debug)]
struct HeardRenewal {
    incarnation: Incarnation,
    /// When the renewal was sent, by the peer's clock.
    sent_at: Time,
    arrived_at: Time,
}

impl Lease {
    pub(super) fn note_renewal(&mut self, now: Time, incarnation: Incarnation, sent_at: Time) {
        let is_older = self
            .heard
            .is_some_and(|newest| (newest.incarnation, newest.sent_at) > (incarnation, sent_at));
        if !is_older {
            self.heard = Some(HeardRenewal { incarnation, sent_at, arrived_at: now });
        }
    }

    /// Records a grant, and forgets grants older than `lasting`. A late grant never shortens a
    /// lease. A grant for a map that has not arrived yet does not replace the grants for the
    /// current map, which has version `at`.
    pub(super) fn add_grant(&mut self, grant: Grant, at: Version, now: Time, lasting: Duration) {
        self.grants.retain(|held| now < held.sent_at + lasting);
        if self.grants.len() == GRANT_COUNT_MAX {
            let known = self.grants.iter().enumerate().filter(|(_, held)| held.version <= at);
            let kept = known.max_by_key(|(_, held)| held.sent_at).map(|(index, _)| index);
            let oldest = usize::from(kept == Some(0));
            self.grants.remove(oldest);
        }
        self.echoed_at = self.echoed_at.max(Some(grant.sent_at));
        self.grants.push_back(grant);
    }

    pub(super) fn forget_grants(&mut self) {
        self.grants.clear();
    }

    /// Returns when this server sent the newest renewal that the peer has heard.
    pub(super) fn echoed_at(&self) -> Option<Time> {
        self.echoed_at
    }

    /// Returns the echo for the next renewal: the peer's incarnation, and when it sent its newest
    /// renewal.
    pub(super) fn echo(&self) -> Option<(Incarnation, Time)> {
        self.heard.map(|renewal| (renewal.incarnation, renewal.sent_at))
    }

    /// Returns when the peer's newest renewal arrived.
    pub(super) fn heard_at(&self) -> Option<Time> {
        self.heard.map(|renewal| renewal.arrived_at)
    }

    /// Records that a primary lease is granted with the next renewal. This server must not accuse
    /// the peer until `binds_for` after the arrival of the echoed renewal.
    pub(super) fn note_grant(&mut self, binds_for: Duration) {
        let until = self.heard_at().map(|at| at + binds_for);
        self.granted_until = self.granted_until.max(until.unwrap_or_default());
    }

    /// Returns whether all primary leases that were granted to the peer have certainly ended (R27).
    pub(super) fn is_primary_over(&self, now: Time) -> bool {
        self.granted_until <= now
    }

    /// Records that a read lease of this length is granted with the next renewal.
    pub(super) fn note_read_grant(&mut self, read_lease: Duration) {
        let until = self.heard_at().map(|at| at + read_lease);
        self.read_granted_until = self.read_granted_until.max(until);
    }

    /// Returns whether all read leases that were granted to the peer have certainly ended (R21).
    pub(super) fn is_read_over(&self, now: Time, margin: Duration) -> bool {
        self.read_granted_until.is_none_or(|until| until + margin <= now)
    }

    /// Returns the highest map version among the unexpired primary leases. Versions newer than the
    /// current map, `at`, are ignored.
    pub(super) fn primary_version(
        &self,
        now: Time,
        lease: Duration,
        at: Version,
    ) -> Option<Version> {
        let lasting =
            self.grants.iter().filter(|grant| grant.is_primary && now < grant.sent_at + lease);
        lasting.map(|grant| grant.version).filter(|version| *version <= at).max()
    }

    /// Returns when the last primary lease that is valid for a slot ends. `changed` is the map
    /// version of the slot's newest change, and `at` is the version of the current map.
    pub(super) fn primary_until(
        &self,
        lease: Duration,
        changed: Version,
        at: Version,
    ) -> Option<Time> {
        let that_count =
            |grant: &Grant| grant.is_primary && counts_for_slot(grant.version, changed, at);
        Some(self.latest_sent_at(that_count)? + lease)
    }

    /// Returns when the last read lease that is valid for a slot ends. A read lease is valid only
    /// if, when granting it, the primary held leases from all of `backups`, the slot's replicas
    /// (R14).
    pub(super) fn read_until(
        &self,
        read_lease: Duration,
        changed: Version,
        at: Version,
        backups: &[ServerId],
    ) -> Option<Time> {
        let that_count = |grant: &Grant| {
            let is_held = |other| grant.leases.get(other).is_some_and(|held| *held >= changed);
            grant.is_read
                && counts_for_slot(grant.version, changed, at)
                && backups.iter().all(is_held)
        };
        Some(self.latest_sent_at(that_count)? + read_lease)
    }

    /// Returns the latest `sent_at` among the grants that `counts` accepts. The search begins at
    /// the newest grant, so `counts` is usually called only once.
    fn latest_sent_at(&self, counts: impl Fn(&Grant) -> bool) -> Option<Time> {
        let mut latest = None;
        for grant in self.grants.iter().rev() {
            if Some(grant.sent_at) > latest && counts(grant) {
                latest = Some(grant.sent_at);
            }
        }
        latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(400);

    fn ms(ms: u64) -> Time {
        Time(ms * 1_000_000)
    }

    fn grant(sent_at: Time, version: u64) -> Grant {
        let version = Version(version);
        let leases = BTreeMap::new();
        Grant { sent_at, version, is_primary: true, is_read: true, leases }
    }

    fn is_primary(lease: &Lease, now: Time, changed: u64, at: u64) -> bool {
        lease.primary_until(LEASE, Version(changed), Version(at)).is_some_and(|end| now < end)
    }

    #[test]
    fn a_lease_counts_from_when_the_echoed_renewal_was_sent_r13() {
        let mut lease = Lease::default();
        lease.add_grant(grant(ms(1000), 5), Version(5), ms(0), LEASE);
        assert!(is_primary(&lease, ms(1399), 5, 5));
        assert!(!is_primary(&lease, ms(1400), 5, 5));
    }

    #[test]
    fn a_late_grant_does_not_shorten_a_lease_r12() {
        let mut lease = Lease::default();
        lease.add_grant(grant(ms(1000), 5), Version(5), ms(0), LEASE);
        lease.add_grant(grant(ms(900), 5), Version(5), ms(0), LEASE);
        assert!(is_primary(&lease, ms(1399), 5, 5));
    }

    #[test]
    fn a_grant_counts_only_if_both_servers_know_the_slot_s_newest_change_r9() {
        let mut lease = Lease::default();
        lease.add_grant(grant(ms(1000), 5), Version(5), ms(0), LEASE);
        assert!(!is_primary(&lease, ms(1001), 6, 6), "the slot changed since");
        assert!(is_primary(&lease, ms(1001), 5, 6), "another slot changed since");
        assert!(!is_primary(&lease, ms(1001), 3, 4), "of a map that is not here yet");
        assert!(is_primary(&lease, ms(1001), 3, 5), "now it is here");
    }

    #[test]
    fn expired_grants_are_forgotten_and_valid_grants_are_kept() {
        let mut lease = Lease::default();
        for sent in 0..100 {
            let sent_at = ms(1000 + 20 * sent);
            lease.add_grant(grant(sent_at, 5), Version(5), sent_at, LEASE);
        }
        assert_eq!(lease.grants.len(), 20);
        assert_eq!(lease.grants.front().map(|held| held.sent_at), Some(ms(2600)));
    }

    #[test]
    fn an_older_grant_stays_valid_until_the_newer_grant_s_map_arrives() {
        let mut lease = Lease::default();
        lease.add_grant(grant(ms(1000), 5), Version(5), ms(0), LEASE);
        lease.add_grant(grant(ms(1100), 6), Version(6), ms(0), LEASE);
        assert!(is_primary(&lease, ms(1350), 5, 5));
        assert!(!is_primary(&lease, ms(1450), 5, 5));
        assert!(is_primary(&lease, ms(1450), 6, 6));
    }

    #[test]
    fn a_holder_that_lags_many_maps_keeps_the_newest_grant_for_its_own_map() {
        let mut lease = Lease::default();
        lease.add_grant(grant(ms(900), 5), Version(5), ms(0), LEASE);
        lease.add_grant(grant(ms(1000), 5), Version(5), ms(0), LEASE);
        for later in 1..=2 * GRANT_COUNT_MAX as u64 {
            lease.add_grant(grant(ms(1000 + later), 5 + later), Version(5), ms(0), LEASE);
            assert!(is_primary(&lease, ms(1399), 5, 5), "{later} versions behind");
            assert!(lease.grants.len() <= GRANT_COUNT_MAX);
        }
    }

    #[test]
    fn a_replica_reads_only_if_its_primary_held_the_lease_of_every_replica_r14() {
        let one = ServerId(1);
        let two = ServerId(2);
        let mut lease = Lease::default();
        let leases = BTreeMap::from([(one, Version(5)), (two, Version(3))]);
        lease.add_grant(Grant { leases, ..grant(ms(1000), 5) }, Version(5), ms(0), LEASE);
        let is_read = |changed, backups: &[ServerId]| {
            lease.read_until(LEASE, Version(changed), Version(5), backups).is_some()
        };
        assert!(is_read(5, &[one]));
        assert!(is_read(3, &[one, two]));
        assert!(!is_read(5, &[one, two]), "the second knows an older map");
        assert!(!is_read(3, &[one, ServerId(3)]), "one is missing");
    }

    #[test]
    fn a_granted_read_lease_ends_a_lease_and_a_margin_after_the_renewal_arrived_r21() {
        let mut lease = Lease::default();
        let margin = Duration::from_millis(200);
        assert!(lease.is_read_over(ms(0), margin), "none was given");
        lease.note_renewal(ms(1000), Incarnation(1), ms(77));
        lease.note_read_grant(LEASE);
        assert!(!lease.is_read_over(ms(1599), margin));
        assert!(lease.is_read_over(ms(1600), margin));
    }

    #[test]
    fn an_older_incarnation_is_not_echoed() {
        let mut lease = Lease::default();
        lease.note_renewal(ms(1000), Incarnation(2), ms(5));
        lease.note_renewal(ms(1001), Incarnation(1), ms(900));
        assert_eq!(lease.echo(), Some((Incarnation(2), ms(5))));
        assert_eq!(lease.heard_at(), Some(ms(1000)));
    }
}
