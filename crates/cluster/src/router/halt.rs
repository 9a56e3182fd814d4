//! Refuses the later writes of a pipeline once one of its writes has failed (R183).
//!
//! A single Redis either accepts every write of a pipeline, or refuses them all for one reason.
//! Here one slot can refuse while the others work. Without a *halt*, a later write could then store
//! a reference to data whose write has failed.
//!
//! | a write ends with | later writes | their refusal |
//! |---|---|---|
//! | `Full` or `NoMemory` | are refused if they may add data, as at Redis's `maxmemory` (R65) | the same |
//! | `FewCopies` | are refused | the same |
//! | any other refusal, or an unknown outcome | are refused | `AfterFailure` |
//!
//! An error of the command itself, such as `WRONGTYPE`, halts nothing. Reads continue until the
//! pipeline times out.

use super::event::{Access, Route};
use super::routed::{RouteState, Routed};
use crate::event::{Refusal, Reply};
use crate::rules::pipelines;

/// Which writes a pipeline refuses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Halt {
    /// No write has failed.
    #[default]
    None,
    /// Writes that may add data get this refusal.
    Growth(Refusal),
    /// All writes and messages get this refusal.
    Writes(Refusal),
}

impl Halt {
    /// Updates the halt with the reply to the pipeline's next command.
    #[inline]
    pub fn note(&mut self, command: &Route, reply: &Reply) {
        let caused = match reply {
            // This refusal is no failure: the request was executed, and only its result is lost.
            Reply::Refused(Refusal::OldRequest) => return,
            Reply::Refused(refusal @ (Refusal::Full | Refusal::NoMemory)) => Self::Growth(*refusal),
            Reply::Refused(Refusal::FewCopies) => Self::Writes(Refusal::FewCopies),
            Reply::Refused(_) | Reply::Unknown => Self::Writes(Refusal::AfterFailure),
            _ => return,
        };
        if command.access == Access::Write && pipelines::halts_after_failure() {
            self.widen(caused);
        }
    }

    /// Widens this halt so that it also refuses what `other` refuses.
    pub(super) fn widen(&mut self, other: Self) {
        if matches!((*self, other), (Self::None, _) | (Self::Growth(_), Self::Writes(_))) {
            *self = other;
        }
    }

    /// Returns the refusal for a later write, if this halt refuses it.
    #[must_use]
    #[inline]
    pub fn refusal_of_write(self, may_grow: bool) -> Option<Refusal> {
        match self {
            Self::Growth(refusal) if may_grow => Some(refusal),
            Self::Writes(refusal) => Some(refusal),
            Self::None | Self::Growth(_) => None,
        }
    }

    /// Ends a command without a further try, if this halt refuses it. If an earlier try may have
    /// been executed, the outcome is unknown.
    pub(super) fn apply_to(self, routed: &mut Routed) {
        let Some(refusal) = self.refusal_of_write(routed.route.may_grow) else { return };
        if routed.is_write() && !routed.is_ended() {
            routed.state = RouteState::Open(refusal);
            routed.give_up();
        }
    }

    /// Ends the writes among `commands` that this halt refuses, and the writes behind a failed
    /// write. None of the commands may have a try in flight.
    pub(super) fn apply_in_order(mut self, commands: &mut [Routed]) {
        for routed in commands {
            self.apply_to(routed);
            if let RouteState::Ended(reply) = &routed.state {
                self.note(&routed.route, reply);
            }
        }
    }
}
