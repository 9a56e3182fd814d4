//! Logs damage and its repair, because the storage engine and the state machine do not log.

use std::time::{Duration, Instant};

use bitcask::{Finding, SlotId, Store};
use protocol::escape::{Place, escape_into};
use record_names::PagesId;

use crate::node::Node;

/// How long slots may wait for the comparison of their copies before an error is logged.
const UNVERIFIED_MAX: Duration = Duration::from_secs(30);

/// The maximum number of a key's bytes that a log line shows.
const SHOWN_LEN_MAX: usize = 200;

/// What has been logged about damage, so that only changes are logged.
#[derive(Debug, Default)]
pub(super) struct DamageLog {
    repaired_count: u64,
    had_unnamed: bool,
    /// When to check next whether slots still wait for the comparison of their copies.
    check_at: Option<Instant>,
}

impl DamageLog {
    /// Logs the damage and repairs since the last call.
    pub(super) fn report(&mut self, node: &Node) {
        for finding in node.store.take_findings() {
            report_finding(&node.store, &finding);
        }
        let counts = node.store.damage_counts();
        if counts.repaired_count > self.repaired_count {
            let count = counts.repaired_count - self.repaired_count;
            log::info!(
                "damaged records were repaired: {count}; still damaged: {}",
                counts.record_count
            );
            self.repaired_count = counts.repaired_count;
        }
        match (std::mem::replace(&mut self.had_unnamed, counts.has_unnamed), counts.has_unnamed) {
            (false, true) => {
                log::warn!(
                    "nothing says which records were in the damaged bytes, so this server compares its copies with the others"
                );
                self.check_at = Some(Instant::now() + UNVERIFIED_MAX);
            }
            (true, false) => log::info!("all copies of this server have been compared"),
            (true, true) => self.log_if_stuck(node),
            (false, false) => {}
        }
    }

    fn log_if_stuck(&mut self, node: &Node) {
        if self.check_at.is_none_or(|at| Instant::now() < at) {
            return;
        }
        self.check_at = Some(Instant::now() + 10 * UNVERIFIED_MAX);
        let count = node.inspect(|core| core.machine().unverified_primary_count());
        if count > 0 {
            log::error!(
                "{count} slots are not served until another member can be compared with. Start the other servers. If they are gone for good, run `kvclient cluster leave` for each, restart this server, and run `kvclient cluster recover`"
            );
        }
    }
}

fn report_finding(store: &Store, finding: &Finding) {
    match finding {
        Finding::Record { slot, key, cause } => {
            log::error!("{} cannot be read from this disk: {cause}", describe(store, *slot, key));
        }
        Finding::Bytes { path, offset, len } => {
            log::error!("{} has {len} damaged bytes, the first at byte {offset}", path.display());
        }
        Finding::Removed(path) => {
            log::info!("{} was damaged, and has been replaced", path.display())
        }
        _ => {}
    }
}

/// Describes a record for the log in terms that a user knows, given its stored name.
pub(super) fn describe(store: &Store, slot: SlotId, name: &[u8]) -> String {
    if let Some(key) = describe_key(name) {
        return key;
    }
    let Some(id) = PagesId::in_name(name) else {
        return format!("a record of a transaction in slot {}", slot.index());
    };
    let anchor = store.record(slot, &id.anchor()).ok().flatten().and_then(|record| record.value);
    let owner = anchor.filter(|value| record_names::Cut::parse(value).is_none());
    match owner.as_deref().and_then(describe_key) {
        Some(key) => format!("a page of {key}"),
        None => format!("a page of a collection in slot {}", slot.index()),
    }
}

fn describe_key(name: &[u8]) -> Option<String> {
    let (database, key) = record_names::key_in(name)?;
    let mut shown = Vec::new();
    escape_into(key.get(..SHOWN_LEN_MAX).unwrap_or(key), Place::Key, &mut shown);
    let rest = if key.len() > SHOWN_LEN_MAX { "…" } else { "" };
    Some(format!("key {}{rest} of database {database}", String::from_utf8_lossy(&shown)))
}
