//! Executes operators' commands. Each command names the desired state, so it is idempotent.
//!
//! | command | the server was | and becomes |
//! |---|---|---|
//! | join | on standby, leaving, away | on the ring, if it is seen |
//! | leave | on the ring | leaving, if another server is on the ring |
//! | leave | on standby, away | leaving: it stops, or does not join when it comes back |
//! | leave with loss | the last with a whole copy of slots that wait for it | leaving: **copies that lack writes are served** |
//! | rebalance | | the shares of all servers are levelled, by bytes or by operations |
//! | retire | on standby, and empty | leaving: it cannot join while its process is being stopped |
//! | force complete | the last holder of slots without a primary | their primary: **acknowledged writes may be lost** |
//! | discard | one side of slots whose copies differ | a learner of these slots, after it has set its files aside |

use super::coordinator_machine::Coordinator;
use super::departures::two_copies;
use super::draft::Draft;
use super::elastic::By;
use super::event::{Action, Answer, Command};
use super::register::set_standing;
use super::slot_changes;
use crate::map::listed::Standing;
use crate::types::{ServerId, Time};

impl Coordinator {
    pub(super) fn command(
        &mut self,
        now: Time,
        command: Command,
        actions: &mut Vec<Action>,
    ) -> Answer {
        let mut draft = Draft::new(&self.map);
        let (why, refusal) = match command {
            Command::Join(server) => ("join", self.command_join(now, server, &mut draft)),
            Command::Leave(server) if self.loss_by_leave(now, server).is_some() => {
                return Answer::WouldLoseData;
            }
            Command::LeaveWithLoss(server) => {
                ("leave with loss", self.command_leave(server, &mut draft))
            }
            Command::Leave(server) => ("leave", self.command_leave(server, &mut draft)),
            Command::Rebalance(by) => {
                draft.set_ring(self.levelled_ring(now, by));
                ("rebalance", None)
            }
            Command::Discard(server) => ("discard", self.command_discard(now, server, &mut draft)),
            Command::RaiseLevel => return self.raise_hold(),
            Command::SetPlacement(database, placement) => {
                return self.close_database(now, database, placement, actions);
            }
            Command::Retire(server) => ("retire", self.command_retire(server, &mut draft)),
            Command::ForceComplete(server) => {
                ("force complete", self.command_force(now, server, &mut draft))
            }
        };
        if let Some(refusal) = refusal {
            return refusal;
        }
        let whom = match command {
            Command::Join(id)
            | Command::Leave(id)
            | Command::LeaveWithLoss(id)
            | Command::Retire(id)
            | Command::Discard(id)
            | Command::ForceComplete(id) => format!(" {id}"),
            Command::Rebalance(By::Bytes) | Command::RaiseLevel | Command::SetPlacement(..) => {
                String::new()
            }
            Command::Rebalance(By::Operations) => " by operations".to_owned(),
        };
        let who = if matches!(command, Command::Retire(_)) { "elastic" } else { "operator" };
        let entry = draft.finish(&format!("{who}: {why}{whom}"));
        if self.commit(now, entry, actions) { Answer::Done } else { Answer::Already }
    }

    fn command_join(&self, now: Time, server: ServerId, draft: &mut Draft<'_>) -> Option<Answer> {
        let Some(known) = self.map.known_servers().get(&server) else {
            return Some(Answer::NoServer);
        };
        match known.standing {
            Standing::Serving => Some(Answer::Already),
            Standing::Standby | Standing::Leaving | Standing::Away => {
                if !self.is_seen(now, server) {
                    return Some(Answer::NotNow);
                }
                self.join(server, draft);
                None
            }
        }
    }

    fn command_leave(&self, server: ServerId, draft: &mut Draft<'_>) -> Option<Answer> {
        let Some(known) = self.map.known_servers().get(&server) else {
            return Some(Answer::NoServer);
        };
        match known.standing {
            Standing::Leaving => Some(Answer::Already),
            Standing::Serving | Standing::Standby | Standing::Away => {
                let is_left = self.leave(server, Standing::Leaving, draft);
                two_copies::end_if_shrunk(draft);
                (!is_left).then_some(Answer::NotNow)
            }
        }
    }

    fn command_retire(&self, server: ServerId, draft: &mut Draft<'_>) -> Option<Answer> {
        let Some(known) = self.map.known_servers().get(&server) else {
            return Some(Answer::NoServer);
        };
        match known.standing {
            Standing::Leaving => Some(Answer::Already),
            Standing::Standby if !self.holds(server) => {
                set_standing(server, Standing::Leaving, draft);
                None
            }
            Standing::Standby | Standing::Serving | Standing::Away => Some(Answer::NotNow),
        }
    }

    fn command_force(&self, now: Time, server: ServerId, draft: &mut Draft<'_>) -> Option<Answer> {
        let Some(life) = self.life(server) else { return Some(Answer::NoServer) };
        for (id, slot) in self.map.slots() {
            draft.set_slot(id, "forced", slot_changes::force(slot, life));
        }
        // Refuse if the server is absent: it could come back in a new incarnation, and lose its
        // slots again for the same reason.
        (!self.is_seen(now, server)).then_some(Answer::NotNow)
    }
}
