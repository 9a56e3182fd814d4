//! `cluster leave`: takes a server off the ring. It asks for confirmation only if data would be
//! lost.
//!
//! ```text
//! leave SERVER ──▶ done
//!      └── refused, because slots wait for its whole copies ──▶ the loss ──▶ yes? ──▶ done
//! ```
//!
//! The request identifies the server by its id, because after the preview its address might pass to
//! another server.
//!
//! If a slot's only members have just restarted, the command first waits up to 4 s until they
//! report the state of their copies.

use client::Coordinator;
use cluster::coordinator::{Loss, Plan};
use terminal::answer::Answer;
use terminal::confirmation::confirm;
use terminal::exit_status::Status;

use super::recover::{are, holders, slot_ranges_text, sum};
use super::{ask, order, request_json};

/// Takes the server called `name` off the ring. If that loses data, the operator must agree first.
pub(super) fn run(ecs: &mut Coordinator, name: &str, is_agreed: bool) -> Result<Answer, Answer> {
    let done = "leaves the ring; it stops when it has handed over all its slots";
    let refusal = match order(ecs, &format!("leave {name}"), done) {
        Err(refusal) if is_about_loss(&refusal) => refusal,
        outcome => return outcome,
    };
    let plan: Plan = request_json(ecs, &format!("plan leave {name}"))?;
    let Some(loss) = plan.loss else { return Err(refusal) };

    let mut lines = loss_lines(&loss);
    if !is_agreed {
        confirm(&lines, "Lost data cannot be restored.")?;
    }
    ask(ecs, &format!("leave {} lose_data", loss.lost.server))?;
    lines.push(format!(
        "done: {} leaves the ring, and the slots are served from what is left",
        loss.lost.server
    ));
    Ok(Answer::table(lines, None))
}

fn is_about_loss(refusal: &Answer) -> bool {
    refusal.status == Status::Refused && refusal.lines.iter().any(|line| line.contains(Loss::CAUSE))
}

fn loss_lines(loss: &Loss) -> Vec<String> {
    let slots = are(sum(&loss.partial));
    let mut lines = vec![format!("{slots} not served, and would lose the last whole copy")];
    let lost = std::slice::from_ref(&loss.lost);
    lines.extend(holders("lost for good, according to you:", lost, false));
    lines.extend(holders("have copies of them, which lack writes:", &loss.found, false));
    lines.push(format!(
        "{slots} served from what is left of them: {}",
        slot_ranges_text(&loss.partial)
    ));
    lines.push(String::new());
    lines
}
