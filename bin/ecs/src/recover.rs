//! The command `recover`, for slots whose members are all lost or are waiting for lost servers. The
//! command asks every connected server which copies it holds. The coordinator then previews or
//! executes the recovery of these slots. A preview has a number, which the operator repeats to
//! execute exactly that recovery.
//!
//! ```text
//! recover [<server> ...]                      shows the result without these servers: JSON with a number
//! recover lose_data <number> [<server> ...]   does exactly that
//! ```

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::{Answer, Coordinator, Event, Preference, SurvivingCopies};
use cluster::{ServerId, Time};

use crate::host::Host;
use crate::reply::{Reply, WAIT_MAX, find_server, json_reply, printable};

/// The confirmation word. Without it, `recover` changes nothing.
const CONSENT: &str = "lose_data";

/// Returns the reply to `recover` with the arguments `words`.
pub(crate) fn answer(host: &Host, words: &[&str]) -> Reply {
    let (number, lost) = match words {
        [CONSENT, number, lost @ ..] => (Some(*number), lost),
        [CONSENT] => return Ok("recover_error say the number that `recover` gave, too".into()),
        lost => (None, lost),
    };
    let found = host.look(WAIT_MAX, |node, coordinator, now| {
        (find_servers(coordinator, now, lost), coordinator.witnesses(now), node.status(now).term)
    })?;
    let (surviving, term) = match found {
        (Ok(lost), servers, term) => {
            (SurvivingCopies { lost, copies: copies(host, servers) }, term)
        }
        (Err(why), ..) => return Ok(format!("recover_error {why}")),
    };
    let (recovery, later_term) =
        host.look(WAIT_MAX, |node, it, now| (it.recovery(now, &surviving), node.status(now).term))?;
    if later_term != term {
        // The leader has changed. Another leader may have moved copies since the servers were
        // asked, so their answers cannot be used.
        return Err(host.not_leader());
    }
    let Some(number) = number else { return Ok(json_reply("recover", &recovery)) };
    if let Some(why) = recovery.refusal {
        return Ok(format!("recover_error {why}"));
    }
    let event = |ticket| {
        consensus::Event::Coordinator(Event::Recover(ticket, surviving, number.to_owned()))
    };
    Ok(match host.command(WAIT_MAX, event)? {
        Answer::Done | Answer::Already => "recover_success",
        Answer::NoServer | Answer::NotNow | Answer::WouldLoseData => {
            "recover_error something has changed since you were shown what would happen: look again"
        }
    }
    .to_owned())
}

fn find_servers(
    coordinator: &Coordinator,
    now: Time,
    names: &[&str],
) -> Result<BTreeSet<ServerId>, String> {
    let find = |name: &&str| {
        find_server(coordinator, now, name, Preference::Absent)
            .map_err(|why| format!("{}: {why}", printable(name)))
    };
    names.iter().map(find).collect()
}

/// Asks each of `servers` for its slot copies. Servers that do not answer are omitted.
fn copies(
    host: &Host,
    servers: Vec<(ServerId, String)>,
) -> BTreeMap<ServerId, Vec<cluster::SlotCopy>> {
    let told = servers.into_iter().filter_map(|(id, address)| {
        match host.queries.json(&address, "copies") {
            Ok(copies) => Some((id, copies)),
            Err(why) => {
                log::warn!("{id} ({address}) did not report its copies: {why}");
                None
            }
        }
    });
    told.collect()
}
