//! Writes the status's hints: sentences that tell an operator what is wrong with the slots and the
//! servers, and what to do.

use std::collections::BTreeMap;

use super::absent::{is_replaced, returning_count};
use super::{Move, ServerStatus, SlotsStatus, Status};
use crate::coordinator::Coordinator;
use crate::map::listed::Standing;
use crate::types::{ServerId, Time, Version, millis};

impl Status {
    /// Records that a server has reported full memory. The coordinator knows only that the server
    /// is full, and has blamed its disk, so this removes that hint unless the disk is full too.
    pub fn note_full_memory(&mut self, id: ServerId, has_full_disk: bool) {
        let Some(server) = self.servers.iter_mut().find(|server| server.id == id) else { return };
        server.is_memory_full = server.is_full;
        if !has_full_disk {
            let wrong_hint = hint_of_full_disk(server);
            self.hints.retain(|hint| *hint != wrong_hint);
        }
    }

    /// Changes the hints about full servers to name "the memory or the disk" while the cause is
    /// unknown. A server reports at once that it is full, but the host polls the metrics that show
    /// the cause only at intervals.
    pub fn note_unknown_causes(&mut self, has_full_disk: impl Fn(ServerId) -> bool) {
        for server in self.servers.iter_mut().filter(|it| it.is_full && !it.is_memory_full) {
            server.is_cause_unknown = !has_full_disk(server.id);
            let hint = hint_of_full_disk(server);
            if let Some(hint) =
                self.hints.iter_mut().find(|it| **it == hint && server.is_cause_unknown)
            {
                hint.insert_str(0, "the memory or ");
            }
        }
    }
}

fn hint_of_full_disk(ServerStatus { id, address, .. }: &ServerStatus) -> String {
    format!(
        "the disk of {id} ({address}) is full, so it refuses puts: free some space, or let one more server join. If the disk stays full and the others have free space, they take its copies"
    )
}

impl Coordinator {
    pub(super) fn hints(
        &self,
        now: Time,
        servers: &[ServerStatus],
        slots: &SlotsStatus,
    ) -> Vec<String> {
        let is_starting = self.is_starting(now);
        let (seen_count, count) = self.witness_counts(now);
        let is_stopped = !self.is_half_seen(now) && !is_starting;
        let mut hints = Vec::new();
        if self.settings.awaits_data && !self.is_founded() {
            hints.push(
                "this is a standby site: it begins to serve when a server starts on the folder of `kvclient restore --finish`".to_owned(),
            );
        } else if self.map.version() == Version(0) {
            hints.push("no server has registered yet".to_owned());
        } else if !self.is_founded() {
            let count = self.map.replica_count();
            let wait = millis(self.settings.gather_max);
            hints.push(format!(
                "the cluster is new: it begins to serve when {count} servers are connected, or {wait} ms after the first"
            ));
        } else if slots.without_primary > 0 {
            hints.push(self.hint_of_refused(slots.without_primary));
        }
        let orphaned_count = self.orphaned_slot_count(now);
        if orphaned_count > 0 {
            hints.push(format!(
                "{orphaned_count} slots wait for servers that were told to leave: start those, or run `kvclient cluster recover` if their disks are lost"
            ));
        }
        if slots.refusing_writes > 0 {
            hints.push(self.hint_of_few_copies(now, slots.refusing_writes));
        }
        if is_starting {
            hints.push(format!(
                "the ECS has just started: {seen_count} of {count} servers are connected so far"
            ));
        }
        if is_stopped {
            hints.push(format!(
                "only {seen_count} of {count} servers are seen: the ECS changes nothing by itself until half are"
            ));
        }
        // `is_stopped` means that the ECS takes no absent server off the ring. That also holds in a
        // cluster whose format level is outdated (R155).
        let is_stopped = is_stopped || self.map.is_outdated();
        let shown = servers.iter().filter(|server| server.is_seen || !is_starting);
        hints.extend(shown.filter_map(|server| self.hint_about(now, server, servers, is_stopped)));
        hints.extend(self.hot_hints());
        let ring_count = self.map.ring().servers().len();
        if ring_count > 0 && ring_count + returning_count(servers) < self.map.replica_count() {
            let replica_count = self.map.replica_count();
            hints.push(format!(
                "each slot should have {replica_count} copies, but the ring has too few servers ({ring_count}): start more"
            ));
        }
        hints
    }

    /// Returns how many slots have members, all of which are absent and were told to leave.
    fn orphaned_slot_count(&self, now: Time) -> usize {
        let is_gone = |id: ServerId| {
            let standing = self.map.known_servers().get(&id).map(|server| server.standing);
            standing == Some(Standing::Leaving) && !self.is_seen(now, id)
        };
        let slots = self.map.slots();
        slots.filter(|(_, slot)| slot.primary.is_some() && slot.members().all(is_gone)).count()
    }

    /// Returns a hint that says why `count` slots refuse writes, and lists the remedies.
    fn hint_of_few_copies(&self, now: Time, count: usize) -> String {
        if let Some(min_copies) = self.settings.min_copies {
            return format!(
                "writes to {count} slots are refused: fewer than {min_copies} servers have a complete copy, as `ecs --min-copies` requires"
            );
        }
        let absent: Vec<_> = self
            .map
            .servers()
            .filter(|(id, server)| server.is_on_ring_or_away() && !self.is_seen(now, *id))
            .map(|(id, _)| self.name_for_commands(now, id))
            .collect();
        let remedies = if absent.is_empty() {
            "They go on when a second copy is made. Run `kvclient cluster leave` for each server that will never work again".to_owned()
        } else {
            format!(
                "Run `kvclient cluster leave` for each absent server that will never come back ({}). Or start one of them, or a new server",
                absent.join(", ")
            )
        };
        format!(
            "writes to {count} slots are refused, because they would depend on one disk. {remedies}. With `ecs --min-copies 1` one copy is enough"
        )
    }

    fn hint_of_refused(&self, count: usize) -> String {
        let mut former: BTreeMap<ServerId, usize> = BTreeMap::new();
        for (_, slot) in self.map.slots().filter(|(_, slot)| slot.primary.is_none()) {
            for server in &slot.former {
                *former.entry(*server).or_default() += 1;
            }
        }
        let holders: Vec<_> =
            former.iter().map(|(server, count)| format!("{server} ({count})")).collect();
        format!(
            "{count} slots cannot be read or written: no complete copy is left; last held by {}. Start those again if they still have their disks. Otherwise `kvclient cluster recover` shows what is left, and recovers it if you agree",
            holders.join(", ")
        )
    }

    fn hint_about(
        &self,
        now: Time,
        server: &ServerStatus,
        servers: &[ServerStatus],
        is_stopped: bool,
    ) -> Option<String> {
        let ServerStatus { id, address, .. } = server;
        if server.has_failed {
            return Some(hint_of_failed(server));
        }
        if server.is_full && server.is_seen {
            return Some(hint_of_full_disk(server));
        }
        if self.was_removed_when_full(*id) {
            return Some(format!(
                "{id} ({address}) is off the ring because its memory or its disk was full; it joins again when it has space for twice its share"
            ));
        }
        match server.standing {
            Standing::Serving if server.is_seen && server.is_stopping => {
                Some(format!("{id} ({address}) is stopping"))
            }
            Standing::Serving if !server.is_seen && is_stopped => Some(format!(
                "{id} ({address}) is not seen: start it, or run `kvclient cluster leave {}` if it will never come back",
                self.name_for_commands(now, *id)
            )),
            Standing::Serving if !server.is_seen => {
                let after_ms = millis(self.settings.rejoin_grace);
                Some(format!(
                    "{id} ({address}) is not seen: start it again. After {after_ms} ms it is taken off the ring"
                ))
            }
            Standing::Away if !server.is_seen && server.primary > 0 => Some(format!(
                "{id} ({address}) is away and holds the only complete copy of {} slots, which wait for it: start it. If its disk is lost, run `kvclient cluster recover`",
                server.primary
            )),
            Standing::Away if !server.is_seen && is_replaced(server, servers) => Some(format!(
                "{id} ({address}) is replaced by a new server, and leaves this list when all copies are made"
            )),
            Standing::Away if !server.is_seen => Some(format!(
                "{id} ({address}) is away; it joins again when it is started. If it will never come back, run `kvclient cluster leave {}`",
                self.name_for_commands(now, *id)
            )),
            Standing::Standby if server.is_seen && !self.grows_by_itself() => {
                Some(format!("{id} ({address}) waits on standby for `join`"))
            }
            Standing::Serving | Standing::Away | Standing::Standby | Standing::Leaving => None,
        }
    }

    /// Returns a hint for each server that is seen, but has timed out as a learner since its last
    /// promotion.
    ///
    /// Other servers may be unable to reach its `--advertise` address, although the ECS hears from
    /// it. The ECS cannot know the cause, but it knows which servers should send the copies, and to
    /// which address.
    pub(super) fn hints_of_unreached(
        &self,
        servers: &[ServerStatus],
        moves: &[Move],
    ) -> Vec<String> {
        let is_stuck = |server: &&ServerStatus| {
            server.is_seen && self.peers.get(server.id).is_some_and(|peer| peer.strikes > 0)
        };
        let hint = |server: &ServerStatus| {
            let copies = moves.iter().find(|copies| copies.to == server.id)?;
            let from: Vec<String> = copies
                .from
                .iter()
                .filter_map(|source| servers.iter().find(|server| server.id == source.server))
                .map(|source| format!("{} ({})", source.id, source.address))
                .collect();
            (!from.is_empty()).then(|| {
                format!(
                    "{} does not get its copies in time from {}: check that they can reach its --advertise address {}. Their logs say more",
                    server.id,
                    from.join(", "),
                    server.address
                )
            })
        };
        servers.iter().filter(is_stuck).filter_map(hint).collect()
    }
}

/// Returns advice about a failed disk. The advice must be safe even if several disks fail.
fn hint_of_failed(server: &ServerStatus) -> String {
    let ServerStatus { id, address, primary, backup, .. } = server;
    let then = match primary + backup {
        0 => "If it fails again, start it with an empty folder on another disk: one server at a time, and keep the old folder \
             until all slots have all copies"
            .to_owned(),
        count => format!(
            "Do not replace the disk: {count} slots have no other complete copy"
        ),
    };
    format!(
        "a write to the disk of {id} ({address}) failed: start the server again on the same folder, and it reads its data back. {then}"
    )
}
