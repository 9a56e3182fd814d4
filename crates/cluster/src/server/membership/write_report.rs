//! Tells the ECS how many writes this server's clients have sent to each pinned slot, so that the
//! slot's primary can move to where its clients are (R196). A server whose clients have sent no
//! writes sends no report.

use crate::event::Action;
use crate::map::feature::Feature;
use crate::message::ToEcs;
use crate::server::server_machine::{Context, Server};

impl Server {
    /// Reports the writes since the last report, if the next one is due.
    pub(crate) fn report_writes(&mut self, cx: &mut Context<'_>) {
        let reported_at = self.membership.ecs.writes_reported_at.get_or_insert(cx.now);
        if cx.now.since(*reported_at) < self.config.write_report_every {
            return;
        }
        *reported_at = cx.now;

        // Reset the counts even if they cannot be sent. Otherwise they would later be mistaken for
        // recent writes.
        let slots = self.map.pinned_slots();
        let counts = slots.iter().map(|slot| (slot, self.permits.write_counts().take(slot)));
        let counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
        if !counts.is_empty()
            && self.membership.ecs.is_ready()
            && self.map.allows(Feature::PreferredPrimaries)
        {
            cx.actions.push(Action::ToEcs(ToEcs::Writes { server: self.me(), counts }));
        }
    }
}
