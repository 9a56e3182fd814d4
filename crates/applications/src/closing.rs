//! Closes applications so that no request is left, and swaps them (R157, R158).
//!
//! ```text
//! await ─▶ Close ─▶ await ─▶ Fence ─▶ await ─┬─▶ done
//!                                            ├─▶ FindEmpty, for a restore
//!                                            └─▶ Exchange ─▶ await, for a swap
//! ```
//!
//! `Close` has each server end the clients' connections, whose requests are still executed. Only
//! then does `Fence` give the entries new ids, so that primaries refuse what a dead server has sent.
//! In one step, primaries would refuse requests that a healthy server still has to answer.
//!
//! The first wait finds a silent server before any client is disturbed. After any failure the host
//! stores [`Undo`](ClosingChange::Undo).
//!
//! A silent server that holds no slot is not waited for. The wait after `Fence` shuts it out until
//! it has read the settings, and its old connections have ended (R177). A cluster whose format
//! level has no fences yet waits for every server that may be running.

use crate::changes::{Facts, entry_mut};
use crate::confirmation::{Confirmation, Needed};
use crate::error::Error;
use crate::settings::{Application, Milestone, Settings, Task};
use crate::siblings::exchange_databases;
use crate::work::{check_is_free, end, fence, members, reopen, work_mut};

/// A change of the stored settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosingChange {
    /// Changes nothing, and fails if the closing may not go on.
    Check,
    /// Marks the application and its partner as closed.
    Close,
    /// Gives them new ids.
    Fence,
    /// Checks that the application of a restore has no keys.
    FindEmpty,
    /// Exchanges their data, and opens those that were open.
    Exchange,
    /// Ends the work and opens what was open, if nothing has been changed in it.
    Undo,
}

/// What the host of a closing does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingStep {
    /// The host [applies](Closing::apply) this to the stored settings.
    pub change: ClosingChange,
    /// It then has the servers confirm the settings.
    pub confirmations: Vec<Confirmation>,
}

/// One attempt to close an application, or to swap it with its partner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closing {
    name: String,
    /// The id of the work that it is a step of. `None` for an operator's `app close`.
    work_id: Option<u64>,
    is_swap: bool,
    /// The id of the entry, if an operator's closing has found it open.
    open_id: Option<u64>,
    /// The id that this closing has given it then, unless another command had given it one first.
    fenced_id: Option<u64>,
}

impl Closing {
    /// Returns the closing of an application, for an operator or for the work that has `work_id`.
    #[must_use]
    pub fn close(name: &str, work_id: Option<u64>) -> Self {
        Self { name: name.to_owned(), work_id, is_swap: false, open_id: None, fenced_id: None }
    }

    /// Returns the swap of the work that has `work_id`.
    #[must_use]
    pub fn swap(name: &str, work_id: u64) -> Self {
        Self { is_swap: true, ..Self::close(name, Some(work_id)) }
    }

    /// Returns the servers that must confirm a closing.
    #[must_use]
    pub fn needed(has_fences: bool) -> Needed {
        Needed::Running.given(has_fences)
    }

    /// Returns the steps, each of which must succeed before the next.
    #[must_use]
    pub fn steps(&self, has_fences: bool) -> Vec<ClosingStep> {
        use ClosingChange::{Check, Close, Exchange, Fence, FindEmpty};
        let is_hasty = self.is_swap && mutant!("a swap before all servers have confirmed");
        let needed = Self::needed(has_fences);
        let step = |change| {
            let confirmations = match change {
                Exchange => Needed::Serving.steps(has_fences),
                _ if is_hasty => Vec::new(),
                Check | Close => vec![Confirmation::Await(needed)],
                Fence => needed.steps(has_fences),
                FindEmpty | ClosingChange::Undo => Vec::new(),
            };
            ClosingStep { change, confirmations }
        };
        [Check, Close, Fence, if self.is_swap { Exchange } else { FindEmpty }].map(step).into()
    }

    /// Makes a change. After an error the settings may be half changed, and must not be stored.
    ///
    /// # Errors
    /// Another command has come between, or the application of a restore has keys.
    pub fn apply(
        &mut self,
        change: ClosingChange,
        settings: &mut Settings,
        facts: &mut Facts<'_>,
    ) -> Result<(), Error> {
        match self.work_id {
            Some(work_id) => apply_for_work(change, settings, &self.name, work_id, facts),
            None => self.apply_for_operator(change, settings, facts.new_id),
        }
    }

    fn apply_for_operator(
        &mut self,
        change: ClosingChange,
        settings: &mut Settings,
        new_id: u64,
    ) -> Result<(), Error> {
        check_is_free(settings, &self.name)?;
        let entry = entry_mut(settings, &self.name)?;
        match change {
            // The host makes a change again if another has come between, so each try notes anew.
            ClosingChange::Close => {
                self.open_id = (!entry.is_closed).then_some(entry.id);
                entry.is_closed = true;
            }
            ClosingChange::Fence if !entry.is_closed => {
                return Err(Error::TakenOver(self.name.clone()));
            }
            ClosingChange::Fence => {
                self.fenced_id = (self.open_id == Some(entry.id)).then_some(new_id);
                fence(settings, &self.name, new_id)?;
            }
            // With any other id, another operator may have been told that it is closed.
            ClosingChange::Undo if [self.open_id, self.fenced_id].contains(&Some(entry.id)) => {
                entry.is_closed = false;
            }
            _ => {}
        }
        Ok(())
    }
}

fn apply_for_work(
    change: ClosingChange,
    settings: &mut Settings,
    name: &str,
    work_id: u64,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let work = work_mut(settings, name, work_id)?;
    let is_restore = matches!(work.task, Task::Restore(_));
    // A command repeats a request whose reply it has lost.
    if work.milestone == Milestone::Swapped && !mutant!("a repeated command swaps again") {
        return Ok(());
    }
    let has_begun_to_fill = work.milestone == Milestone::FoundEmpty;
    let may_lack_keys = work.may_lack_keys();
    match change {
        ClosingChange::Close => close(settings, name, work_id),
        ClosingChange::Fence => fence(settings, name, facts.new_id),
        ClosingChange::FindEmpty if is_restore && !has_begun_to_fill => {
            if !entry_mut(settings, name)?.databases.iter().all(|it| (facts.is_empty)(*it)) {
                return Err(Error::NotEmpty(name.to_owned()));
            }
            work_mut(settings, name, work_id)?.milestone = Milestone::FoundEmpty;
            Ok(())
        }
        ClosingChange::Exchange => {
            exchange(settings, name, work_id, facts)?;
            fence(settings, name, facts.new_id)?;
            reopen(settings, name)
        }
        // Clients must not find the half of a restore.
        ClosingChange::Undo if may_lack_keys => Ok(()),
        // A copy is outdated once clients write again, so its command must not go on.
        ClosingChange::Undo => end(settings, name, work_id, facts.new_id),
        ClosingChange::Check | ClosingChange::FindEmpty => Ok(()),
    }
}

fn close(settings: &mut Settings, name: &str, work_id: u64) -> Result<(), Error> {
    for member in members(settings, name) {
        if !std::mem::replace(&mut entry_mut(settings, &member)?.is_closed, true) {
            work_mut(settings, name, work_id)?.closed.push(member);
        }
    }
    Ok(())
}

/// Exchanges the databases and libraries of an application and its partner, with their forms.
fn exchange(
    settings: &mut Settings,
    name: &str,
    work_id: u64,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let work = work_mut(settings, name, work_id)?;
    work.milestone = Milestone::Swapped;
    let partner_name = work.partner.clone().ok_or(Error::SameApplication)?;
    let task = work.task.clone();
    exchange_databases(settings, name, &partner_name, &task, facts)?;
    let own = entry_mut(settings, name)?.clone();
    let partner = entry_mut(settings, &partner_name)?.clone();
    take_data(entry_mut(settings, name)?, &partner, &partner_name);
    take_data(entry_mut(settings, &partner_name)?, &own, name);
    Ok(())
}

fn take_data(entry: &mut Application, other: &Application, other_name: &str) {
    entry.reserved.clone_from(&other.reserved);
    entry.libraries = Some(other.libraries_name(other_name).to_owned());
    entry.set_kind_and_form(entry.kind, other.is_pinned());
}
