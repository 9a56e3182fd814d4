//! Clients that log in to a random application, or to none, and swap and read its values.
//!
//! A request may wait for seconds before it is sent, as a blocked pop or a long script does. If the
//! server closes the connection meanwhile, the connection ends only after that request.

use applications::ConnectionId;
use cluster::{Durability, Reply};

use super::KEYS;
use super::ledger::{Content, PLAIN_OWNER, value_of};
use super::requests::{Origin, Pending};
use crate::queue::{Nanos, SECOND};
use crate::world::World;

/// One in `WAIT_EVERY` requests waits before it is sent, for at most `WAIT_MAX`.
const WAIT_EVERY: u8 = 12;
const WAIT_MAX: Nanos = 3 * SECOND;

/// One in this many requests is a transaction.
const TRANSACTION_EVERY: u8 = 3;

/// A script that swaps a value in the database that the client calls `ARGV[1]`.
const SWAP: &str =
    "redis.call('SELECT', ARGV[1]) return redis.call('SET', KEYS[1], ARGV[2], 'GET')";

/// A client's connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub id: ConnectionId,
    /// Whether the server has closed the connection.
    pub must_end: bool,
    /// The name of the connection's application, or [`PLAIN_OWNER`].
    owner: String,
    origin: Origin,
    request: Option<Request>,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    WaitsUntil(Nanos),
    Sent(Pending),
    /// A transaction waits for its lock.
    Locks(Pending),
}

impl World {
    /// Lets a connection log in, continue its request, or end.
    pub(super) fn run_connection(&mut self, node: usize, index: usize) {
        let Some(mut connection) = self.application_server(node).connections[index].take() else {
            self.application_server(node).connections[index] = self.log_in(node);
            return;
        };
        // Send transactions only once the cluster has fences (R177), because nothing else refuses
        // their late steps.
        let has_fences = self.has_fences(node);
        let rng = &mut self.applications.rng;
        connection.request = match connection.request {
            None if connection.must_end || rng.u8(..100) == 0 => {
                return self.application_server(node).logins.close(connection.id);
            }
            None if rng.u8(..4) > 0 => None,
            None if rng.u8(..WAIT_EVERY) == 0 => {
                Some(Request::WaitsUntil(self.now + rng.u64(..WAIT_MAX)))
            }
            Some(Request::WaitsUntil(at)) if self.now < at => connection.request,
            None | Some(Request::WaitsUntil(_))
                if has_fences && rng.u8(..TRANSACTION_EVERY) == 0 =>
            {
                let key = KEYS[rng.usize(..KEYS.len())];
                self.send_lock(node, connection.origin, 0, key).map(Request::Locks)
            }
            None | Some(Request::WaitsUntil(_)) => {
                self.send_drawn(node, &connection).map(Request::Sent)
            }
            Some(Request::Locks(lock)) => match self.take_outcome(node, lock) {
                None => connection.request,
                Some(reply) => self
                    .send_commit(node, &connection.owner, connection.origin, lock, &reply)
                    .map(Request::Sent),
            },
            Some(Request::Sent(pending)) => match self.take_outcome(node, pending) {
                None => connection.request,
                Some(Reply::Updated { reply, .. }) => {
                    self.take_client_reply(&connection.owner, pending, &reply);
                    None
                }
                Some(_) => None,
            },
        };
        self.application_server(node).connections[index] = Some(connection);
    }

    /// Returns a new connection. Now and then it has no application.
    fn log_in(&mut self, node: usize) -> Option<Connection> {
        let id = ConnectionId(self.applications.next_number().into());
        let mut rng = self.applications.rng.fork();
        let connection =
            |owner, origin| Connection { id, must_end: false, owner, origin, request: None };
        if rng.u8(..100) == 0 {
            return Some(connection(PLAIN_OWNER.to_owned(), Origin::default()));
        }
        let server = self.application_server(node);
        let entry = rng.choice(server.settings.applications.values())?;
        let grant = server.logins.grant_for(entry.passwords.first()?)?;
        let origin = Origin { numbering: entry.numbering()?, revision: server.logins.revision()? };
        let owner = grant.name.clone();
        server.logins.open(id, grant).then(|| connection(owner, origin))
    }

    fn send_drawn(&mut self, node: usize, connection: &Connection) -> Option<Pending> {
        let rng = &mut self.applications.rng;
        let [selected, other] =
            [(); 2].map(|()| rng.u8(..connection.origin.numbering.count().min(2)));
        let other_text = other.to_string();
        let key = KEYS[rng.usize(..KEYS.len())];
        let value = value_of(self.attempts.len());
        let (words, written): (&[&str], _) = match rng.u8(..3) {
            0 => (&["GET", key], None),
            1 => (&["SET", key, &value], Some(selected)),
            _ => (&["EVAL", SWAP, "1", key, &other_text, &value], Some(other)),
        };
        let pending = self.send_command(node, connection.origin, selected, words)?;
        // Give the request its database's durability. Only an operator's requests always wait for
        // their syncs.
        let attempt = &mut self.attempts[pending.attempt];
        attempt.durability = self.plan.durability_of(&attempt.key);
        if let Some(number) = written {
            let content = Content::Written(pending.attempt);
            self.note_write(pending, &connection.owner, connection.origin, number, content);
        }
        Some(pending)
    }

    /// Checks the reply to a client of `owner`, and notes whether it acknowledges a synced write.
    fn take_client_reply(&mut self, owner: &str, pending: Pending, reply: &[u8]) {
        let attempt = &self.attempts[pending.attempt];
        if let Some(write) = self.applications.ledger.writes.get_mut(&pending.attempt) {
            write.is_acknowledged = attempt.durability == Durability::Synced;
        }
        self.check_read(owner, attempt.sent_at, reply);
    }
}
