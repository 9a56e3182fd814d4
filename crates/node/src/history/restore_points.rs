//! Takes a restore point by running a [`Taker`] on the thread of the requesting connection (R128).

use std::collections::VecDeque;
use std::sync::Arc;

use cluster::history::{Reply, Take, Taker, TakerAction, TakerEvent};

use crate::node::Node;
use crate::peer::restore_point_links::RestorePointLinks;
use crate::{clock, wall_clock};

impl Node {
    /// Makes all primaries pause and note their commit points.
    pub(super) fn take_restore_point(self: &Arc<Self>, take: Take) -> Reply {
        let source = match self.inspect(|core| core.machine().history_source(self.welcome.cluster))
        {
            Ok(source) => source,
            Err(refusal) => return Reply::Refused(refusal),
        };
        // Open the links first, so that no handshake lengthens the pause.
        let map = self.map();
        let mut peers = Taker::primaries(&map);
        peers.remove(&self.id);
        let links = RestorePointLinks::open(self, &map, &peers);

        let mut actions = Vec::new();
        let mut events = VecDeque::new();
        let begin =
            if self.has_relaxed_databases() { Taker::with_relaxed_databases } else { Taker::new };
        let mut taker = begin(clock::now(), take, source, &map, &mut actions);
        if actions.is_empty() {
            events.push_back(TakerEvent::Tick);
        }
        loop {
            // Handle this server's own request last, so that the other servers work on theirs
            // meanwhile.
            let mut own = None;
            for action in actions.drain(..) {
                match action {
                    TakerAction::Send(to, request) if to == self.id => own = Some(request),
                    TakerAction::Send(to, request) => {
                        if !links.send(to, request) {
                            events.push_back(TakerEvent::Failed(to));
                        }
                    }
                    TakerAction::Finish(reply) => return reply,
                }
            }
            events.extend(own.map(|it| TakerEvent::Answered(self.id, self.answer_taker(it))));
            let wait = taker.deadline().since(clock::now());
            let event = events.pop_front().unwrap_or_else(|| links.next_event(wait));
            taker.step(clock::now(), wall_clock::now_ms(), event, &mut actions);
        }
    }
}
