//! `cluster recover`: shows which data is lost if certain servers never come back. If the operator
//! accepts the loss, every slot is served again.
//!
//! ```text
//! recover                  which servers are missing, and which slots only they have
//! recover SERVER ...       what happens without these servers ──▶ yes? ──▶ done
//! ```
//!
//! The ECS gives each previewed outcome a number, which the confirmation repeats. The ECS then
//! executes exactly that outcome, or nothing.

use client::Coordinator;
use cluster::coordinator::{Holder, Recovery};
use terminal::answer::Answer;
use terminal::confirmation::confirm;
use terminal::exit_status::Status;
use terminal::show::count;

use super::table::{bytes, table};
use super::{ask, printable, request_json};

const SETTINGS_LOST: [&str; 3] = [
    "the settings are lost: all applications with their passwords, and the limits and policies of shared databases",
    "  `cluster status` names the databases that still have keys; `app add NAME --adopt N` takes them back, with a new password unless you give --password-file",
    "  or restore a backup; then set each limit, policy and durability again",
];

const SETTINGS_OLD: [&str; 3] = [
    "the settings come from a copy that may be older: new applications may be gone, and old passwords, limits and databases may be back",
    "  check `app list` and `cache`, and repeat your latest changes, also of passwords",
    "  `cluster status` names the databases that have keys and no owner; `app add NAME --adopt N` takes them back",
];

/// Shows what a recovery without the `lost` servers would do, and executes it if the operator
/// agrees.
pub(super) fn run(
    coordinator: &mut Coordinator,
    lost: &[String],
    is_agreed: bool,
) -> Result<Answer, Answer> {
    let names: String = lost.iter().map(|name| format!(" {name}")).collect();
    let recovery: Recovery = request_json(coordinator, &format!("recover{names}"))?;
    let mut lines = preview_lines(&recovery);
    if let Some(why) = &recovery.refusal {
        if recovery.slots == 0 {
            return Ok(Answer::done(printable(why)));
        }
        lines.push(printable(why));
        return Err(Answer::failed(Status::Refused, lines.join("\n")));
    }
    let warning = settings_warning(&recovery);
    if !is_agreed {
        confirm(&[&lines[..], &warning].concat(), "Lost data cannot be restored.")?;
    }
    ask(coordinator, &format!("recover lose_data {}{names}", recovery.number))?;
    lines.push(
        "done: every slot is served again in a moment; `cluster watch` shows how copies are made"
            .to_owned(),
    );
    lines.extend(warning);
    Ok(Answer::table(lines, None))
}

/// Returns a warning with advice if the recovery loses the cluster's settings (applications,
/// passwords, limits), or may roll them back (R165).
fn settings_warning(recovery: &Recovery) -> Vec<String> {
    let Some(slot) = recovery.settings_slot else { return Vec::new() };
    let has_slot = |runs: &[(u16, u16)]| runs.iter().any(|run| (run.0..=run.1).contains(&slot));
    if has_slot(&recovery.empty) {
        SETTINGS_LOST.map(str::to_owned).into()
    } else if has_slot(&recovery.partial) {
        SETTINGS_OLD.map(str::to_owned).into()
    } else {
        Vec::new()
    }
}

fn preview_lines(recovery: &Recovery) -> Vec<String> {
    let mut lines = vec![format!("{} not served by any server", are(recovery.slots))];
    lines.extend(holders("away, and may come back with a complete copy:", &recovery.away, false));
    lines.extend(holders("lost for good, according to you:", &recovery.lost, false));
    lines.extend(holders("have copies of them, which may lack writes:", &recovery.found, true));
    if recovery.refusal.is_none() {
        let (empty, partial) = (&recovery.empty, &recovery.partial);
        if !partial.is_empty() {
            let slots = slot_ranges_text(partial);
            lines.push(format!("{} served from what is left of them: {slots}", are(sum(partial))));
        }
        if !empty.is_empty() {
            let (slots, len) = (slot_ranges_text(empty), bytes(recovery.empty_bytes));
            let hint = if recovery.empty_bytes > 0 {
                format!(" ({len} when last reported)")
            } else {
                String::new()
            };
            lines.push(format!("{} lost{hint} and begin empty: {slots}", are(sum(empty))));
        }
    }
    lines.push(String::new());
    lines
}

/// Returns a table of servers under a heading, or no lines if there are no servers.
pub(super) fn holders(head: &str, holders: &[Holder], has_bytes: bool) -> Vec<String> {
    if holders.is_empty() {
        return Vec::new();
    }
    let row = |holder: &Holder| {
        let len = if has_bytes { bytes(holder.bytes) } else { String::new() };
        vec![
            format!("  {}", holder.server),
            printable(&holder.address),
            count(holder.slots, "slot"),
            len,
        ]
    };
    let mut lines = vec![String::new(), head.to_owned()];
    // Skip the table's first line, because the columns need no headings.
    lines.extend(table(&["<", "<", ">", ">"], holders.iter().map(row)).into_iter().skip(1));
    lines.push(String::new());
    lines
}

pub(super) fn are(slots: usize) -> String {
    format!("{} {}", count(slots, "slot"), if slots == 1 { "is" } else { "are" })
}

pub(super) fn sum(runs: &[(u16, u16)]) -> usize {
    runs.iter().map(|(first, last)| usize::from(last.saturating_sub(*first)) + 1).sum()
}

pub(super) fn slot_ranges_text(runs: &[(u16, u16)]) -> String {
    let run = |(first, last): &(u16, u16)| match first == last {
        true => first.to_string(),
        false => format!("{first}-{last}"),
    };
    runs.iter().map(run).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_warning_appears_only_if_their_slot_is_empty_or_partial_r165() {
        let warning = |slot| {
            let (empty, partial) = (vec![(2, 3)], vec![(5, 5)]);
            settings_warning(&Recovery {
                settings_slot: slot,
                empty,
                partial,
                ..Default::default()
            })
        };
        assert_eq!(warning(Some(3)), SETTINGS_LOST);
        assert_eq!(warning(Some(5)), SETTINGS_OLD);
        assert!(warning(Some(4)).is_empty() && warning(None).is_empty());
    }
}
