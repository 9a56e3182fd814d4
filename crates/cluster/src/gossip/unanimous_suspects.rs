//! Finds the servers that every peer suspects. The ECS uses this to judge accusations (R15).
//!
//! ```text
//!   suspected by this server's own probes and by all other live servers
//!     └──▶ unanimous suspect ──dead──▶ still one ──heard──▶ no longer one
//! ```
//!
//! A server reports a suspect only if its own probes failed, so in a large cluster usually four
//! servers report it. A server that is cut off from all others suspects both the accused and the
//! accuser, so its report does not favour either.

use std::collections::BTreeSet;

use super::event::{Action, Seen};
use super::gossip_machine::Gossip;
use super::members::Member;
use crate::gossip::settings::{CONFIRMATION_COUNT_MAX, UNANIMOUS_SUSPECT_COUNT_MAX};
use crate::types::ServerId;

impl Gossip {
    /// Reports the servers that every peer suspects, if the set has changed.
    pub(super) fn report_unanimous_suspects(&mut self, actions: &mut Vec<Action>) {
        if self.unanimous_suspects.is_empty() && self.members.suspects().is_empty() {
            return;
        }
        let is_dead = |id: &ServerId| self.seen(*id) == Some(Seen::Dead);
        let still = self.unanimous_suspects.iter().filter(|id| is_dead(id));
        let suspects = self.members.suspects().iter();
        let unanimous_suspects: BTreeSet<ServerId> = still
            .chain(suspects.filter(|id| self.is_suspected_by_all(**id)))
            .copied()
            .take(UNANIMOUS_SUSPECT_COUNT_MAX)
            .collect();
        if unanimous_suspects != self.unanimous_suspects {
            self.unanimous_suspects.clone_from(&unanimous_suspects);
            actions.push(Action::UnanimousSuspects(unanimous_suspects));
        }
    }

    /// Returns whether the probes of this server and of all other live servers have failed for
    /// `server`. In large clusters three accusers count as all.
    #[must_use]
    pub fn is_suspected_by_all(&self, server: ServerId) -> bool {
        let member = self.members.get(server);
        let Some(suspicion) = member.and_then(|member| member.suspicion.as_ref()) else {
            return false;
        };
        let is_alive = |(id, m): &(ServerId, &Member)| m.seen == Seen::Alive && *id != server;
        let others = self.members.iter().filter(is_alive).count() + 1;
        suspicion.by.contains(&self.me) && suspicion.by.len() >= others.min(CONFIRMATION_COUNT_MAX)
    }
}
