//! Finds the leader of the ECS for a server (R35, R39).
//!
//! The server keeps a connection, a *link*, to every node. A node announces on it when it leads, and
//! closes it when that ends. So a link on which the server speaks belongs to one leadership.
//!
//! ```text
//!            dial              "follows"               "leads", and no newer leader is known
//!   (none) ───────▶ opening ─────────────▶ waiting ──────────────────────────────────────────▶ followed
//!      ▲               │ refused: once more with the opening of version 0.1.3                      │
//!      └───────────────┴──────────── closed, too old, or a newer leader ───────────────────────────┘
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::lines::{Announcement, Leadership};
use crate::types::Time;

/// Pause between two attempts to reach a node.
pub const RETRY: Duration = Duration::from_millis(150);

/// The same for a node that cannot be reached, while there is a leader.
const RETRY_SPARE: Duration = Duration::from_secs(1);

/// The same after a refusal, which only a person can resolve, and which the node logs each time.
pub const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// How long a node may take from the dial to its first announcement.
pub const OPENING_MAX: Duration = Duration::from_secs(5);

/// The age at which a waiting link is replaced: before the node closes it as idle.
const WAITING_MAX: Duration = Duration::from_secs(20);

/// The same without a leader. A node whose machine has restarted cannot announce on its old link.
const WAITING_LEADERLESS_MAX: Duration = Duration::from_millis(1500);

/// Addresses from followers above which no more are taken: several times the largest group.
const HINT_COUNT_MAX: usize = 32;

/// A connection to a node of the ECS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// What a server stores of the ECS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownGroup {
    /// Groups of a lower generation are ignored.
    pub generation: u64,
    /// The nodes that the leader named.
    pub addresses: Vec<String>,
}

/// An event for the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// A node has announced its state.
    Announced(LinkId, Announcement),
    /// A link has ended, or could not be made.
    Closed(LinkId),
    /// One side of a link has refused the other, and the link has ended.
    Refused(LinkId),
    /// A node has refused the opening, perhaps because it is older. The link has ended.
    Misunderstood(LinkId),
    /// `ecs rebuild` makes a group of this generation.
    Promise(u64),
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to a node. `is_legacy`: with the opening that older versions know.
    Dial {
        /// The new link.
        link: LinkId,
        /// The node.
        address: String,
        /// Whether to send the opening of version 0.1.3.
        is_legacy: bool,
    },
    /// Close a link.
    Close(LinkId),
    /// Tell the node that its generation is over, and close the link.
    Dismiss(LinkId),
    /// The server's state machine now has this link to the ECS, and no other.
    Follow(LinkId),
    /// The server's state machine has lost its link.
    Unfollow,
    /// Store [`LeaderSearch::known`].
    Store,
}

/// The state of the search.
#[derive(Clone, Debug)]
pub struct LeaderSearch {
    /// The addresses of the command line.
    given: Vec<String>,
    known: KnownGroup,
    /// The nodes that followers have named while there was no leader.
    hinted: BTreeSet<String>,
    nodes: Vec<Node>,
    /// The newest leader that was followed.
    newest: Leadership,
    /// Whether that leader was the only node.
    was_single: bool,
    followed: Option<LinkId>,
    link_count: u64,
}

#[derive(Clone, Debug)]
struct Node {
    address: String,
    link: Option<Link>,
    /// When it was last dialled, and the pause until the next time.
    last_dial: Option<(Time, Duration)>,
    /// Whether the next dial has the old opening.
    is_legacy: bool,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    id: LinkId,
    dialled_at: Time,
    /// The newest leader at that time.
    newest: Leadership,
    has_announced: bool,
}

impl LeaderSearch {
    /// Returns the search of a server that has just started.
    #[must_use]
    pub fn new(given: Vec<String>, known: KnownGroup) -> Self {
        let (newest, nodes) = (Leadership::default(), Vec::new());
        let mut search = Self {
            given,
            known,
            hinted: BTreeSet::new(),
            nodes,
            newest,
            was_single: true,
            followed: None,
            link_count: 0,
        };
        search.list_nodes(&mut Vec::new());
        search
    }

    /// Returns what the server must store.
    #[must_use]
    pub fn known(&self) -> &KnownGroup {
        &self.known
    }

    /// Returns the link whose messages the server's state machine gets.
    #[must_use]
    pub fn followed(&self) -> Option<LinkId> {
        self.followed
    }

    /// Returns whether the search still uses a link.
    #[must_use]
    pub fn has_link(&self, id: LinkId) -> bool {
        self.nodes.iter().any(|node| node.has(id))
    }

    /// Handles an event and appends the actions that follow from it.
    pub fn step(&mut self, now: Time, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Tick => {}
            Event::Announced(id, announcement) => self.hear(id, announcement, actions),
            Event::Closed(id) => self.forget(id, RETRY, actions),
            Event::Refused(id) => self.forget(id, RETRY_REFUSED, actions),
            Event::Misunderstood(id) => {
                self.nodes.iter_mut().for_each(|node| node.is_legacy |= node.has(id));
                self.forget(id, Duration::ZERO, actions);
            }
            Event::Promise(generation) => self.promise(generation, actions),
        }
        self.replace_old_links(now, actions);
        self.dial(now, actions);
    }

    fn hear(&mut self, id: LinkId, announcement: Announcement, actions: &mut Vec<Action>) {
        let links = self.nodes.iter_mut().filter_map(|node| node.link.as_mut());
        let Some(link) = links.into_iter().find(|link| link.id == id) else { return };
        link.has_announced = true;
        let (link, Announcement { leadership, is_leader, addresses, .. }) = (*link, announcement);
        if leadership.generation < self.known.generation && !mutant!("an old group followed") {
            actions.push(Action::Dismiss(id));
            return self.forget(id, RETRY_REFUSED, actions);
        }
        if self.followed == Some(id) && (leadership != self.newest || !is_leader) {
            // No node says that: it closes the link when its leadership ends.
            return self.close(id, actions);
        }
        if is_leader && self.may_turn_to(link, leadership, addresses.is_empty()) {
            self.followed.into_iter().for_each(|old| self.close(old, actions));
            (self.followed, self.newest) = (Some(id), leadership);
            actions.push(Action::Follow(id));
        }
        if self.followed == Some(id) {
            self.was_single = addresses.is_empty();
            self.hinted.clear();
            self.store(KnownGroup { generation: leadership.generation, addresses }, actions);
        } else if self.followed.is_none() && self.hinted.len() < HINT_COUNT_MAX {
            self.hinted.extend(addresses);
        }
        self.list_nodes(actions);
    }

    /// A server never turns back to an older leader (R35). But a single node has no rival, and its
    /// term goes back when its folder is restored from a copy.
    fn may_turn_to(&self, link: Link, leadership: Leadership, is_single: bool) -> bool {
        if mutant!("a server turns back to an older leader") {
            return self.followed != Some(link.id) && leadership != self.newest
                || self.followed.is_none();
        }
        let is_restored = is_single && self.was_single && link.newest == self.newest;
        leadership > self.newest
            || self.followed.is_none() && (leadership == self.newest || is_restored)
    }

    fn promise(&mut self, generation: u64, actions: &mut Vec<Action>) {
        if generation > self.known.generation {
            self.known.generation = generation;
            if !mutant!("the old leader kept after a promise") {
                self.followed.into_iter().for_each(|old| self.close(old, actions));
            }
        }
        actions.push(Action::Store);
    }

    fn store(&mut self, known: KnownGroup, actions: &mut Vec<Action>) {
        if known != self.known {
            self.known = known;
            actions.push(Action::Store);
        }
    }

    /// Makes the nodes those of the command line and of the nodes' lists. The followed one stays.
    fn list_nodes(&mut self, actions: &mut Vec<Action>) {
        let wanted = || self.given.iter().chain(&self.known.addresses).chain(&self.hinted);
        self.nodes.retain(|node| {
            let is_kept = wanted().any(|address| *address == node.address)
                || self.followed.is_some_and(|id| node.has(id));
            actions.extend(node.link.filter(|_| !is_kept).map(|link| Action::Close(link.id)));
            is_kept
        });
        for address in wanted() {
            if self.nodes.iter().all(|node| node.address != *address) {
                let address = address.clone();
                self.nodes.push(Node { address, link: None, last_dial: None, is_legacy: false });
            }
        }
    }

    fn close(&mut self, id: LinkId, actions: &mut Vec<Action>) {
        actions.push(Action::Close(id));
        self.forget(id, RETRY, actions);
    }

    fn forget(&mut self, id: LinkId, pause: Duration, actions: &mut Vec<Action>) {
        let Some(node) = self.nodes.iter_mut().find(|node| node.has(id)) else { return };
        let Some(link) = node.link.take() else { return };
        let is_spare = pause == RETRY && !link.has_announced && self.followed.is_some();
        node.last_dial = Some((link.dialled_at, if is_spare { RETRY_SPARE } else { pause }));
        if self.followed == Some(id) {
            self.followed = None;
            self.nodes
                .iter_mut()
                .filter(|node| node.was_spare())
                .for_each(|it| it.last_dial = None);
            actions.push(Action::Unfollow);
        }
    }

    fn replace_old_links(&mut self, now: Time, actions: &mut Vec<Action>) {
        let waiting_max =
            if self.followed.is_some() { WAITING_MAX } else { WAITING_LEADERLESS_MAX };
        let is_old = |link: &Link| {
            let age_max = if link.has_announced { waiting_max } else { OPENING_MAX };
            Some(link.id) != self.followed && now.since(link.dialled_at) >= age_max
        };
        let old: Vec<Link> =
            self.nodes.iter().filter_map(|node| node.link).filter(is_old).collect();
        old.into_iter().for_each(|link| self.close(link.id, actions));
    }

    fn dial(&mut self, now: Time, actions: &mut Vec<Action>) {
        for node in self.nodes.iter_mut().filter(|node| node.link.is_none()) {
            if node.last_dial.is_some_and(|(at, pause)| now.since(at) < pause) {
                continue;
            }
            self.link_count += 1;
            let (id, is_legacy) = (LinkId(self.link_count), std::mem::take(&mut node.is_legacy));
            node.link =
                Some(Link { id, dialled_at: now, newest: self.newest, has_announced: false });
            actions.push(Action::Dial { link: id, address: node.address.clone(), is_legacy });
        }
    }
}

impl Node {
    fn has(&self, id: LinkId) -> bool {
        self.link.is_some_and(|link| link.id == id)
    }

    /// Returns whether its next dial was put off because there was a leader.
    fn was_spare(&self) -> bool {
        self.last_dial.is_some_and(|(_, pause)| pause == RETRY_SPARE)
    }
}

#[cfg(test)]
#[path = "leader_search_tests.rs"]
mod tests;
