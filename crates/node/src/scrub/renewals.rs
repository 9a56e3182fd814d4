//! The host's part in replacing damaged copies below format level 6 (R4). A server may drop its
//! damaged copy only if the other members have good ones. So when the state machine has an inquiry,
//! this module asks those servers for their `info`. It also logs the state machine's decisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::CLUSTER_USER;
use client::{Config, Coordinator, Credentials};
use cluster::{DamageInquiry, Event, Renewal, ServerId, SlotId};
use protocol::AUTH_REQUIRED;

use super::findings::describe;
use crate::node::Node;
use crate::storage::conversions::engine_slot;

/// How long a server may take to accept a connection, and to answer. The scrub waits meanwhile.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The decisions that have been logged.
#[derive(Debug, Default)]
pub(super) struct RenewalLog {
    logged: BTreeMap<SlotId, Renewal>,
}

impl RenewalLog {
    /// Answers the state machine's inquiry, if it has one, and logs its new decisions.
    pub(super) fn serve(&mut self, node: &Arc<Node>) {
        if node.can_compare() || node.store.damaged_slots().is_empty() {
            self.logged.clear();
            return;
        }
        let inquiry = node.inspect(|core| core.machine().damage_inquiry().cloned());
        if let Some(DamageInquiry { number, mut servers }) = inquiry {
            servers.retain(|id| ask_info(node, *id).is_some_and(|info| shows_no_damage(&info)));
            node.handle(Event::DamageReports { inquiry: number, undamaged: servers });
        }
        let decisions = node.inspect(|core| core.machine().renewals().clone());
        for (slot, decision) in &decisions {
            if self.logged.get(slot) != Some(decision) {
                log_decision(node, *slot, *decision);
            }
        }
        self.logged = decisions;
    }
}

fn log_decision(node: &Node, slot: SlotId, decision: Renewal) {
    let index = slot.index();
    let why = match decision {
        Renewal::Begun => {
            log::warn!("slot {index}: this server gives up its damaged copy, and gets a new one");
            return;
        }
        Renewal::LacksCopies => "the slot lacks another copy",
        Renewal::OthersInDoubt => "another member reports damage or does not answer",
        Renewal::Full => "it has no room for a new one",
    };
    let slot = engine_slot(slot);
    let Some((_, name)) = node.store.next_damaged(slot, None) else { return };
    let key = describe(&node.store, slot, &name);
    log::error!(
        "slot {index}: this server keeps its damaged copy, because {why}. To repair it, write or delete {key}"
    );
}

/// Returns a server's answer to `info`. If that server has users, the request logs in with the
/// cluster's secret, as the ECS does.
fn ask_info(node: &Node, id: ServerId) -> Option<String> {
    let map = node.map();
    let server = map.known_servers().get(&id)?;
    let tls = match (&node.tls, &server.names.own) {
        (Some(tls), Some(name)) => Some(tls.for_host(&name.host)),
        (tls, _) => tls.clone(),
    };
    let ask = |credentials| {
        let config = Config {
            timeout: ANSWER_MAX,
            connect_timeout: ANSWER_MAX,
            tls: tls.clone(),
            credentials,
            ..Config::default()
        };
        Coordinator::new(server.address.clone(), config).ask("info").ok()
    };
    // A server without users refuses a login, so the first try has none.
    let answer = ask(None)?;
    match &node.secret {
        Some(secret) if answer.ends_with(AUTH_REQUIRED) => {
            ask(Some(Credentials::new(CLUSTER_USER, secret.as_bytes())))
        }
        _ => Some(answer),
    }
}

/// Returns whether an answer to `info` says that the server has no damage. Versions before 0.1.13
/// have only the count of files.
fn shows_no_damage(info: &str) -> bool {
    let mut words = info.split(' ').skip(1);
    let pairs: BTreeMap<_, _> = std::iter::from_fn(|| words.next().zip(words.next())).collect();
    pairs.get("damaged_files") == Some(&"0")
        && pairs.get("damaged_records").is_none_or(|count| *count == "0")
        && pairs.get("damage_unnamed").is_none_or(|it| *it == "no")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_denies_all_damage_counts_as_undamaged() {
        for (info, is_undamaged) in [
            ("info_success keys 3 damaged_files 0", true),
            ("INFO_SUCCESS damaged_files 0 damaged_records 0 damage_unnamed no", true),
            ("info_success damaged_files 1", false),
            ("info_success damaged_files 0 damaged_records 2 damage_unnamed no", false),
            ("info_success damaged_files 0 damaged_records 0 damage_unnamed yes", false),
            ("info_success keys 3", false),
            ("error too many connections", false),
        ] {
            assert_eq!(shows_no_damage(info), is_undamaged, "{info}");
        }
    }
}
