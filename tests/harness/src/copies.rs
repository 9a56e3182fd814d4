//! Reads what stopped servers have stored in their folders.
//!
//! Idle servers that hold the same slots must hold the same [`records`], with the same lsns and
//! bytes.

use super::cluster::{Cluster, SLOT_COUNT};
use super::{Server, eventually, figure, records};
use bitcask::reserved::PREFIX;
use bitcask::{Config, SlotId, Store};
use record_names::{FieldExpiry, PagesId};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

/// Opens the folder of a stopped server.
fn open(folder: &Path) -> Store {
    let opened = Store::open(folder, Config::default());
    opened.unwrap_or_else(|e| panic!("{} cannot be read: {e}", folder.display())).0
}

/// Returns the value of `key` in a stopped server's folder, whether it is committed or not.
pub fn held(folder: &Path, key: &str) -> Option<String> {
    let store = open(folder);
    let slots = (0..SLOT_COUNT).filter_map(SlotId::new).filter(|slot| store.has_slot(*slot));
    let mut copies = slots.map(|slot| records::read(&store, slot).expect("records can be read"));
    let (_, value) = copies.find_map(|mut copy| copy.remove(key.as_bytes()))?;
    Some(String::from_utf8_lossy(&value).into_owned())
}

/// Returns whether a running server has records that it will delete by itself: those of an
/// unsettled transaction, pages without a head, or expired fields of a hash.
fn has_garbage(server: &Server) -> bool {
    let folder = tempfile::tempdir_in(server.dir().parent().unwrap()).unwrap();
    let backup = folder.path().join("backup");
    let reply = server.ask(&format!("backup {}", backup.display()));
    assert!(reply.starts_with("backup_success"), "{reply}");
    let store = open(&backup);
    let slots = (0..SLOT_COUNT).filter_map(SlotId::new).filter(|slot| store.has_slot(*slot));
    let all: records::Copy = slots.flat_map(|slot| records::read(&store, slot).unwrap()).collect();
    let owned: Vec<_> = all.values().filter_map(|(_, value)| PagesId::in_head(value)).collect();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let mut expiries = all.values().filter_map(|(_, value)| FieldExpiry::in_head(value));
    if expiries.any(|expiry| u128::from(expiry.first_ms) <= now.as_millis()) {
        return true;
    }
    all.keys().any(|name| {
        let is_vote_or_commit = matches!(name.strip_prefix(&PREFIX), Some([b'v' | b'c', ..]));
        is_vote_or_commit || PagesId::in_name(name).is_some_and(|id| !owned.contains(&id))
    })
}

/// Waits until a server has deleted its garbage, such as the records of transactions.
pub fn wait_until_tidy(server: &Server) {
    eventually("the garbage of Redis clients is deleted", || !has_garbage(server));
}

/// Stops all servers, and asserts that they hold the same records. The cluster must be idle, and
/// have as many servers as copies.
pub fn assert_equal(cluster: &mut Cluster) {
    cluster.wait_until_settled();
    // Wait for garbage collection first. The servers stop one after the other, so the first would
    // miss the deletes that the others still make.
    for server in cluster.running().filter(|server| figure(&server.ask("info"), "pages") > 0) {
        wait_until_tidy(server);
    }
    let running = cluster.servers.iter_mut().filter(|server| server.is_running());
    let ended = running.map(|server| {
        assert_eq!(server.terminate().code(), Some(0));
        open(server.dir())
    });
    let stores: BTreeMap<u8, Store> = (1..).zip(ended).collect();
    let slots = (0..SLOT_COUNT).filter_map(SlotId::new).map(|slot| {
        let holders = stores.iter().filter(|(_, store)| store.has_slot(slot));
        let holders: Vec<u8> = holders.map(|(number, _)| *number).collect();
        assert_eq!(holders.len(), stores.len().min(3), "{slot:?} is where it belongs, only");
        (slot, holders)
    });
    let compared = records::compare(&stores, &slots.collect::<Vec<_>>());
    compared.unwrap_or_else(|differences| panic!("{differences}"));
}
