//! A client's connection to a server, with the production [`Router`] that forwards its commands.

use std::ops::Range;

use cluster::router::{
    Grouping, Route, Router, RouterAction, RouterEvent, RouterView, Settings, Try,
};
use cluster::{Durability, Reply, Time};

use crate::hosts::node::Host;
use crate::queue::Nanos;

/// A connection. The workload numbers the commands of all its connections.
#[derive(Debug)]
pub struct Connection {
    pub node: usize,
    pub boot: u32,
    pub router: Router,
    /// The numbers of the current pipeline's commands, and of the next command to be answered.
    pub ids: Range<usize>,
    pub next: usize,
    pub well_at: Time,
}

/// An action of the router that the workload must handle.
#[derive(Debug)]
pub enum Routed {
    /// An attempt to execute the command with this number.
    Try(usize, Try),
    /// A command's reply, and whether the client is told that it may send the pipeline again (R31).
    Reply { id: usize, reply: Reply, may_repeat: bool },
    /// A request for a tick after this much time on the server's clock.
    WakeIn(Nanos),
}

impl Connection {
    /// Connects to the server at `node`, with this client id.
    pub fn new((node, host): (usize, &Host), client: u64) -> Self {
        let settings = Settings { own: host.id, is_standalone: false };
        let router = Router::new(settings, (client, 0));
        Self { node, boot: host.boot, router, ids: 0..0, next: 0, well_at: Time(0) }
    }

    /// Returns whether the server still runs, and has not closed the connection in order to stop.
    pub fn is_open(&self, hosts: &[Host]) -> bool {
        let host = &hosts[self.node];
        host.boot == self.boot && (host.takes_requests() || !self.router.is_idle())
    }

    /// Returns whether the connection waits for replies from this server.
    pub fn is_busy_at(&self, node: usize) -> bool {
        self.node == node && !self.router.is_idle()
    }

    /// Returns the events that submit a pipeline, whose commands are numbered from `first`.
    pub fn submit(&mut self, first: usize, commands: Vec<Route>) -> Vec<RouterEvent> {
        (self.ids, self.next) = (first..first + commands.len(), first);
        let submits = commands
            .into_iter()
            .map(|route| RouterEvent::Enqueue(route, Grouping::Never, Durability::Synced));
        [RouterEvent::PipelineEnded].into_iter().chain(submits).chain([RouterEvent::Tick]).collect()
    }

    /// Steps the router, unless the server has exited. Claims for memory are granted at once.
    pub fn route(
        &mut self,
        hosts: &[Host],
        now: Nanos,
        events: Vec<RouterEvent>,
    ) -> Option<Vec<Routed>> {
        let host = &hosts[self.node];
        let machine = host.machine.as_ref().filter(|_| host.boot == self.boot)?;
        let (now, mut actions) = (host.local(now), Vec::new());
        if machine.is_all_well(now) {
            self.well_at = now;
        }
        let view = RouterView { map: machine.map(), well_at: self.well_at };
        for event in events {
            self.router.step(now, event, view, &mut actions);
            if actions.pop_if(|action| matches!(action, RouterAction::Claim(_))).is_some() {
                self.router.step(now, RouterEvent::Claimed, view, &mut actions);
            }
        }
        let routed = |action| match action {
            RouterAction::Try(tried) => Routed::Try(self.ids.start + tried.id.index, tried),
            RouterAction::Reply { reply, may_repeat } => {
                self.next += 1;
                let is_transient = matches!(reply, Reply::Refused(it) if it.is_transient());
                Routed::Reply { id: self.next - 1, reply, may_repeat: may_repeat && is_transient }
            }
            RouterAction::Group(_) => unreachable!("no command may join a group"),
            RouterAction::WakeAt(at) => Routed::WakeIn(at.since(now).as_nanos() as Nanos),
            RouterAction::Claim(_) => unreachable!("a claim is a step's last action"),
        };
        Some(actions.into_iter().map(routed).collect())
    }
}
