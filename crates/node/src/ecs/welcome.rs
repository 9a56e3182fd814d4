//! Opens connections to the ECS, and asks it which cluster this is when the server has no map yet.
//! The answer is the *welcome*: the cluster's number, and its numbers of slots and of copies.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster::ServerId;
use cluster::leader_search::OPENING_MAX;
use cluster::lines::{
    FROM_ECS_LEN_MAX, Fault, GroupHandshake, LineError, NO_CLUSTER, Secret, Welcome, read_welcome,
};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use net::{Next, Peer, Refusal, Replies};

use crate::ecs::address::EcsAddress;
use crate::ecs::outage::EcsOutage;
use crate::peer::dialer::refusal_line;

/// Time limit for connecting to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Connects to a node on a new thread. Calls `failed` if that fails.
pub(crate) fn dial(
    address: &str,
    tls: Option<tls::Connector>,
    service: impl net::Service,
    failed: impl Fn(io::Error) + Clone + Send + 'static,
) {
    let config = net::Config { line_len_max: FROM_ECS_LEN_MAX, ..net::Config::default() };
    let dialled =
        net::dial(address, tls, &config, CONNECT_TIMEOUT, Arc::new(service), failed.clone());
    dialled.unwrap_or_else(|error| failed(io::Error::other(error)));
}

/// Sends the handshake.
pub(crate) fn send_opening(to: &net::Sender, from: ServerId, secret: Option<Secret>) {
    to.queue(|line| GroupHandshake::Follow { from, secret }.write(line));
    to.flush();
}

/// Returns whether `error` comes from a node older than version 0.1.4. Such a node mistakes the
/// handshake for an operator's command.
pub(crate) fn is_before_groups(error: &LineError) -> bool {
    let Fault::Refused { what } = &error.fault else { return false };
    what.starts_with("unknown verb follow") || what.starts_with(protocol::AUTH_REQUIRED)
}

/// Returns whether a node has refused because it has no cluster.
pub(crate) fn has_no_cluster(error: &LineError) -> bool {
    matches!(&error.fault, Fault::Refused { what } if what == NO_CLUSTER)
}

/// Asks all nodes for their welcome, and returns the most common answer. Returns `None` if no node
/// answers with a welcome in time; `outage` logs the reasons.
pub(crate) fn ask_welcome(
    ecs: &EcsAddress,
    from: ServerId,
    secret: Option<&Secret>,
    tls: Option<&tls::Connector>,
    outage: &Arc<EcsOutage>,
) -> Option<Welcome> {
    let (answer, answers) = bounded(ecs.nodes().count());
    let is_reached = Arc::new(AtomicBool::new(false));
    for address in ecs.nodes() {
        let request = WelcomeRequest {
            address: address.to_owned(),
            from,
            secret: secret.cloned(),
            tls: tls.cloned(),
            answer: answer.clone(),
            outage: Arc::clone(outage),
            is_reached: Arc::clone(&is_reached),
        };
        request.ask();
    }
    drop(answer);
    let answer = answers.recv_timeout(OPENING_MAX);
    if answer == Err(RecvTimeoutError::Timeout) {
        match is_reached.load(Ordering::Relaxed) {
            true => outage.log_silent(ecs.as_given()),
            false => outage.log_unreachable(ecs.as_given(), &"its name is still being looked up"),
        }
    }
    answer.ok().map(|first| most_common(first, &answers, ecs.nodes().count()))
}

/// Waits for further welcomes until most nodes agree or no more arrive in time, and returns the
/// most common one. The node that answers first may have lost its folder, and founded a second
/// cluster (R84).
fn most_common(first: Welcome, answers: &Receiver<Welcome>, node_count: usize) -> Welcome {
    let mut welcomes = vec![first];
    let mut best = first;
    let count = |all: &[Welcome], one: Welcome| all.iter().filter(|it| **it == one).count();
    while 2 * count(&welcomes, best) <= node_count
        && let Ok(next) = answers.recv_timeout(CONNECT_TIMEOUT)
    {
        welcomes.push(next);
        if count(&welcomes, next) > count(&welcomes, best) {
            best = next;
        }
    }
    best
}

/// A request for one node's welcome. The welcome is sent to `answer`.
#[derive(Clone, Debug)]
struct WelcomeRequest {
    address: String,
    from: ServerId,
    secret: Option<Secret>,
    tls: Option<tls::Connector>,
    answer: Sender<Welcome>,
    outage: Arc<EcsOutage>,
    /// Whether any node has accepted a connection.
    is_reached: Arc<AtomicBool>,
}

impl WelcomeRequest {
    fn ask(self) {
        let (address, outage) = (self.address.clone(), Arc::clone(&self.outage));
        let failed = move |error| outage.log_unreachable(&address, &error);
        dial(&self.address.clone(), self.tls.clone(), self, failed);
    }
}

impl net::Service for WelcomeRequest {
    type Session = Self;

    fn open(&self, _: &Peer, replies: &mut Replies) -> Self {
        self.is_reached.store(true, Ordering::Relaxed);
        send_opening(&replies.sender(), self.from, self.secret.clone());
        self.clone()
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        refusal_line(&refusal.to_string())
    }
}

impl net::Session for WelcomeRequest {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        let line = lines.split(|byte| *byte == b'\n').next().unwrap_or_default();
        match read_welcome(line) {
            Ok(welcome) => self.answer.try_send(welcome).unwrap_or_default(),
            Err(error) if has_no_cluster(&error) => self.outage.log_no_cluster(&self.address),
            Err(error) => self.outage.log_refused(&self.address, &error),
        }
        Next::Close
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_server_joins_the_cluster_that_most_nodes_name_r84() {
        let welcome = |cluster| Welcome { cluster, slot_count: 16, replica_count: 3 };
        for (later, chosen) in [(&[2, 2][..], 2), (&[2, 1], 1), (&[2], 1), (&[], 1)] {
            let (answer, answers) = bounded(2);
            later.iter().for_each(|cluster| answer.send(welcome(*cluster)).unwrap());
            drop(answer);
            assert_eq!(most_common(welcome(1), &answers, 3), welcome(chosen), "{later:?}");
        }
    }
}
