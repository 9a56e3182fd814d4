//! A client that scans a pinned database, and reads each page from a random copy (R108). The
//! storage engine divides the keys of the database's slot into *parts*, which are tiny here.
//!
//! Keys are put and deleted meanwhile, so the copies split and join their parts at different times.
//! A scan must return each key that had the same record at every copy that the scan has read.

use std::collections::BTreeMap;

use bitcask::ScanHash;
use cluster::{Ask, Bytes, Lsn};
use record_names::Pinned;

use crate::workloads::client::slot_of;
use crate::world::World;

/// The number of keys, which fill about ten parts.
const KEY_COUNT: u8 = 32;

/// A page has as many keys as a tiny part, so a copy's own cursors lie between its parts.
const PAGE_COUNT: usize = 4;

/// A scan in progress.
#[derive(Debug)]
pub struct Scan {
    cursor: ScanHash,
    /// The keys that the scan has yet to return, with their lsns when it began.
    due: BTreeMap<Bytes, Lsn>,
}

impl World {
    /// Changes a key now and then, and reads the next page at any member of the slot.
    pub(super) fn continue_pinned_scan(&mut self) {
        let database = self.plan.scanned_database();
        let name_of = |key: u8| Bytes::from(&*Pinned::from_iter([database]).name(database, &[key]));
        let has_parts = self.plan.storage == crate::plan::Under::Engine;
        if !has_parts || !self.ecs.map.placements().pinned.has(database) {
            return;
        }
        let name = name_of(self.net_rng.u8(..KEY_COUNT));
        let slot = slot_of(&name, self.plan.slots);
        match self.net_rng.u8(..8) {
            0 => self.send_visit(name, Ask::Delete { request: None }),
            1..4 => {
                let value = Bytes::from(*b"scanned");
                let put = Ask::Put { value, expires_at_ms: None, condition: None, request: None };
                self.send_visit(name, put);
            }
            _ => {}
        }

        // Choose a copy, and forget the keys whose record is different there.
        let members: Vec<_> = self.ecs.map.slot(slot).members().collect();
        let chosen = self.net_rng.choice(members);
        let host = self.servers.iter().find(|host| Some(host.id) == chosen);
        let Some(host) = host.filter(|host| host.machine.is_some() && host.disk.has(slot)) else {
            return;
        };
        let version_of = |name: &Bytes| {
            host.disk.newest(slot, name).filter(|entry| entry.is_live).map(|entry| entry.lsn)
        };
        let mut scan = self.scan.take().unwrap_or_else(|| {
            let names = (0..KEY_COUNT).map(name_of);
            let due = names.filter_map(|name| Some((name.clone(), version_of(&name)?))).collect();
            Scan { cursor: ScanHash::FIRST, due }
        });
        scan.due.retain(|name, version| version_of(name) == Some(*version));

        // Read the page.
        let (names, next) = host.disk.keys_from(database, slot, scan.cursor, PAGE_COUNT);
        for name in names {
            scan.due.remove(name.as_slice());
        }
        match next {
            Some(cursor) => self.scan = Some(Scan { cursor, ..scan }),
            None if scan.due.is_empty() => self.tally.scans += 1,
            None => self.fail(format!("R108: a scan misses {} keys", scan.due.len())),
        }
    }
}
