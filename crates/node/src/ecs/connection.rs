//! Keeps this server connected to the ECS's leader, which may be any of its nodes and may change.
//! [`LeaderSearch`] decides which connections to open and which one to use.
//!
//! ```text
//! dial ─▶ `follow 1 <me> [<secret>]` ─▶ ◀─ `welcome …` ◀─ `group …` ─▶ EcsConnected ─▶ register or request …
//! ```
//!
//! The search is stepped under the state machine's lock, so no message of a former leader is
//! handled after a change of leader (R35). Reads and writes continue without the ECS (P4).
//!
//! A server that has a map ignores the ECS of another cluster. Such a server stops only if its own
//! ECS is a single node while most of the given addresses belong to another cluster (R84). A server
//! without a map stops if most nodes belong to another cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use cluster::leader_search::{Action, Event as SearchEvent, KnownGroup, LeaderSearch, LinkId};
use cluster::lines::{
    Announcement, Fault, read_from_ecs, read_welcome, write_belongs, write_level, write_names,
    write_refusal, write_to_ecs, write_zone,
};
use cluster::{Event, Level, Names, ToEcs, Version, Zone};
use net::{Next, Peer, Refusal, Replies};

use crate::clock;
use crate::ecs::address::EcsAddress;
use crate::ecs::old_programs::lowest_ecs_level;
use crate::ecs::outage::EcsOutage;
use crate::ecs::welcome::{dial, has_no_cluster, is_before_groups, send_opening};
use crate::host::lifecycle::End;
use crate::host::machine::Core;
use crate::node::Node;
use crate::peer::dialer::refusal_line;

/// How long `promise` waits for the disk when the server promises to ignore older generations of
/// the ECS. This is shorter than the time for which `ecs rebuild` waits for the reply.
const PROMISE_WAIT_MAX: Duration = Duration::from_secs(2);

/// The ECS's addresses, and the log of failures to reach it.
#[derive(Debug)]
pub(crate) struct EcsConnector {
    address: EcsAddress,
    outage: EcsOutage,
}

impl EcsConnector {
    pub(crate) fn new(address: EcsAddress) -> Arc<Self> {
        Arc::new(Self { address, outage: EcsOutage::default() })
    }
}

/// The connections to the ECS. They are under the state machine's lock.
#[derive(Debug)]
pub(crate) struct EcsConnections {
    /// The connection to the leader.
    leader: Option<net::Sender>,
    /// The connections to all nodes. `None` for a standalone server, and once the server is ending.
    links: Option<EcsLinks>,
}

/// The search for the leader, and the open connections.
#[derive(Debug)]
struct EcsLinks {
    search: LeaderSearch,
    open: BTreeMap<LinkId, OpenLink>,
    /// The zone that this server reports to each leader.
    zone: Option<Zone>,
    /// The names that this server reports to each leader.
    names: Names,
}

impl EcsLinks {
    /// Appends the lines in which this server states its format level, its zone and its names.
    fn write_facts(&self, lines: &mut Vec<u8>) {
        write_level(lines, Level::OWN);
        if let Some(zone) = &self.zone {
            write_zone(lines, zone);
        }
        if !self.names.is_empty() {
            write_names(lines, &self.names);
        }
    }
}

#[derive(Debug)]
struct OpenLink {
    sender: net::Sender,
    address: String,
    remote: SocketAddr,
    /// The format level that the node has announced. `None` before its first *announcement*: the
    /// line in which a node states its term, its level and whether it leads.
    level: Option<Level>,
}

/// Actions of the search that must wait until the state machine's lock is released.
enum Deferred {
    Dial(LinkId, String),
    Close(OpenLink),
    Dismiss(OpenLink, u64),
    Store,
    End(End),
}

impl EcsConnections {
    /// Returns the state before the first connection. A standalone server has no `address`.
    pub(crate) fn new(
        address: Option<&EcsAddress>,
        known: KnownGroup,
        zone: Option<Zone>,
        names: Names,
    ) -> Self {
        let links = address.map(|address| {
            let given = address.nodes().map(str::to_owned).collect();
            EcsLinks { search: LeaderSearch::new(given, known), open: BTreeMap::new(), zone, names }
        });
        Self { leader: None, links }
    }

    /// Returns whether this server is connected to the leader.
    pub(crate) fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// Returns whether this server is connected to the leader, or to a node that has not said
    /// whether it leads.
    pub(crate) fn may_have_leader(&self) -> bool {
        let mut open = self.links.iter().flat_map(|links| links.open.values());
        self.has_leader() || open.any(|link| link.level.is_none())
    }

    /// Returns the lowest generation of the ECS that this server accepts.
    pub(crate) fn generation(&self) -> Option<u64> {
        Some(self.links.as_ref()?.search.known().generation)
    }

    /// Returns the addresses of the nodes that the leader has named, separated by commas. Returns
    /// `-` if the ECS is a single process.
    pub(crate) fn nodes(&self) -> String {
        let Some(links) = &self.links else { return String::new() };
        let addresses = &links.search.known().addresses;
        if addresses.is_empty() { "-".to_owned() } else { addresses.join(",") }
    }

    /// Queues a message for the leader, and returns the sender, which the caller must flush.
    pub(crate) fn queue(&self, message: &ToEcs) -> Option<net::Sender> {
        let leader = self.leader.as_ref()?;
        leader.queue(|line| write_to_ecs(line, message));
        Some(leader.clone())
    }

    /// Stops using the connection to the leader, and returns it for the caller to close.
    pub(crate) fn abandon_leader(&mut self) -> Option<net::Sender> {
        self.leader.take()
    }

    /// Ends the search permanently, and returns all connections for the caller to close.
    pub(crate) fn take_senders(&mut self) -> Vec<net::Sender> {
        self.leader = None;
        let Some(links) = self.links.take() else { return Vec::new() };
        links.open.into_values().map(|link| link.sender).collect()
    }
}

impl Core {
    fn has_map(&self) -> bool {
        self.machine().map().version() > Version(0)
    }

    /// Steps the search, and reports a change of leader to the state machine.
    fn search_leader(&mut self, event: SearchEvent, address: &EcsAddress) -> Vec<Deferred> {
        let Some(mut links) = self.ecs.links.take() else { return Vec::new() };
        let mut actions = Vec::new();
        let mut deferred = Vec::new();
        // Update the open connections, and then step the search.
        match &event {
            SearchEvent::Announced(id, announcement) => {
                links.open.entry(*id).and_modify(|link| link.level = Some(announcement.level));
            }
            SearchEvent::Closed(id) | SearchEvent::Refused(id) | SearchEvent::OtherCluster(id) => {
                drop(links.open.remove(id))
            }
            SearchEvent::Tick | SearchEvent::Promise(_) => {}
        }
        let is_other_cluster = matches!(event, SearchEvent::OtherCluster(_));
        links.search.step(clock::now(), event, &mut actions);
        if is_other_cluster && !self.has_map() && links.search.is_mostly_foreign() {
            // Nothing is stored, because the next start asks again which cluster this is.
            actions.retain(|action| !matches!(action, Action::Store | Action::Stop));
            deferred.push(Deferred::End(End::OtherCluster));
        }
        // Execute the actions that change the leader. Defer those that need I/O.
        for action in actions {
            let generation = links.search.known().generation;
            match action {
                Action::Dial { link, address } => deferred.push(Deferred::Dial(link, address)),
                Action::Close(id) => deferred.extend(links.open.remove(&id).map(Deferred::Close)),
                Action::Dismiss(id) => {
                    deferred
                        .extend(links.open.remove(&id).map(|it| Deferred::Dismiss(it, generation)));
                }
                Action::Store => deferred.push(Deferred::Store),
                Action::Stop => {
                    let others = links.search.known().contradicted_by.iter().cloned().collect();
                    deferred.push(Deferred::End(End::Contradicted(others)));
                }
                Action::Follow(id) => {
                    let link = links.open.get(&id).inspect(|link| address.note(link.remote));
                    if let Some(link) = link {
                        link.sender.queue(|line| links.write_facts(line));
                    }
                    self.ecs.leader = link.map(|link| link.sender.clone());
                    self.step(Event::EcsConnected);
                }
                Action::Unfollow => {
                    self.ecs.leader = None;
                    self.step(Event::EcsClosed);
                }
            }
        }
        self.ecs.links = Some(links);
        deferred
    }
}

impl Node {
    /// Returns the address of the ECS.
    pub fn ecs_address(&self) -> Option<String> {
        self.ecs.as_ref().map(|ecs| ecs.address.to_string())
    }

    /// Opens and replaces connections to the ECS when they are due.
    pub(crate) fn tick_ecs(self: &Arc<Self>) {
        self.tell_search(SearchEvent::Tick);
    }

    /// Promises to ignore every ECS below this generation (R39), and returns whether the promise is
    /// on the disk. The promise is stored on another thread, because a disk that fails or hangs
    /// must not prevent a rebuild.
    pub fn promise(self: &Arc<Self>, generation: u64) -> bool {
        self.step_search(SearchEvent::Promise(generation));
        let (node, (done, stored)) = (Arc::clone(self), crossbeam_channel::bounded(1));
        let store = move || done.send(node.store_known_group()).unwrap_or_default();
        thread::Builder::new().name("promise".into()).spawn(store).is_ok()
            && stored.recv_timeout(PROMISE_WAIT_MAX).unwrap_or(false)
    }

    /// Steps the search, and stores what it has learned.
    fn tell_search(self: &Arc<Self>, event: SearchEvent) {
        if self.step_search(event) {
            self.store_known_group();
        }
    }

    /// Steps the search, and executes its deferred actions. Returns whether the caller must store
    /// the known nodes.
    fn step_search(self: &Arc<Self>, event: SearchEvent) -> bool {
        let Some(ecs) = &self.ecs else { return false };
        let mut deferred = Vec::new();
        let mut must_store = false;
        self.run_without_sync(|core| deferred = core.search_leader(event, &ecs.address));
        for work in deferred {
            match work {
                Deferred::Dial(link, address) => self.dial_ecs(ecs, link, address),
                Deferred::Close(link) => {
                    if link.level.is_none() {
                        ecs.outage.log_silent(&link.address);
                    }
                    link.sender.close();
                }
                Deferred::Dismiss(link, generation) => {
                    let why =
                        format!("`ecs rebuild` has replaced this ECS by generation {generation}");
                    refuse(&link.sender, &why);
                    ecs.outage.log_replaced(&link.address);
                }
                Deferred::Store => must_store = true,
                Deferred::End(end) => {
                    // Store first, because the process may end before this thread continues.
                    if std::mem::take(&mut must_store) {
                        self.store_known_group();
                    }
                    self.report_end(end);
                }
            }
        }
        must_store
    }

    /// Stores the ECS's generation and nodes. Returns whether that succeeded.
    fn store_known_group(&self) -> bool {
        while let Some(known) = self.known_group() {
            if !self.store_ecs_group(&known) {
                break;
            }
            // The list of nodes may have changed meanwhile, and this write may have overwritten
            // another thread's newer list. Repeat until the newest list is stored.
            if self.known_group().is_none_or(|newest| newest == known) {
                return true;
            }
        }
        false
    }

    fn known_group(&self) -> Option<KnownGroup> {
        self.inspect(|core| core.ecs.links.as_ref().map(|links| links.search.known().clone()))
    }

    fn dial_ecs(self: &Arc<Self>, ecs: &Arc<EcsConnector>, id: LinkId, address: String) {
        let (node, ecs) = (Arc::clone(self), Arc::clone(ecs));
        let link = Link { node, ecs, id, address };
        let of_failure = link.clone();
        dial(&link.address.clone(), self.tls.clone(), link, move |error| {
            of_failure.ecs.outage.log_unreachable(&of_failure.address, &error);
            of_failure.node.tell_search(SearchEvent::Closed(id));
        });
    }
}

/// Sends a node the reason why this server does not use it. The node closes the connection, and its
/// status shows the reason.
fn refuse(sender: &net::Sender, why: &str) {
    sender.queue(|line| write_refusal(line, why));
    sender.flush();
}

/// A connection that the search has asked for.
#[derive(Clone, Debug)]
struct Link {
    node: Arc<Node>,
    ecs: Arc<EcsConnector>,
    id: LinkId,
    address: String,
}

#[derive(Debug)]
struct EcsSession {
    link: Link,
    sender: net::Sender,
    has_welcome: bool,
    /// Creates the event that reports to the search how the connection has ended.
    end_event: fn(LinkId) -> SearchEvent,
}

impl net::Service for Link {
    type Session = EcsSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> EcsSession {
        let (sender, address) = (replies.sender(), self.address.clone());
        let open = OpenLink { sender: sender.clone(), address, remote: peer.remote, level: None };
        let mut is_wanted = false;
        self.node.run_without_sync(|core| {
            if let Some(links) = core.ecs.links.as_mut().filter(|it| it.search.has_link(self.id)) {
                is_wanted = links.open.insert(self.id, open).is_none();
            }
        });
        match is_wanted {
            true => send_opening(&sender, self.node.id, self.node.secret.clone()),
            false => sender.close(),
        }
        EcsSession {
            link: self.clone(),
            sender,
            has_welcome: false,
            end_event: SearchEvent::Closed,
        }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        refusal_line(&refusal.to_string())
    }
}

impl net::Session for EcsSession {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let next = match self.has_welcome {
                true => self.handle_message(line),
                false => self.handle_welcome(line),
            };
            if next == Next::Close {
                return next;
            }
        }
        Next::Continue
    }
}

impl EcsSession {
    fn handle_welcome(&mut self, line: &[u8]) -> Next {
        let Link { node, ecs, address, .. } = &self.link;
        match read_welcome(line) {
            Ok(welcome) if welcome == node.welcome => {
                self.has_welcome = true;
                return Next::Continue;
            }
            Err(error) if has_no_cluster(&error) => {
                ecs.outage.log_no_cluster(address);
                return self.tell_cluster();
            }
            Err(error) if is_before_groups(&error) => return self.refuse_old_node(),
            Ok(_) => return self.refuse_other_cluster(),
            Err(error) => ecs.outage.log_refused(address, &error),
        }
        self.end_event = SearchEvent::Refused;
        Next::Close
    }

    /// Reports to a node without a cluster that this server belongs to one, so that the node does
    /// not found another (R83). Sends nothing if the server has no map yet.
    fn tell_cluster(&self) -> Next {
        let node = &self.link.node;
        if node.inspect(Core::has_map) {
            self.sender.queue(|line| write_belongs(line, node.welcome.cluster));
            self.sender.flush();
        }
        Next::Close
    }

    /// Handles a node of another cluster. The search decides whether the server keeps running.
    fn refuse_other_cluster(&mut self) -> Next {
        self.end_event = SearchEvent::OtherCluster;
        let Link { node, ecs, address, .. } = &self.link;
        let version = node.inspect(|core| core.machine().map().version());
        if version > Version(0) {
            let cluster = node.welcome.cluster;
            let why =
                format!("the server belongs to cluster {cluster:032x} and has its map {version}");
            refuse(&self.sender, &why);
        }
        ecs.outage.log_other_cluster(address);
        Next::Close
    }

    /// Handles a node's announcement of its term, role and format level.
    fn handle_announcement(&mut self, announcement: Announcement) -> Next {
        let Link { node, ecs, id, address } = &self.link;
        if announcement.level < node.inspect(|core| lowest_ecs_level(core.machine().map())) {
            return self.refuse_old_node();
        }
        if !announcement.is_leader {
            ecs.outage.log_connected(address);
        }
        node.tell_search(SearchEvent::Announced(*id, announcement));
        Next::Continue
    }

    /// Refuses a node whose program is too old, because that node would admit older servers (R48).
    /// If this server's own map is below the oldest supported level too, the whole cluster is too
    /// old, and the server stops (R155).
    fn refuse_old_node(&mut self) -> Next {
        let Link { node, ecs, address, .. } = &self.link;
        let level = node.inspect(|core| core.machine().map().level());
        if level < Level::OLDEST {
            node.report_end(End::OldNode(address.clone()));
        } else {
            refuse(&self.sender, &format!("the server's map has {level}"));
            ecs.outage.log_old_program(address);
        }
        self.end_event = SearchEvent::Refused;
        Next::Close
    }

    fn handle_message(&mut self, line: &[u8]) -> Next {
        let Link { node, ecs, id, address, .. } = &self.link;
        if let Some(announcement) = Announcement::read(line) {
            return self.handle_announcement(announcement);
        }
        match read_from_ecs(line) {
            Ok(message) => {
                ecs.outage.log_connected(address);
                node.run(|core| {
                    let followed = core.ecs.links.as_ref().and_then(|it| it.search.followed());
                    if followed == Some(*id) {
                        core.step(Event::FromEcs(message));
                    }
                });
                return Next::Continue;
            }
            Err(error) if matches!(error.fault, Fault::Refused { .. }) => {
                self.end_event = SearchEvent::Refused;
                ecs.outage.log_refused(address, &error);
            }
            Err(error) => log::warn!("invalid message from the ECS: {error}"),
        }
        Next::Close
    }
}

impl Drop for EcsSession {
    fn drop(&mut self) {
        self.link.node.tell_search((self.end_event)(self.link.id));
    }
}
