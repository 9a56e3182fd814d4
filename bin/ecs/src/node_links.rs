//! This node's outgoing connections to the other nodes of the ECS. Each node dials every other
//! node, so a connection carries messages in one direction, and the only possible reply is a
//! refusal. A message for an unreachable node is dropped, because Raft retransmits it.
//!
//! When a node comes back with a new IP address, its messages arrive before DNS caches know that
//! address. So if connecting by name fails, the next attempt uses the IP address from which the
//! node's last message came.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::lines::GroupHandshake;
use net::{Next, Peer, Refusal, Remote, Replies};

use crate::server_queries::ServerQueries;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay between two connection attempts. It is shorter than an election.
const RETRY: Duration = Duration::from_millis(100);

/// Delay before the next connection attempt after a refusal. It is longer than `RETRY`, because the
/// other node logs each refusal.
const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// How long a node may be silent before its connection is replaced. After a partition, TCP would take
/// many seconds to try again.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How long an unused address is remembered.
const UNUSED_MAX: Duration = Duration::from_secs(10);

/// Lifetime of a connection that was made by IP address instead of by name. Behind NAT, such a
/// connection may lead to the wrong node. DNS caches expire in half this time, so the next attempt
/// by name succeeds at once.
const BY_IP_MAX: Duration = Duration::from_secs(60);

/// The outgoing connections, by node address. Clones share the same connections.
#[derive(Clone, Debug)]
pub(crate) struct NodeLinks {
    /// The certificates and the secret.
    access: ServerQueries,
    links: Arc<Mutex<BTreeMap<String, Link>>>,
}

#[derive(Debug)]
struct Link {
    state: State,
    used_at: Instant,
    /// When the connection was opened, or a message from the node last arrived.
    heard_at: Instant,
    /// The IP address of the node's last message, if the node's address is a host name.
    heard_from: Option<IpAddr>,
    /// Whether the last attempt connected by name and failed.
    has_name_failed: bool,
    /// When the last attempt began, if it connected by IP address.
    by_ip_since: Option<Instant>,
    /// The last problem that was logged.
    problem: Option<String>,
}

#[derive(Debug)]
enum State {
    /// Not connected. The next attempt is due at this time.
    Closed(Instant),
    /// Connecting. Holds the newest message, which is sent first once the connection is open.
    Dialling(String),
    Open(net::Sender),
}

impl Link {
    fn new(now: Instant) -> Self {
        Self {
            state: State::Closed(now),
            used_at: now,
            heard_at: now,
            heard_from: None,
            has_name_failed: false,
            by_ip_since: None,
            problem: None,
        }
    }

    /// Chooses the target of a connection attempt that starts now.
    fn next_remote(&mut self, address: &str, now: Instant) -> Remote {
        let ip = if std::mem::take(&mut self.has_name_failed) { self.heard_from } else { None };
        self.by_ip_since = ip.map(|_| now);
        Remote { address: address.to_owned(), ip }
    }

    fn is_stale(&self) -> bool {
        self.heard_at.elapsed() >= SILENCE_MAX
            || self.by_ip_since.is_some_and(|since| since.elapsed() >= BY_IP_MAX)
    }
}

impl NodeLinks {
    pub(crate) fn new(access: ServerQueries) -> Self {
        Self { access, links: Arc::default() }
    }

    /// Queues a line for a node, and returns the connection to flush. If there is no connection,
    /// starts to connect.
    pub(crate) fn queue(&self, address: &str, line: String) -> Option<net::Sender> {
        let (mut links, now) = (self.lock(), Instant::now());
        let link = links.entry(address.to_owned()).or_insert_with(|| Link::new(now));
        link.used_at = now;
        match &link.state {
            State::Open(sender) => return queue_line(sender, &line).then(|| sender.clone()),
            State::Closed(due) if *due > now => {}
            State::Closed(_) => {
                let is_dialling = self.dial(link.next_remote(address, now));
                link.state =
                    if is_dialling { State::Dialling(line) } else { State::Closed(now + RETRY) };
            }
            State::Dialling(_) => link.state = State::Dialling(line),
        }
        None
    }

    /// Notes that the node with this address has sent a message from `ip`.
    pub(crate) fn note_heard(&self, address: &str, ip: IpAddr) {
        if let Some(link) = self.lock().get_mut(address) {
            if address.parse::<SocketAddr>().is_err() {
                link.heard_from = Some(ip);
            }
            link.heard_at = Instant::now();
            if link.problem.take().is_some() {
                log::info!("connected to the node at {address}");
            }
        }
    }

    /// Closes the connections to silent nodes, and forgets unused addresses.
    pub(crate) fn close_idle(&self) {
        self.lock().retain(|_, link| {
            let is_unused = link.used_at.elapsed() >= UNUSED_MAX;
            match &link.state {
                State::Open(sender) if is_unused || link.is_stale() => sender.close(),
                State::Closed(_) => return !is_unused,
                State::Open(_) | State::Dialling(_) => {}
            }
            true
        });
    }

    pub(crate) fn close_all(&self) {
        for link in std::mem::take(&mut *self.lock()).into_values() {
            if let State::Open(sender) = link.state {
                sender.close();
            }
        }
    }

    /// Starts to connect in the background. Returns whether the connecting thread was started.
    fn dial(&self, remote: Remote) -> bool {
        let dial = Dial { links: self.clone(), address: remote.address.clone() };
        let of_failure = dial.clone();
        let failed = move |error| of_failure.end(RETRY, Some(&error));
        let (config, tls) =
            (net::Config { idle_timeout: None, ..net::Config::default() }, self.access.tls.clone());
        net::dial_remote(remote, tls, &config, CONNECT_TIMEOUT, Arc::new(dial), failed).is_ok()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Link>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn queue_line(sender: &net::Sender, line: &str) -> bool {
    sender.queue(|out| {
        out.extend_from_slice(line.as_bytes());
        out.push(b'\n');
    })
}

/// One attempt to connect.
#[derive(Clone, Debug)]
struct Dial {
    links: NodeLinks,
    address: String,
}

/// An established connection.
#[derive(Debug)]
struct Session {
    dial: Dial,
    refusal: Option<String>,
}

impl Dial {
    fn end(&self, pause: Duration, problem: Option<&dyn Display>) {
        let mut links = self.links.lock();
        let Some(link) = links.get_mut(&self.address) else { return };
        link.state = State::Closed(Instant::now() + pause);
        let Some(problem) = problem.map(ToString::to_string) else { return };
        link.has_name_failed = link.by_ip_since.is_none();
        if link.problem.replace(problem.clone()).is_none_or(|before| before != problem) {
            drop(links);
            log::warn!("cannot reach the node at {}: {problem}; retrying", self.address);
        }
    }
}

impl net::Service for Dial {
    type Session = Session;

    fn open(&self, _: &Peer, replies: &mut Replies) -> Session {
        let (sender, secret) = (replies.sender(), self.links.access.secret.clone());
        sender.queue(|out| GroupHandshake::Node { secret }.write(out));
        match self.links.lock().get_mut(&self.address) {
            Some(link) => {
                link.heard_at = Instant::now();
                if let State::Dialling(line) =
                    std::mem::replace(&mut link.state, State::Open(sender.clone()))
                {
                    queue_line(&sender, &line);
                }
            }
            None => sender.close(),
        }
        sender.flush();
        Session { dial: self.clone(), refusal: None }
    }

    fn refusal(&self, _: Refusal) -> Vec<u8> {
        Vec::new()
    }
}

impl net::Session for Session {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        let text = String::from_utf8_lossy(lines);
        let line = text.chars().take_while(|c| !c.is_control()).take(200);
        self.refusal = Some(format!("it answers `{}`", line.collect::<String>()));
        Next::Close
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        match &self.refusal {
            Some(refusal) => self.dial.end(RETRY_REFUSED, Some(refusal)),
            None => self.dial.end(RETRY, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn a_node_whose_name_resolves_wrongly_is_reached_at_the_ip_of_its_last_message() {
        // `localhost` resolves to 127.0.0.1, so a connection by name does not reach this listener.
        let node = TcpListener::bind("127.0.0.2:0").unwrap();
        let listens_at = node.local_addr().unwrap();
        let address = format!("localhost:{}", listens_at.port());
        let links = NodeLinks::new(ServerQueries::default());
        let (sender, lines) = crossbeam_channel::bounded(1);
        thread::spawn(move || {
            let line = BufReader::new(node.accept().unwrap().0).lines().nth(1);
            sender.send(line.unwrap().unwrap())
        });
        let try_once = |_| {
            links.queue(&address, "message".to_owned());
            links.note_heard(&address, listens_at.ip());
            lines.recv_timeout(RETRY).ok()
        };
        assert_eq!((0..600).find_map(try_once).as_deref(), Some("message"));
        links.close_all();
    }
}
