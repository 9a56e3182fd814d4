//! Kills a server in the middle of its own join or leave.
//!
//! The cluster is whole beforehand. If the ring does not allow the movement, a server is first put
//! on it or taken off it. Then the movement begins. As soon as the ECS reports that some slots have
//! moved and some have not, the server is killed. The status after the kill proves that the
//! movement was incomplete.
//!
//! A leaving server is either restarted or stays away for good. In the second case the other
//! servers must recreate its copies.

use std::time::Duration;

use cluster::Standing;
use cluster::coordinator::ServerStatus;
use fastrand::Rng;

use crate::cluster::{Cluster, Movement, RING_COUNT_MIN};
use crate::network::Place;
use crate::timeouts::wait_for;

/// How long a movement may take to begin.
const BEGIN_MAX: Duration = Duration::from_secs(10);
/// A server counts as having just begun to join while it is a member of at most this many slots.
const FEW_COUNT: usize = 12;

/// Begins a leave, and kills the leaving server. Returns whether the server should be restarted, or
/// `None` if it had already left.
///
/// # Errors
/// If something is wrong with the cluster.
pub(crate) fn kill_leaver(
    cluster: &mut Cluster,
    number: u8,
    rng: &mut Rng,
) -> Result<Option<bool>, String> {
    if cluster.on_ring.len() == RING_COUNT_MIN {
        let other = cluster.away()[0];
        move_whole(cluster, Movement::Join(other))?;
    }
    let before = cluster.standing(number).map(|server| held(&server));
    let before = before.ok_or("the ECS does not answer")?;
    cluster.begin(Movement::Leave(number));
    // Kill the server neither at the very beginning nor at the very end of its leave.
    let enough = rng.usize(before / 4..before);
    wait_for(BEGIN_MAX, || cluster.standing(number).is_some_and(|server| held(&server) <= enough));
    if cluster.node(Place::Server(number)).ended().is_some() {
        return Ok(None);
    }
    cluster.node(Place::Server(number)).kill();
    let is_leaving = |server: ServerStatus| {
        server.standing == Standing::Leaving && (1..before).contains(&held(&server))
    };
    if !cluster.standing(number).is_some_and(is_leaving) {
        return Ok(None);
    }
    let is_back = rng.bool();
    if is_back {
        cluster.undecided.insert(number);
    }
    Ok(Some(is_back))
}

/// Begins a join, and kills the joining server. Returns whether the kill came before the join was
/// complete. If it did not, the server is restarted.
///
/// # Errors
/// If something is wrong with the cluster.
pub(crate) fn kill_joiner(
    cluster: &mut Cluster,
    number: u8,
    rng: &mut Rng,
) -> Result<bool, String> {
    if cluster.on_ring.contains(&number) {
        move_whole(cluster, Movement::Leave(number))?;
    }
    cluster.begin(Movement::Join(number));
    let enough = rng.usize(..FEW_COUNT);
    wait_for(BEGIN_MAX, || {
        let server = cluster.standing(number);
        server.is_some_and(|server| match held(&server) {
            held if held < FEW_COUNT => held >= enough && server.learner > 0,
            _ => true,
        })
    });
    cluster.node(Place::Server(number)).kill();
    let status = cluster.status().ok_or("the ECS does not answer")?;
    let id = cluster.standing(number).map(|server| server.id);
    let is_halfway =
        status.moves.iter().any(|movement| Some(movement.to) == id && movement.to_do > 0);
    if !is_halfway {
        cluster.node(Place::Server(number)).start();
    }
    Ok(is_halfway)
}

/// Returns the number of slots of which a server is a member.
fn held(server: &ServerStatus) -> usize {
    server.primary + server.backup
}

fn move_whole(cluster: &mut Cluster, movement: Movement) -> Result<(), String> {
    cluster.begin(movement);
    cluster.wait_until_whole()
}
