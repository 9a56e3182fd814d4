//! `app close`, `app open` and `app swap` (R157, R158).

use applications::{Description, Milestone, Task, Work};
use serde_json::json;
use terminal::answer::{Answer, refused};
use terminal::confirmation::confirm;
use transfer::admin::connection::Admin;
use transfer::admin::report::Report;
use transfer::admin::worker::{
    Worker, check_exchangeable, excess_for, has_swapped, remove_leftovers,
};

/// Runs `app close`.
pub(super) fn close(admin: &mut Admin<'_>, name: &str) -> Result<Report, Answer> {
    let present = admin.get_ready(name)?;
    if let Some(failure) = admin.change(&["CLOSE", name])? {
        return Err(failure);
    }
    let line = format!("{name} is closed; `kvclient app open {name}` lets its clients in again");
    let mut report = Report::new(vec![line], json!({ "name": name, "is_closed": true }));
    if !present.adopted().is_empty() {
        report.notes.push(format!(
            "clients without a password of {name} still use the databases that it has adopted"
        ));
    }
    Ok(report)
}

/// Runs `app open`.
pub(super) fn open(admin: &mut Admin<'_>, name: &str, is_agreed: bool) -> Result<Report, Answer> {
    let present = admin.get_ready(name)?;
    let work = present.work.as_ref().map(|(_, work)| work);
    if work.is_some_and(Work::may_lack_keys) && !is_agreed {
        let lines =
            [format!("the restore of {name} is not finished; the same restore finishes it")];
        confirm(&lines, "Its clients may find only a part of its keys.")?;
    }
    if let Some(failure) = admin.change(&["OPEN", name])? {
        return Err(failure);
    }
    let mut report =
        Report::new(vec![format!("{name} is open")], json!({ "name": name, "is_closed": false }));
    if let Some(work) = work {
        let outcome = if work.milestone == Milestone::Swapped { "was done" } else { "is given up" };
        report.notes.push(format!("its {} {outcome}", work.task.name()));
    }
    if present.password_count == 0 {
        report.notes.push(format!("it has no password; `kvclient app password {name}` adds one"));
    }
    Ok(Report { failure: remove_leftovers(admin, name).err(), ..report })
}

/// Runs `app swap`.
pub(super) fn swap(
    admin: &mut Admin<'_>,
    name: &str,
    other: &str,
    is_agreed: bool,
) -> Result<Report, Answer> {
    let task = Task::Swap(other.to_owned());
    let both = [admin.get_ready(name)?, admin.get_ready(other)?];
    let [own, partner] = &both;
    let was_swapped = has_swapped(own, &task);
    if !was_swapped {
        let mut warnings = Vec::new();
        for present in &both {
            warnings.extend(check_exchangeable(admin.client, present, &task)?);
        }
        for [taker, giver] in [[own, partner], [partner, own]] {
            warnings.extend(risks_for(taker, giver));
            if !taker.is_closed && taker.rule.len_max != giver.rule.len_max {
                warnings.extend(excess_for(admin.client, taker, &giver.name)?);
            }
        }
        if !warnings.is_empty() && !is_agreed {
            confirm(&warnings, &format!("This swaps {name} and {other}."))?;
        }
    }
    let worker = Worker::run(admin, name, &task, |_, _| Err(refused("a swap stores no keys")))?;
    let line = if was_swapped {
        format!(
            "an earlier command has swapped {name} and {other}, and this one has only finished it; the same command swaps back"
        )
    } else {
        format!("{name} and {other} have swapped their data; the same command swaps back")
    };
    let mut report = Report::new(
        vec![line],
        json!({ "name": name, "other": other, "was_swapped_before": was_swapped }),
    );
    report.notes.extend(worker.align_placements(admin).err().map(|answer| answer.lines.concat()));
    Ok(Report { worker: Some(worker), ..report })
}

/// Lists the risks of a swap for `taker`, the application that receives the data of `giver`.
/// `taker` may evict keys that `giver` kept, or end up with fewer databases. A closed application
/// has no such risks.
fn risks_for(taker: &Description, giver: &Description) -> Vec<String> {
    let mut risks = Vec::new();
    let Description { name, rule, .. } = taker;
    if taker.is_closed {
        return risks;
    }
    if giver.rule.policy.protects_more_than(rule.policy) {
        let policy = rule.policy.name();
        risks.push(format!(
            "{name} has the policy {policy}, so it may evict keys that {} keeps",
            giver.name
        ));
    }
    // Without a password, `giver` has no clients. `taker` then keeps its extra databases, and needs
    // no warning (R185).
    if giver.databases.len() < taker.databases.len() && giver.password_count > 0 {
        risks.push(format!(
            "{name} will have only {} of its {} databases",
            giver.databases.len(),
            taker.databases.len()
        ));
    }
    risks
}
