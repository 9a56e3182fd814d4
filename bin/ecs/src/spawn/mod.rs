//! Starts servers when the cluster needs them. One thread watches the processes, steps the
//! `Spawner` state machine, and executes its orders.
//!
//! ```text
//!   processes (folders, pids) ──news──▶ [ Spawner ] ──orders──▶ start, end, kill
//!   host (the coordinator)   ──view──▶      │
//!          ▲──── state of the processes ────┘        every CHECK_INTERVAL; no other thread ever waits for this one
//! ```
//!
//! | module | |
//! |---|---|
//! | `template` | the command, and its placeholders |
//! | `processes` | folders, and the processes in them |
//!
//! Only this thread starts processes and uses their folders. It holds the coordinator's lock only
//! to read the coordinator's state. When the ECS exits, the processes keep running, because reads
//! and writes do not need the ECS. The next ECS finds them by their folders.
//!
//! **Owns** the processes that this node has started, and their folders.
//!
//! **May call** the host, for the cluster's state, and `verbs/`, for the coordinator's decisions.

mod processes;
pub(crate) mod template;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cluster::ServerId;
use cluster::coordinator::spawn::{Order, ProcessEvent, Settings, Spawner};
use cluster::coordinator::{Answer, Command, Coordinator};
use crossbeam_channel::{Receiver, Sender, bounded};

use template::Template;

use crate::clock;
use crate::error::Error;
use crate::host::Host;
use crate::verbs::decide;
use processes::Processes;

/// How often the processes are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A handle to the thread that starts and watches servers.
#[derive(Debug)]
pub(crate) struct Spawning {
    thread: JoinHandle<()>,
    /// Dropping this sender ends the thread.
    end: Sender<()>,
}

impl Spawning {
    /// Starts the thread. It also finds processes in the folders below `dir` that an earlier ECS started.
    ///
    /// # Errors
    /// [`Error::System`].
    pub(crate) fn start(
        (template, settings): (Template, Settings),
        dir: &Path,
        address: SocketAddr,
        host: Arc<Host>,
    ) -> Result<Self, Error> {
        if let Err(why) = template.check() {
            log::error!("--spawn-command cannot be run, and no server will be started: {why}");
        }
        let processes = Processes::new(dir.join("spawned"), template, reachable(address));
        let (end, ending) = bounded(0);
        let spawner = Spawner::new(settings);
        host.set_spawned(spawner.status(clock::now()), spawner.servers());
        let run = move || run(&host, processes, spawner, &ending);
        let thread = thread::Builder::new().name("spawn".into()).spawn(run);
        let thread = thread.map_err(|cause| Error::System { what: "start a thread", cause })?;
        Ok(Self { thread, end })
    }

    /// Ends the thread. The processes continue.
    pub(crate) fn stop(self) {
        drop(self.end);
        if self.thread.join().is_err() {
            log::error!("the thread that starts servers panicked");
        }
    }
}

fn run(host: &Host, mut processes: Processes, mut spawner: Spawner, ending: &Receiver<()>) {
    let mut events = processes.find();
    loop {
        events.extend(processes.check());
        // Only the leader steps the spawner. A follower keeps its process events until it becomes
        // the leader.
        let view = host.peek_leader(Coordinator::spawn_view);
        if let Some(view) = &view {
            for order in spawner.step(clock::now(), std::mem::take(&mut events), view) {
                events.extend(execute_order(host, &mut processes, order));
            }
        }
        host.set_spawned(spawner.status(clock::now()), spawner.servers());
        let wait =
            if events.is_empty() || view.is_none() { CHECK_INTERVAL } else { Duration::ZERO };
        if !ending.recv_timeout(wait).is_err_and(|error| error.is_timeout()) {
            return;
        }
    }
}

/// Executes one of the spawner's orders, and returns the resulting event, if any.
fn execute_order(host: &Host, processes: &mut Processes, order: Order) -> Option<ProcessEvent> {
    match order {
        Order::Start(number) => Some(match processes.start(number) {
            Ok(pid) => ProcessEvent::Started { number, pid },
            Err(why) => ProcessEvent::Refused { number, why },
        }),
        Order::End { number, server: Some(server) } if !retire(host, server) => {
            Some(ProcessEvent::Kept { number })
        }
        Order::End { number, .. } => {
            processes.end(number);
            None
        }
        Order::Kill(number) => {
            processes.kill(number);
            None
        }
        Order::Remember { number, server } => {
            processes.remember(number, server);
            None
        }
        Order::Warn(what) => {
            log::warn!("{what}");
            None
        }
    }
}

/// Asks the coordinator to release a server that holds no data. Returns whether the server is
/// released.
fn retire(host: &Host, server: ServerId) -> bool {
    matches!(decide(host, Command::Retire(server)), Ok(Answer::Done | Answer::Already))
}

/// Returns the address at which processes of this machine reach the ECS that listens on `address`.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(at) if at.ip().is_unspecified() => (Ipv4Addr::LOCALHOST, at.port()).into(),
        SocketAddr::V6(at) if at.ip().is_unspecified() => (Ipv6Addr::LOCALHOST, at.port()).into(),
        named => named,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ecs_that_listens_everywhere_is_reached_by_loopback() {
        for (listens, reached) in
            [("0.0.0.0:7", "127.0.0.1:7"), ("[::]:7", "[::1]:7"), ("10.0.0.4:7", "10.0.0.4:7")]
        {
            assert_eq!(reachable(listens.parse().unwrap()), reached.parse().unwrap());
        }
    }
}
