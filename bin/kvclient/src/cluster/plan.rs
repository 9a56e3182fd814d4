//! `cluster plan`: shows each server's part of the ring before and after a change, and which slots
//! each server would copy from which others.

use cluster::coordinator::elastic::Mode;
use cluster::coordinator::spawn::Spawned;
use cluster::coordinator::{Decided, Move, Next, Plan, Status};

use super::printable;
use super::table::{Names, add_part, bytes, percent, table};
use terminal::show::{count, number};

/// Returns the lines of a plan. The servers' addresses come from `status`.
pub(super) fn lines(plan: &Plan, status: &Status) -> Vec<String> {
    let names = Names::new(&status.servers);
    let mut lines = Vec::new();
    if let Some(why) = &plan.refusal {
        lines.push(format!("refused now: {}; otherwise:", printable(why)));
    }
    lines.push(if plan.moves.is_empty() {
        "nothing would move".to_owned()
    } else if plan.slots == 0 {
        "nothing would be copied".to_owned()
    } else {
        format!("{} of slots, {}, would be made", copies(plan.slots), bytes(plan.bytes))
    });
    if !plan.shares.is_empty() {
        add_part(&mut lines, shares(plan, status, &names));
    }
    add_part(&mut lines, plan.moves.iter().flat_map(|moved| move_lines(moved, &names)));
    add_part(&mut lines, plan.hints.iter().map(|hint| format!("! {}", printable(hint))));
    if let Some(next) = &plan.next {
        add_part(&mut lines, next_lines(next, plan.spawned.as_ref()));
        lines.extend(plan.spawned.iter().flat_map(spawned_lines));
    }
    lines
}

/// Formats a number of copies, such as "1 copy" or "3 copies".
pub(super) fn copies(count: usize) -> String {
    if count == 1 { "1 copy".to_owned() } else { format!("{} copies", number(count)) }
}

fn move_lines(moved: &Move, names: &Names) -> Vec<String> {
    let to = names.of(moved.to);
    let copies = moved.from.iter().map(|source| {
        let (from, slots) = (names.of(source.server), count(source.slots, "slot"));
        format!("{from} -> {to}  {slots}, {}", bytes(source.bytes))
    });
    let hand_overs = (moved.hand_overs > 0).then(|| {
        format!("{to} would become primary of {} it holds", count(moved.hand_overs, "slot"))
    });
    copies.chain(hand_overs).collect()
}

/// Describes the next automatic decision, in at most two lines.
pub(super) fn next_lines(next: &Next, spawned: Option<&Spawned>) -> Vec<String> {
    let mode = match next.mode {
        Mode::Off => "off",
        Mode::Suggest => "suggest",
        Mode::On => "on",
    };
    let what = if next.step == "none" { "nothing to do" } else { "next" };
    let mut lines = vec![format!("elastic ({mode}), {what}: {}", printable(&next.why))];
    if let Some(in_ms) = next.in_ms {
        let will = match next.mode {
            Mode::On if next.step != "start" => "is decided",
            Mode::On if spawned.is_some() => "is started",
            Mode::Off | Mode::Suggest | Mode::On => "is right",
        };
        lines.push(format!(
            "  {will} in {} s, if it stays so; {} of slots, {}, about {} s at the move rate",
            in_ms.div_ceil(1000),
            copies(next.slots),
            bytes(next.bytes),
            next.transfer_ms.div_ceil(1000)
        ));
    }
    lines
}

/// Returns a line for each process that the ECS started, and the reason for any failed start.
pub(super) fn spawned_lines(spawned: &Spawned) -> Vec<String> {
    let mut lines =
        vec![format!("spawned: {} of at most {}", spawned.processes.len(), spawned.max)];
    lines.extend(spawned.processes.iter().map(|process| {
        let server = process.server.as_ref().map(|id| format!("{id:.8}"));
        format!(
            "  {}  {}, pid {}, server {} at {}",
            process.number,
            printable(&process.state),
            process.pid,
            printable(server.as_deref().unwrap_or("not known yet")),
            printable(process.address.as_deref().unwrap_or("-")),
        )
    }));
    lines.extend(spawned.failure.as_ref().map(|why| {
        let when =
            spawned.retry_ms.map(|ms| format!("; the next may start in {} s", ms.div_ceil(1000)));
        format!("  ! {}{}", printable(why), when.unwrap_or_default())
    }));
    lines
}

/// Describes the last automatic decision in one line.
pub(super) fn decided_line(decided: &Decided) -> String {
    format!("elastic, {} s ago: {}", decided.ago_ms / 1000, printable(&decided.why))
}

fn shares(plan: &Plan, status: &Status, names: &Names) -> Vec<String> {
    let all = usize::from(status.slot_count);
    let rows = plan.shares.iter().map(|share| {
        let server = status.servers.iter().find(|server| server.id == share.server);
        vec![
            names.of(share.server),
            server.map(|server| printable(&server.address)).unwrap_or_default(),
            percent(share.before, all),
            percent(share.after, all),
        ]
    });
    table(&["<server", "<address", ">share now", ">then"], rows)
}
