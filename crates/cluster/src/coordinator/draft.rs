//! A decision under construction: uncommitted changes, laid over the map.
//!
//! All changes that follow from one event go into one draft. The draft becomes one [`Entry`] and
//! one version of the map, so a crash keeps all of the changes or none. Each change sees the
//! earlier ones, and a slot changes at most once.

use std::collections::BTreeMap;

use hashring::Ring;

use super::departures::two_copies;
use super::event::Entry;
use super::mark_changes;
use crate::map::level::Level;
use crate::map::listed::{Server, Slot};
use crate::map::placements::Placements;
use crate::map::{Delta, Map};
use crate::types::{ServerId, SlotId};

/// Changes laid over a map.
pub(super) struct Draft<'a> {
    map: &'a Map,
    servers: BTreeMap<ServerId, Server>,
    ring: Option<Ring>,
    placements: Option<Placements>,
    slots: BTreeMap<SlotId, Slot>,
    /// How often each kind of slot change was made, for the log.
    counts: BTreeMap<&'static str, usize>,
    about: Vec<ServerId>,
    level: Level,
    needs_two_copies: bool,
}

impl<'a> Draft<'a> {
    pub(super) fn new(map: &'a Map) -> Self {
        Self {
            map,
            servers: BTreeMap::new(),
            ring: None,
            placements: None,
            slots: BTreeMap::new(),
            counts: BTreeMap::new(),
            about: Vec::new(),
            level: map.level(),
            needs_two_copies: map.needs_two_copies(),
        }
    }

    pub(super) fn server(&self, id: ServerId) -> Option<&Server> {
        self.servers.get(&id).or_else(|| self.map.known_servers().get(&id))
    }

    /// Returns all servers that the map will remember.
    pub(super) fn servers(&self) -> impl Iterator<Item = &Server> {
        let known = self.map.known_servers().iter();
        let unchanged = known.filter(|(id, _)| !self.servers.contains_key(id));
        unchanged.chain(&self.servers).map(|(_, server)| server)
    }

    pub(super) fn slot(&self, id: SlotId) -> &Slot {
        self.slots.get(&id).unwrap_or_else(|| self.map.slot(id))
    }

    /// Returns a slot if this draft does not change it yet.
    pub(super) fn unchanged_slot(&self, id: SlotId) -> Option<&Slot> {
        (!self.slots.contains_key(&id)).then(|| self.map.slot(id))
    }

    pub(super) fn ring(&self) -> &Ring {
        self.ring.as_ref().unwrap_or_else(|| self.map.ring())
    }

    pub(super) fn set_server(&mut self, id: ServerId, server: Server) {
        if self.map.known_servers().get(&id) != Some(&server) {
            self.servers.insert(id, server);
        }
    }

    pub(super) fn set_ring(&mut self, ring: Ring) {
        self.ring = (ring != *self.map.ring()).then_some(ring);
    }

    pub(super) fn set_placements(&mut self, placements: Placements) {
        self.placements = Some(placements);
    }

    pub(super) fn require_two_copies(&mut self) {
        self.needs_two_copies = true;
    }

    pub(super) fn allow_one_copy(&mut self) {
        self.needs_two_copies = false;
    }

    /// Changes a slot, unless `slot` is `None`. Returns whether the slot changed.
    pub(super) fn set_slot(&mut self, id: SlotId, kind: &'static str, slot: Option<Slot>) -> bool {
        let Some(mut slot) = slot else { return false };
        mark_changes::follow(self.map.slot(id), &mut slot);
        let before = self.slots.insert(id, slot);
        assert!(before.is_none(), "a slot changes once in a decision");
        *self.counts.entry(kind).or_default() += 1;
        true
    }

    /// Like `set_slot`, for a change that the slot's serving primary has requested. Also forgets
    /// the absent copies that the slot no longer needs. Returns whether the slot changed.
    pub(super) fn set_served_slot(
        &mut self,
        id: SlotId,
        kind: &'static str,
        slot: Option<Slot>,
    ) -> bool {
        let is_changed = self.set_slot(id, kind, slot);
        if is_changed && let Some(slot) = self.slots.get_mut(&id) {
            mark_changes::forget_absent(self.map, id, slot);
        }
        is_changed
    }

    /// Raises the format level to `level`, if that is higher. Every version must change some part
    /// of the map, so the entry of `server` is rewritten unchanged.
    pub(super) fn raise_level(&mut self, level: Level, server: ServerId) {
        if let Some(entry) = self.server(server).filter(|_| level > self.level).cloned() {
            self.servers.insert(server, entry);
            self.counts.insert("format level", level.0.into());
            self.level = level;
        }
    }

    /// Records that a server lost a slot because another server accused it.
    pub(super) fn accuse(&mut self, server: ServerId) {
        if !self.about.contains(&server) {
            self.about.push(server);
        }
    }

    /// Returns the decision, if the draft changes anything.
    pub(super) fn finish(self, why: &str) -> Option<Entry> {
        if self.servers.is_empty()
            && self.ring.is_none()
            && self.placements.is_none()
            && self.slots.is_empty()
        {
            return None;
        }
        let needs_two_copies = self.needs_two_copies || two_copies::begins(self.map, &self);
        let mut why = describe(why, &self.counts);
        match (self.map.needs_two_copies(), needs_two_copies) {
            (false, true) => why.push_str("; by default a write now needs two copies"),
            (true, false) => why.push_str("; by default a write now needs one copy"),
            _ => {}
        }
        let (from, to) = (self.map.version(), self.map.version().next());
        let server = |(id, server)| (id, Server { changed: to, ..server });
        let slot = |(id, slot)| (id, Slot { changed: to, ..slot });
        Some(Entry {
            why,
            delta: Delta {
                from,
                to,
                servers: self.servers.into_iter().map(server).collect(),
                ring: self.ring.map(|ring| (to, ring)),
                slots: self.slots.into_iter().map(slot).collect(),
                placements: self.placements.map(|placements| (to, placements)),
                level: self.level,
                needs_two_copies,
            },
            about: self.about,
        })
    }
}

fn describe(why: &str, counts: &BTreeMap<&'static str, usize>) -> String {
    let counts: Vec<_> = counts.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    if counts.is_empty() { why.to_owned() } else { format!("{why}: {}", counts.join(", ")) }
}
