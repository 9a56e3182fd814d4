//! The status of slots in which servers wait for other copies before they serve (R114).
//!
//! A restarted member may refuse to serve a slot although the map lists it, because its disk may
//! have been restored from an old image (R100, R101). Only that server knows this, so it reports
//! its waits with its requests. A report expires when the server's connection, its incarnation or
//! the slot's term ends.
//!
//! A server whose copy lacks writes waits until the absent servers return or are told to leave. So
//! telling the last absent server to `leave` loses data, and needs the operator's consent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::coordinator::Coordinator;
use crate::coordinator::recover::{Holder, runs};
use crate::map::json_ids;
use crate::map::listed::{Slot, Standing};
use crate::map::marks::{CopyState, Mark};
use crate::message::Wait;
use crate::types::{ServerId, SlotId, Time, millis};

/// How long a restarted server may take to report a wait. This comes on top of the failure timeout,
/// after which the server notices that the others are missing. A server sends a request every
/// second.
const REPORT_MAX: Duration = Duration::from_secs(2);

/// The slots in which one server waits for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitStatus {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// The server's address.
    pub address: String,
    /// `rejoin_grace`, `whole_copy`, `better_copy` or `set_aside`.
    pub reason: String,
    /// In how many slots the server waits.
    pub slot_count: usize,
    /// The servers that this server waits for.
    #[serde(with = "json_ids::list")]
    pub awaited: Vec<ServerId>,
}

/// What is lost if a server is told to leave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The leaving server, with the number of slots whose last complete copy it may have.
    pub lost: Holder,
    /// The servers whose copies of these slots would be served instead. These copies lack writes.
    pub found: Vec<Holder>,
    /// The slots, as ranges (first, last).
    pub partial: Vec<(u16, u16)>,
}

impl Loss {
    /// The text by which a client recognises that a `leave` was refused because it would lose data.
    pub const CAUSE: &str = "it has the last whole copy of slots that wait for it";
}

/// Accumulates the slots of one [`WaitStatus`].
#[derive(Default)]
struct Waiting {
    slot_count: usize,
    awaited: BTreeSet<ServerId>,
}

impl Coordinator {
    /// Returns why a server waits in a slot, if the server is seen and has reported a wait.
    fn wait_of(&self, now: Time, server: ServerId, id: SlotId) -> Option<Wait> {
        let report = self.peers.get(server)?.waits.get(&id)?;
        let slot = self.map.slot(id);
        let has_its_role = slot.is_member(server) != (report.wait == Wait::SetAside);
        (report.term == slot.term && has_its_role && self.is_seen(now, server))
            .then_some(report.wait)
    }

    /// Returns whether a slot's primary is seen, and reports that it does not serve the slot.
    pub(in crate::coordinator) fn has_waiting_primary(&self, now: Time, id: SlotId) -> bool {
        let primary = self.map.slot(id).primary_id();
        primary.is_some_and(|primary| self.wait_of(now, primary, id).is_some())
    }

    /// Returns whether a slot is not served because its primary waits, or because its primary is
    /// absent and the replica that would take over waits.
    pub(in crate::coordinator) fn is_waiting(&self, now: Time, id: SlotId) -> bool {
        let slot = self.map.slot(id);
        let has_primary = slot.primary_id().is_some_and(|primary| self.is_seen(now, primary));
        if has_primary {
            return self.has_waiting_primary(now, id);
        }
        slot.members().any(|member| self.wait_of(now, member, id).is_some())
    }

    /// Returns the servers that a restarted member waits for: absent members, and servers whose
    /// copies are ahead or not checked yet. Servers that were told to leave are not included.
    pub(in crate::coordinator) fn awaited(&self, now: Time, slot: &Slot) -> Vec<ServerId> {
        let may_be_better = |mark: &&Mark| match mark.state {
            CopyState::Absent => mark.checked_in != slot.term,
            CopyState::Unchecked | CopyState::Ahead => true,
            CopyState::Differs | CopyState::Wrong => false,
        };
        let may_return = |id: &ServerId| {
            self.map
                .known_servers()
                .get(id)
                .is_some_and(|server| server.standing != Standing::Leaving)
        };
        let absent = slot.members().filter(|member| !self.is_seen(now, *member));
        let marked = slot.marks.copies.iter().filter(may_be_better).map(|mark| mark.server);
        absent.chain(marked).filter(may_return).collect()
    }

    /// Returns all waits, and a hint for each.
    pub(super) fn waits_status(&self, now: Time) -> (Vec<WaitStatus>, Vec<String>) {
        let mut all: BTreeMap<(ServerId, Wait), Waiting> = BTreeMap::new();
        for server in self.map.known_servers().keys() {
            for id in self.peers.get(*server).into_iter().flat_map(|peer| peer.waits.keys()) {
                let Some(wait) = self.wait_of(now, *server, *id) else { continue };
                let waiting = all.entry((*server, wait)).or_default();
                waiting.slot_count += 1;
                if wait != Wait::SetAside {
                    waiting.awaited.extend(self.awaited(now, self.map.slot(*id)));
                }
            }
        }
        let describe = |((server, wait), waiting): ((ServerId, Wait), Waiting)| {
            let status = WaitStatus {
                server,
                address: self.address_of(server),
                reason: wait.name().to_owned(),
                slot_count: waiting.slot_count,
                awaited: waiting.awaited.into_iter().collect(),
            };
            let hint = self.hint_of_wait(now, wait, &status);
            (status, hint)
        };
        all.into_iter().map(describe).unzip()
    }

    fn hint_of_wait(&self, now: Time, wait: Wait, status: &WaitStatus) -> String {
        let WaitStatus { address, slot_count, awaited, .. } = status;
        let names: Vec<_> = awaited.iter().map(|id| self.name_for_commands(now, *id)).collect();
        let others = if names.is_empty() { "the other copies".into() } else { names.join(", ") };
        match wait {
            Wait::RejoinGrace => format!(
                "{address} has restarted, and does not serve {slot_count} slots yet: it waits up to {} ms (--rejoin-grace-ms) for {others}, because its disk could be an old image. Start those servers, or run `kvclient cluster leave` for each that will never come back",
                millis(self.settings.rejoin_grace)
            ),
            Wait::WholeCopy => format!(
                "{address} has unfinished copies of {slot_count} slots, and does not serve them: it waits without a limit for {others}. Start those servers if they still have their disks. Otherwise `kvclient cluster recover` shows what is left, and recovers it if you agree"
            ),
            Wait::BetterCopy => format!(
                "{address} does not serve {slot_count} slots, because it lacks writes: it waits for {others} to take over. Start those servers if they still have their disks. Otherwise `kvclient cluster recover` shows what is left, and recovers it if you agree"
            ),
            Wait::SetAside => format!(
                "{address} gets new copies of {slot_count} slots when it has set its files aside. If this lasts, its log says why"
            ),
        }
    }

    /// Returns what is lost if a server is told to leave now, if anything is.
    #[must_use]
    pub fn loss_by_leave(&self, now: Time, server: ServerId) -> Option<Loss> {
        let mut slots = Vec::new();
        let mut found: BTreeMap<ServerId, usize> = BTreeMap::new();
        for (id, slot) in self.slots_that_depend_on(now, server) {
            let seen: Vec<_> = slot.members().filter(|it| self.is_seen(now, *it)).collect();
            let lacks_writes = |member: &ServerId| {
                matches!(self.wait_of(now, *member, id), Some(Wait::WholeCopy | Wait::BetterCopy))
            };
            if seen.is_empty() || !seen.iter().all(lacks_writes) {
                continue;
            }
            slots.push(id);
            for member in seen {
                *found.entry(member).or_default() += 1;
            }
        }
        if slots.is_empty() {
            return None;
        }
        let holder =
            |server, slots| Holder { server, address: self.address_of(server), slots, bytes: 0 };
        Some(Loss {
            lost: holder(server, slots.len()),
            found: found.into_iter().map(|(id, count)| holder(id, count)).collect(),
            partial: runs(&slots),
        })
    }

    /// Returns whether [`loss_by_leave`](Self::loss_by_leave) may overlook a loss, because servers
    /// have not had time to report their waits. This lasts only seconds.
    #[must_use]
    pub fn awaits_wait_reports(&self, now: Time, server: ServerId) -> bool {
        let is_starting = self.is_starting(now);
        let may_report_soon = |member: ServerId, id: SlotId| {
            let Some(peer) = self.peers.get(member) else { return false };
            let is_recent = |at| now.since(at) < self.settings.grace + REPORT_MAX;
            // A report is likely soon if the server has just restarted or changed its waits. It is
            // also likely if the server has reported a wait in an earlier term, which it must now
            // renew or withdraw.
            self.wait_of(now, member, id).is_none()
                && (peer.waits.contains_key(&id) || peer.waits_changed_at.is_some_and(is_recent))
        };
        self.slots_that_depend_on(now, server).any(|(id, slot)| {
            let mut seen = slot.members().filter(|it| self.is_seen(now, *it)).peekable();
            if seen.peek().is_none() {
                return is_starting;
            }
            seen.all(|member| may_report_soon(member, id))
        })
    }

    /// Returns the slots in which a restarted member would wait for `server`, and for no other
    /// complete copy.
    fn slots_that_depend_on(
        &self,
        now: Time,
        server: ServerId,
    ) -> impl Iterator<Item = (SlotId, &Slot)> {
        self.map.slots().filter(move |(_, slot)| {
            let is_whole = |id: ServerId| slot.marks.of(id).is_none_or(|mark| mark.is_whole());
            let awaited = self.awaited(now, slot);
            awaited.contains(&server) && !awaited.into_iter().any(|id| id != server && is_whole(id))
        })
    }
}
