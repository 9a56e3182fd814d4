//! A client of a cluster's coordinator, the ECS, for operators.
//!
//! A request is one line of text, and so is the answer. The client interprets only *redirects*: the
//! two replies by which a node says that it is not the leader and has executed nothing. The client
//! never retries a request that may have been executed.
//!
//! While the client knows only one node, it sends the request there. Once it knows several, or was
//! redirected, it searches for the leader in rounds. A round asks each node once:
//!
//! | the node | the client |
//! |---|---|
//! | cannot be reached, or does not answer a `ping` soon | asks it last from now on |
//! | redirects | learns the nodes, and asks the leader next if one is named |
//! | refuses the login | gives up: the other nodes would count the same failure |
//! | answers anything else, or loses the request | returns the answer or the error |
//!
//! Rounds go on until the time-out, unless every node refuses connections.

use std::io;
use std::time::Duration;

use crate::backoff::Backoff;
use crate::connection::{Connection, Fault};
use crate::deadline::Deadline;
use crate::redirect::{NoLeader, Redirect};
use crate::{Config, Error, dial};

/// The initial time-out for a node to accept the login and answer a `ping`: about one election. For
/// slow networks, it doubles after each round in which a node timed out, up to
/// [`Config::attempt_timeout`].
const PROBE_FIRST: Duration = Duration::from_millis(500);

/// The most nodes that a client remembers. An ECS has at most seven, but they can be replaced.
const NODE_COUNT_MAX: usize = 32;

/// A client of an ECS of one or several nodes.
#[derive(Debug)]
pub struct Coordinator {
    config: Config,
    /// The known nodes, in the order in which they are asked.
    nodes: Vec<String>,
    /// The node that was asked last.
    address: String,
    /// The idle connection to that node.
    connection: Option<Connection>,
}

/// What a search for the leader has found so far.
#[derive(Debug, Default)]
struct Search {
    /// The nodes that were asked in this round.
    asked: Vec<String>,
    /// Whether a node timed out in this round.
    was_late: bool,
    /// Whether a node redirected in this round.
    was_redirected: bool,
    /// The newest redirect.
    no_leader: Option<NoLeader>,
    /// The most informative failure of a node.
    error: Option<Error>,
}

impl Coordinator {
    /// Returns a client of the ECS at `address`: `<host>:<port>`, or several separated by commas.
    /// One running node is enough to find the others. It connects at the first request.
    #[must_use]
    pub fn new(address: String, config: Config) -> Self {
        let mut client = Self { config, nodes: Vec::new(), address, connection: None };
        let given = client.address.clone();
        given.split(',').for_each(|node| client.learn(node.trim()));
        client.address = client.nodes.first().cloned().unwrap_or(given);
        client
    }

    /// Returns the address of the node that was asked last, or that will be asked first.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the addresses of all known nodes: those given, and those that nodes have named.
    #[must_use]
    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    /// Sends `line` and returns the line that the ECS answers. Line ends in `line` are sent as
    /// spaces. If the request needs the leader, this waits for a leader until the time-out.
    ///
    /// # Errors
    ///
    /// [`Error::Unreachable`] if the client cannot connect, or [finds no leader](Error::no_leader).
    /// [`Error::Broken`] or [`Error::Late`] if no answer came: the ECS may have executed the request.
    pub fn ask(&mut self, line: &str) -> Result<String, Error> {
        let deadline = Deadline::after(self.config.timeout, self.config.interrupt.as_ref());
        let mut search = Search::default();
        if self.nodes.len() <= 1 {
            search.asked.push(self.address.clone());
            let connection = self.connect(&deadline)?;
            if let Some(answer) = self.send(connection, line, &deadline, &mut search)? {
                return Ok(answer);
            }
        }
        self.ask_leader(line, &deadline, search)
    }

    /// Asks the nodes in rounds until one does not redirect.
    fn ask_leader(
        &mut self,
        line: &str,
        deadline: &Deadline,
        mut search: Search,
    ) -> Result<String, Error> {
        let mut probe_timeout = PROBE_FIRST.min(deadline.limit() / 4);
        // End the search early: a request that is sent at the last moment would have an unknown
        // outcome.
        let end =
            deadline.within(deadline.remaining().unwrap_or_default().saturating_sub(probe_timeout));
        let mut backoff = Backoff::new();
        while let Some(left) = end.remaining() {
            if let Some(node) = self.nodes.iter().find(|node| !search.asked.contains(node)) {
                search.asked.push(node.clone());
                self.switch_to(node.clone());
                match self.probe(&end.within(probe_timeout)) {
                    Ok(connection) => match self.send(connection, line, deadline, &mut search)? {
                        Some(answer) => return Ok(answer),
                        None => continue,
                    },
                    Err(error) => self.note_failure(error, &mut search)?,
                }
            } else if search.was_late || search.was_redirected {
                if search.was_late {
                    probe_timeout =
                        (probe_timeout * 2).min(self.config.attempt_timeout.max(probe_timeout));
                }
                search.asked.clear();
                (search.was_late, search.was_redirected) = (false, false);
                std::thread::sleep(backoff.next_pause().min(left));
            } else {
                search.no_leader = None;
                break;
            }
        }
        Err(self.failure(search, deadline))
    }

    /// Makes `node` the current node.
    fn switch_to(&mut self, node: String) {
        if node != self.address {
            (self.address, self.connection) = (node, None);
        }
    }

    /// Returns a connection to the node. Connects again if the node has closed the idle one.
    fn connect(&mut self, deadline: &Deadline) -> Result<Connection, Error> {
        self.connection.take_if(Connection::is_stale);
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        match dial::open(&self.address, &self.config, deadline) {
            Err(_) if deadline.is_interrupted() => {
                Err(Error::Interrupted { server: self.address.clone() })
            }
            opened => opened.inspect(|_| log::debug!("connected to {}", self.address)),
        }
    }

    /// Returns a connection on which the node has just answered a `ping`. Connecting alone proves
    /// too little: the kernel accepts connections even for a paused node, and a request that was
    /// sent there could not be retried at another node.
    fn probe(&mut self, deadline: &Deadline) -> Result<Connection, Error> {
        let mut connection = self.connect(deadline)?;
        connection.queue(|out| out.extend(b"ping\n"));
        let line = connection.line(deadline).map_err(|fault| self.error(fault, deadline))?;
        line.refusal(&self.address).map_or(Ok(connection), Err)
    }

    /// Sends the request. Returns the answer, or `None` if the node has redirected.
    fn send(
        &mut self,
        mut connection: Connection,
        line: &str,
        deadline: &Deadline,
        search: &mut Search,
    ) -> Result<Option<String>, Error> {
        connection.queue(|out| {
            // Replace line ends with spaces, because a line end would turn one request into two.
            out.extend(line.bytes().map(|byte| if b"\r\n".contains(&byte) { b' ' } else { byte }));
            out.push(b'\n');
        });
        let answer = connection.line(deadline).map_err(|fault| self.error(fault, deadline))?;
        let answer = String::from_utf8_lossy(answer.text).into_owned();
        self.connection = Some(connection);
        let Some(redirect) = Redirect::parse(&answer) else {
            self.prefer(self.address.clone());
            return Ok(Some(answer));
        };
        redirect.nodes.split(',').for_each(|node| self.learn(node));
        let leader = redirect.leader.map(str::to_owned);
        leader.iter().for_each(|leader| self.prefer(leader.clone()));
        search.was_redirected = true;
        search.no_leader = Some(NoLeader { node: self.address.clone(), named_leader: leader });
        Ok(None)
    }

    /// Adds a node, if it is new. If the list is full, the new node replaces the last one.
    fn learn(&mut self, node: &str) {
        if !node.is_empty() && !self.nodes.iter().any(|known| known == node) {
            self.nodes.truncate(NODE_COUNT_MAX - 1);
            self.nodes.push(node.to_owned());
        }
    }

    /// Makes `node` the first to be asked.
    fn prefer(&mut self, node: String) {
        self.nodes.retain(|known| *known != node);
        self.nodes.insert(0, node);
        self.nodes.truncate(NODE_COUNT_MAX);
    }

    /// Records that the current node did not get the request, and moves it to the end of the list.
    /// Returns the error if it ends the search.
    fn note_failure(&mut self, error: Error, search: &mut Search) -> Result<(), Error> {
        log::debug!("{error}");
        let is_informative = match &error {
            Error::Complaint { .. } if !error.is_not_taken() => return Err(error),
            Error::Late { .. } => {
                search.was_late = true;
                false
            }
            Error::Unreachable { source, .. } => {
                search.was_late |= source.kind() == io::ErrorKind::TimedOut;
                source.kind() == io::ErrorKind::InvalidData
            }
            other => other.is_useless_answer(),
        };
        if is_informative || search.error.is_none() {
            search.error = Some(error);
        }
        self.nodes.sort_by_key(|node| *node == self.address);
        Ok(())
    }

    /// Returns the error of a search that has ended. No node has executed the request.
    fn failure(&self, search: Search, deadline: &Deadline) -> Error {
        let mut nodes = self.nodes.clone();
        nodes.sort_unstable();
        let server = nodes.join(",");
        let source = match (search.no_leader, search.error) {
            _ if deadline.is_interrupted() => return Error::Interrupted { server },
            (Some(no_leader), _) => io::Error::other(no_leader),
            (None, Some(Error::Unreachable { source, .. })) => source,
            (None, Some(error)) if error.is_useless_answer() => return error,
            (None, Some(Error::Broken { .. })) => io::ErrorKind::ConnectionAborted.into(),
            (None, _) => io::ErrorKind::TimedOut.into(),
        };
        Error::Unreachable { server, source }
    }

    fn error(&self, fault: Fault, deadline: &Deadline) -> Error {
        fault.into_error(self.address.clone(), &self.config, deadline.limit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_without_blanks_and_repetitions_and_up_to_a_limit() {
        let nodes = |list: String| Coordinator::new(list, Config::default()).nodes;
        assert_eq!(nodes("a:1, b:2,,a:1".to_owned()), ["a:1", "b:2"]);
        for count in [NODE_COUNT_MAX, NODE_COUNT_MAX + 1] {
            let list: String = (0..count).map(|port| format!("a:{port},")).collect();
            assert_eq!(nodes(list).len(), NODE_COUNT_MAX);
        }
    }
}
