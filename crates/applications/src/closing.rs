//! Closes applications so that none of their requests is left in flight, and swaps them (R157,
//! R158).
//!
//! ```text
//! await ─▶ Close ─▶ await ─▶ Fence ─▶ await ─┬─▶ done
//!                                            ├─▶ FindEmpty, for a restore
//!                                            └─▶ Exchange ─▶ await, for a swap
//! ```
//!
//! `Close` makes each server end the clients' connections, but their requests are still executed.
//! Only afterwards does `Fence` give the entries new ids, so that primaries refuse late requests
//! from a dead server. If both happened in one step, primaries would refuse requests that a healthy
//! server still has to answer.
//!
//! Each *await* waits until the servers confirm the stored settings. The first wait detects a
//! silent server before any client is disturbed. After any failure the host stores
//! [`Undo`](ClosingChange::Undo).
//!
//! The closing does not wait for a silent server that holds no slot. The step after `Fence` shuts
//! such a server out until it has read the settings and its old connections have ended (R177). If
//! the cluster's format level has no fences yet, the closing waits for every server that may be
//! running.

use crate::changes::{Facts, entry_mut};
use crate::confirmation::{Confirmation, Needed};
use crate::error::Error;
use crate::settings::{Application, Milestone, Settings, Task};
use crate::siblings::exchange_databases;
use crate::work::{check_is_free, end, fence, members, reopen, work_mut};

/// A change that a closing makes to the stored settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClosingChange {
    /// Changes nothing, and fails if the closing must not continue.
    Check,
    /// Marks the application and its partner as closed.
    Close,
    /// Gives the application and its partner new ids.
    Fence,
    /// Checks that the target application of a restore has no keys.
    FindEmpty,
    /// Exchanges the data of the application and its partner, and reopens whichever was open
    /// before.
    Exchange,
    /// Ends the work and reopens the applications that were open, unless the work has already
    /// changed their data.
    Undo,
}

/// The next step for the host of a closing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingStep {
    /// The host [applies](Closing::apply) this change to the stored settings.
    pub change: ClosingChange,
    /// The host then makes the servers confirm the settings, in these steps.
    pub confirmations: Vec<Confirmation>,
}

/// One attempt to close an application, or to swap it with its partner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Closing {
    name: String,
    /// The id of the *work* (the stored record of a multi-step task) of which this closing is a
    /// step. `None` for an operator's `app close`.
    work_id: Option<u64>,
    is_swap: bool,
    /// The entry's id before the closing, if an operator's closing found the application open.
    /// `Undo` reopens the application only under this id or `fenced_id`.
    open_id: Option<u64>,
    /// The new id that this closing then gave the entry, unless another command changed the id
    /// first.
    fenced_id: Option<u64>,
}

impl Closing {
    /// Returns a closing of an application, for an operator or for the work with `work_id`.
    #[must_use]
    pub fn close(name: &str, work_id: Option<u64>) -> Self {
        Self { name: name.to_owned(), work_id, is_swap: false, open_id: None, fenced_id: None }
    }

    /// Returns a swap for the work with `work_id`.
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

    /// Applies one change. After an error the settings may be partly changed, and must not be
    /// stored.
    ///
    /// # Errors
    /// Another command has intervened, or the target application of a restore has keys.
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
            // The host retries a change if another change has intervened, so each attempt records
            // the id afresh.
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
            // Reopen only under an id that this closing knows. With any other id, another operator
            // may have been told that the application is closed.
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
    // The swap is already done: a command is repeating a request whose reply was lost.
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
        // Stay closed, because clients must not see a partial restore.
        ClosingChange::Undo if may_lack_keys => Ok(()),
        // Undoing reopens the application, and a copy becomes outdated once clients write again. So
        // end the work, which keeps its command from continuing.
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

/// Exchanges the databases, libraries and placements of an application and its partner.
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
    entry.set_kind_and_placement(entry.kind, other.is_pinned());
}
