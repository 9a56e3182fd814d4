//! Everyday events: what operators do to a healthy cluster, while clients use the affected server.
//!
//! These events are the first round of a run. In addition to a round's usual clients, thirty
//! [workers](Workers) share a queue. They must get no error and lose no job, and no server may be
//! accused.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, kill_process};

use crate::cluster::{Cluster, Movement, OWN_DISK, RING_COUNT_MIN};
use crate::network::Place;
use crate::node::Node;
use harness::wait::{eventually, eventually_some};
use harness::workers::{ACCUSATION, Workers};

/// The number of jobs that must complete before and after each event.
const JOB_COUNT: usize = 30;

/// Upgrades the cluster to the programs in `binaries`, and then applies each of the other events to
/// server `number`.
///
/// # Errors
/// A description of the harm that an event has done.
pub(crate) fn run(cluster: &mut Cluster, binaries: &Path, number: u8) -> Result<(), String> {
    upgrade(cluster, binaries)?;
    let place = Place::Server(number);
    let without_stay = |cluster: &mut Cluster| {
        let server = cluster.node(place);
        terminate(server);
        server.more_flags.clear();
        server.start();
    };
    event(cluster, "SIGTERM with --stay, and a start", without_stay)?;
    event(cluster, "SIGTERM without --stay, and a join", |cluster| {
        let may_leave = cluster.on_ring.len() > RING_COUNT_MIN;
        let server = cluster.node(place);
        terminate(server);
        assert_eq!(server.log().contains("left the ring"), may_leave, "whether {place} has left");
        server.more_flags.push("--stay".to_owned());
        server.start();
    })?;
    if cluster.on_ring.len() > RING_COUNT_MIN {
        event(cluster, "a leave", |cluster| cluster.begin(Movement::Leave(number)))?;
        event(cluster, "a join", |cluster| cluster.begin(Movement::Join(number)))?;
    }
    event(cluster, "a reload", |cluster| reload(cluster, place))?;
    event(cluster, "a backup", |cluster| back_up(cluster, binaries, place))
}

/// Runs one event while workers use all servers.
fn event(
    cluster: &mut Cluster,
    name: &str,
    happen: impl FnOnce(&mut Cluster),
) -> Result<(), String> {
    println!("          {name}");
    let log_lens: Vec<_> = cluster.servers.iter().map(|server| server.log().len()).collect();
    let workers = Workers::start(cluster.servers.iter().map(socket_of).collect());
    workers.wait_for(JOB_COUNT);
    happen(cluster);
    cluster.wait_until_whole()?;
    workers.wait_for(JOB_COUNT);
    let running = cluster.servers.iter().find(|server| server.is_running());
    workers.assert_nothing_lost(socket_of(running.expect("the cluster is whole")));
    for (server, old_len) in cluster.servers.iter().zip(log_lens) {
        if let Some(line) = server.log()[old_len..].lines().find(|line| line.contains(ACCUSATION)) {
            return Err(format!("{name}: {}: {line}", server.place));
        }
    }
    Ok(())
}

/// Upgrades a cluster of the previous release as the guide describes: first the servers, one at a
/// time, and then the nodes.
fn upgrade(cluster: &mut Cluster, binaries: &Path) -> Result<(), String> {
    for place in cluster.on_ring.clone().into_iter().map(Place::Server) {
        event(cluster, &format!("an upgrade of {place}"), |cluster| {
            let server = cluster.node(place);
            terminate(server);
            server.binary = binaries.join("kvserver");
            server.start();
            server.wait_until_it_listens();
        })?;
    }
    event(cluster, "an upgrade of the ECS", |cluster| {
        for place in cluster.ecs_places() {
            let node = cluster.node(place);
            terminate(node);
            node.binary = binaries.join("ecs");
            node.start();
            node.wait_until_it_listens();
            cluster.wait_until_whole().expect("the node comes back");
        }
        eventually("the format level is raised", || {
            cluster.status().is_some_and(|status| status.level == Some(::cluster::Level::OWN))
        });
    })
}

fn terminate(node: &mut Node) {
    kill_process(node.pid(), Signal::TERM).expect("it runs");
    let status = eventually_some("it ends", || node.ended());
    assert!(status.success(), "{} ended with {status}", node.place);
    node.forget();
}

/// Changes the user file, and sends SIGHUP, as logrotate does.
fn reload(cluster: &mut Cluster, place: Place) {
    let users = fs::File::options().append(true).open(&cluster.users);
    users.and_then(|mut it| it.write_all(b"# changed\n")).expect("a file can be written");
    let server = cluster.node(place);
    kill_process(server.pid(), Signal::HUP).expect("it runs");
    eventually("it reloads", || {
        ["reloaded the", "SIGHUP"].iter().all(|it| server.log().contains(it))
    });
}

fn back_up(cluster: &Cluster, binaries: &Path, place: Place) {
    let mut kvclient = Command::new(binaries.join("kvclient"));
    kvclient.args(["-s", &place.address(), "backup", "--cluster", &format!("{OWN_DISK}/backup")]);
    kvclient.current_dir(cluster.servers[0].beside("disk"));
    let output = kvclient.output().expect("kvclient can be run");
    assert!(output.status.success(), "{output:?}");
    for server in &cluster.servers {
        fs::remove_dir_all(server.beside("disk/backup")).expect("each server has made a copy");
    }
}

fn socket_of(server: &Node) -> SocketAddr {
    server.place.address().parse().expect("an address")
}
