//! Tracks the recorder's unanswered requests, and the servers that it knows.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::history::{Request, RestorePoint};
use cluster::{ServerId, Time};

use super::interface::{Action, Notice, Ticket, Trouble};

/// The maximum number of ranges in one request. Ranges that a page does not reach are requested
/// again.
pub(super) const RANGE_COUNT_MAX: usize = 512;

/// What a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Take,
    Increment(ServerId),
    Settle,
    Base(ServerId),
    Stored,
}

/// A request that has not been answered yet.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) purpose: Purpose,
    pub(super) server: String,
    deadline: Time,
}

#[derive(Debug)]
pub(super) struct Requests {
    /// The time of the current step.
    pub(super) now: Time,
    /// The actions of the current step.
    pub(super) actions: Vec<Action>,
    timeout: Duration,
    open: BTreeMap<Ticket, Open>,
    ticket_count: u64,
    /// The addresses of the servers at the newest restore point.
    pub(super) addresses: BTreeMap<ServerId, String>,
}

impl Requests {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            now: Time::default(),
            actions: Vec::new(),
            timeout,
            open: BTreeMap::new(),
            ticket_count: 0,
            addresses: BTreeMap::new(),
        }
    }

    /// Records the servers of a restore point that the server `asked` has taken.
    pub(super) fn learn_servers(&mut self, restore_point: &RestorePoint, asked: &str) {
        self.addresses = restore_point.servers.iter().cloned().collect();
        // A standalone server does not know the address at which others reach it.
        if restore_point.source.is_standalone() {
            self.addresses.values_mut().for_each(|address| asked.clone_into(address));
        }
    }

    /// Sends a request to a server of the newest restore point. A request to any other server fails
    /// at once.
    pub(super) fn ask(&mut self, server: ServerId, purpose: Purpose, request: Request) {
        match self.addresses.get(&server) {
            Some(address) => self.ask_at(address.clone(), purpose, request, self.timeout),
            None => {
                self.add(server.to_string(), purpose, Duration::ZERO);
            }
        }
    }

    pub(super) fn ask_at(
        &mut self,
        server: String,
        purpose: Purpose,
        request: Request,
        timeout: Duration,
    ) {
        let ticket = self.add(server.clone(), purpose, timeout);
        self.actions.push(Action::Ask { ticket, server, request });
    }

    fn add(&mut self, server: String, purpose: Purpose, timeout: Duration) -> Ticket {
        self.ticket_count += 1;
        let ticket = Ticket(self.ticket_count);
        self.open.insert(ticket, Open { purpose, server, deadline: self.now + timeout });
        ticket
    }

    pub(super) fn tell(&mut self, notice: Notice) {
        self.actions.push(Action::Tell(notice));
    }

    pub(super) fn complain(&mut self, trouble: Trouble) {
        self.tell(Notice::Trouble(trouble));
    }

    /// Closes a request, and returns it if it was open.
    pub(super) fn close(&mut self, ticket: Ticket) -> Option<Open> {
        self.open.remove(&ticket)
    }

    /// Closes and returns one request that has timed out.
    pub(super) fn close_late(&mut self) -> Option<Open> {
        let (&ticket, _) = self.open.iter().find(|(_, open)| open.deadline <= self.now)?;
        self.close(ticket)
    }

    /// Forgets requests, so that their answers are ignored.
    pub(super) fn cancel(&mut self, is_cancelled: impl Fn(Purpose) -> bool) {
        self.open.retain(|_, open| !is_cancelled(open.purpose));
    }

    pub(super) fn has(&self, is_meant: impl Fn(Purpose) -> bool) -> bool {
        self.open.values().any(|open| is_meant(open.purpose))
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.open.values().map(|open| open.deadline).min()
    }
}

impl Purpose {
    /// Returns whether the request reads data for an increment.
    pub(super) fn is_of_increment(self) -> bool {
        matches!(self, Self::Increment(_) | Self::Settle)
    }

    pub(super) fn is_of_base(self) -> bool {
        matches!(self, Self::Base(_))
    }
}
