//! The verb `recover`, for slots whose members are all lost. It asks every connected server for its copies, and lets
//! the machine compute or carry out what happens to these slots.
//!
//! ```text
//! recover [<server> ...]                      shows the result without these servers: JSON with a number
//! recover lose_data <number> [<server> ...]   does exactly that
//! ```

use std::collections::{BTreeMap, BTreeSet};

use cluster::coordinator::{Answer, Event, SurvivingCopies};
use cluster::{Map, ServerId};
use net::Replies;

use crate::host::Host;
use crate::reply::{find_server, json_reply, printable, reply_now, reply_when_durable};

/// Without this word nothing is changed.
const CONSENT: &str = "lose_data";

/// Answers the verb, with its arguments.
pub(crate) fn answer(host: &Host, words: &[&str], replies: &mut Replies) {
    let (number, lost) = match words {
        [CONSENT, number, lost @ ..] => (Some(*number), lost),
        [CONSENT] => {
            return reply_now(replies, "recover_error say the number that `recover` gave, too");
        }
        lost => (None, lost),
    };
    let lost = match host.read_map(|map| find_servers(map, lost)) {
        Ok(lost) => lost,
        Err(why) => return reply_now(replies, &format!("recover_error {why}")),
    };
    let surviving = SurvivingCopies { lost, copies: copies(host) };
    let recovery = host.recovery(&surviving);
    let Some(number) = number else {
        return reply_when_durable(host, replies, json_reply("recover", &recovery));
    };
    if let Some(why) = recovery.refusal {
        return reply_now(replies, &format!("recover_error {why}"));
    }
    let event = |ticket| Event::Recover(ticket, surviving, number.to_owned());
    host.command(replies.reserve(), event, |answer, _| {
        let reply = match answer {
            Answer::Done | Answer::Already => "recover_success",
            Answer::NoServer | Answer::NotNow => {
                "recover_error something has changed since you were shown what would happen: look again"
            }
        };
        format!("{reply}\r\n").into_bytes()
    });
}

fn find_servers(map: &Map, names: &[&str]) -> Result<BTreeSet<ServerId>, String> {
    let find =
        |name: &&str| find_server(map, name).map_err(|why| format!("{}: {why}", printable(name)));
    names.iter().map(find).collect()
}

/// Returns the copies of every connected server that answers.
fn copies(host: &Host) -> BTreeMap<ServerId, Vec<cluster::SlotCopy>> {
    let told = host.connected_servers().into_iter().filter_map(|(id, address)| {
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
