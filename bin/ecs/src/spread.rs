//! The commands `spread` and `plan spread`. `spread` makes the coordinator place copies according
//! to the servers' zones. Both commands first ask the servers for their free space.

use std::collections::BTreeMap;

use cluster::ServerId;
use cluster::coordinator::{Answer, Event, Plan, PlannedCommand};

use crate::host::{Host, Unanswered};
use crate::reply::{Reply, WAIT_MAX, json_reply};
use crate::server_facts::{ServerFacts, room};

/// Answers `spread`.
pub(crate) fn answer(host: &Host) -> Reply {
    let room = free_space(host)?;
    let event = |ticket| consensus::Event::Coordinator(Event::Spread(ticket, room.clone()));
    if let Answer::Done | Answer::Already = host.command(WAIT_MAX, event)? {
        return Ok("spread_success".to_owned());
    }
    let why = host.look(WAIT_MAX, |_, it, now| it.spread_refusal(now, &room))?;
    Ok(format!("spread_error {}", why.as_deref().unwrap_or("the cluster was changing; try again")))
}

/// Answers `plan spread`.
pub(crate) fn plan(host: &Host) -> Reply {
    let room = free_space(host)?;
    let refusal = host.look(WAIT_MAX, |_, it, now| it.spread_refusal(now, &room))?;
    let plan = host.look(WAIT_MAX, |_, it, now| it.plan(now, PlannedCommand::Spread))?;
    Ok(json_reply("plan", &Plan { refusal, ..plan }))
}

/// Returns the free space in bytes of each connected server that answers.
fn free_space(host: &Host) -> Result<BTreeMap<ServerId, u64>, Unanswered> {
    let servers = host.look(WAIT_MAX, |_, it, now| it.witnesses(now))?;
    let facts = servers.into_iter().filter_map(|(id, address)| {
        let info = host.queries.info(&address).ok()?;
        Some((id, ServerFacts::new(&address, &info, None)))
    });
    Ok(room(&facts.collect()))
}
