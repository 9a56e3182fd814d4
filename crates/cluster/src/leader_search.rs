//! Finds the leader of the ECS for a server (R35, R39, R84).
//!
//! The server keeps a connection, a *link*, to every node. A node announces on the link when it
//! becomes the leader, and closes the link when its leadership ends. So a link on which the server
//! sends requests belongs to exactly one leadership.
//!
//! ```text
//!            dial              "follows"               "leads", and no newer leader is known
//!   (none) ───────▶ opening ─────────────▶ waiting ──────────────────────────────────────────▶ followed
//!      ▲               │                                                                           │
//!      └───────────────┴──────────── closed, too old, or a newer leader ───────────────────────────┘
//! ```
//!
//! If a node without `--join` loses its folder, it founds a second cluster, which an empty server
//! may join. When the other nodes return, that server is *contradicted*: it follows a single node,
//! while most of the addresses that it was given belong to another cluster. The server then stops
//! (R84).
//!
//! A server without a map joins the cluster to which most of its addresses belong (R84).

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::lines::{Announcement, Leadership};
use crate::types::Time;

/// Pause between two attempts to reach a node.
pub const RETRY: Duration = Duration::from_millis(150);

/// The pause between attempts to reach an unreachable node while there is a leader.
const RETRY_SPARE: Duration = Duration::from_secs(1);

/// The pause between attempts after a refusal, which only a person can resolve, and which the node
/// logs each time.
pub const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// How long a node may take from the dial to its first announcement.
pub const OPENING_MAX: Duration = Duration::from_secs(5);

/// The age at which a waiting link is replaced, before the node would close it as idle.
const WAITING_MAX: Duration = Duration::from_secs(20);

/// The age at which a waiting link is replaced while there is no leader. A node whose computer has
/// restarted cannot announce on its old link.
const WAITING_LEADERLESS_MAX: Duration = Duration::from_millis(1500);

/// The limit on the addresses that are accepted from non-leading nodes. It is several times the
/// size of the largest ECS.
const HINT_COUNT_MAX: usize = 32;

/// A connection to a node of the ECS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// The facts about the ECS that a server stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownGroup {
    /// An ECS of a lower generation is ignored.
    pub generation: u64,
    /// The addresses of the nodes that the leader named.
    pub addresses: Vec<String>,
    /// The addresses that belong to another cluster, and made the server stop (R84). Without this
    /// list a restarted server would serve until those nodes have answered again.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub contradicted_by: BTreeSet<String>,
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
    /// A node belongs to another cluster. The link has ended.
    OtherCluster(LinkId),
    /// `ecs rebuild` is creating an ECS of this generation.
    Promise(u64),
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Connect to a node.
    Dial {
        /// The new link.
        link: LinkId,
        /// The node's address.
        address: String,
    },
    /// Close a link.
    Close(LinkId),
    /// Tell the node that its generation is over, and close the link.
    Dismiss(LinkId),
    /// The server's state machine now uses this link to the ECS, and no other.
    Follow(LinkId),
    /// The server's state machine has lost its link.
    Unfollow,
    /// Store [`LeaderSearch::known`].
    Store,
    /// Stop the server, because it is contradicted (R84). The search does nothing more.
    Stop,
}

/// The state of the search.
#[derive(Clone, Debug)]
pub struct LeaderSearch {
    /// The addresses from the command line.
    given: Vec<String>,
    known: KnownGroup,
    /// The addresses that non-leading nodes have named while there was no leader.
    hinted: BTreeSet<String>,
    /// The given addresses whose last welcome came from another cluster.
    foreign: BTreeSet<String>,
    has_stopped: bool,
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
    /// When the node was last dialled, and the pause until the next attempt.
    last_dial: Option<(Time, Duration)>,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    id: LinkId,
    dialled_at: Time,
    /// The newest known leader when the link was dialled.
    newest: Leadership,
    has_announced: bool,
}

impl LeaderSearch {
    /// Returns the search of a server that has just started.
    #[must_use]
    pub fn new(given: Vec<String>, known: KnownGroup) -> Self {
        let (newest, nodes) = (Leadership::default(), Vec::new());
        let mut foreign = known.contradicted_by.clone();
        foreign.retain(|address| {
            given.contains(address) && !mutant!("a contradiction forgotten at a restart")
        });
        let mut search = Self {
            foreign,
            has_stopped: false,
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

    /// Returns whether most of the given addresses belong to another cluster.
    #[must_use]
    pub fn is_mostly_foreign(&self) -> bool {
        let foreign = self.given.iter().filter(|address| self.foreign.contains(*address));
        2 * foreign.count() > self.given.len()
    }

    /// Returns whether the search still uses a link.
    #[must_use]
    pub fn has_link(&self, id: LinkId) -> bool {
        self.nodes.iter().any(|node| node.has(id))
    }

    /// Handles an event and appends the actions that follow from it.
    pub fn step(&mut self, now: Time, event: Event, actions: &mut Vec<Action>) {
        if self.has_stopped {
            return;
        }
        match event {
            Event::Tick => {}
            Event::Announced(id, announcement) => self.hear(id, announcement, actions),
            Event::Closed(id) => self.forget(id, RETRY, actions),
            Event::Refused(id) => self.forget(id, RETRY_REFUSED, actions),
            Event::OtherCluster(id) => self.note_other_cluster(id, actions),
            Event::Promise(generation) => self.promise(generation, actions),
        }
        if !self.has_stopped {
            self.replace_old_links(now, actions);
            self.dial(now, actions);
        }
    }

    fn note_other_cluster(&mut self, id: LinkId, actions: &mut Vec<Action>) {
        let Some(address) = self.address_of(id) else { return };
        if self.given.contains(&address) {
            self.foreign.insert(address);
        }
        self.forget(id, RETRY_REFUSED, actions);
        if self.known.addresses.is_empty() && self.is_contradicted() {
            self.stop(actions);
        }
    }

    /// Returns whether the given addresses contradict an ECS that is a single node. A single
    /// address is never a contradiction: that node may merely lack its disk, and reads and writes
    /// continue without it (P4).
    fn is_contradicted(&self) -> bool {
        self.given.len() > 1
            && self.is_mostly_foreign()
            && !mutant!("a contradicted single node followed")
    }

    fn stop(&mut self, actions: &mut Vec<Action>) {
        self.has_stopped = true;
        self.followed.into_iter().for_each(|id| self.close(id, actions));
        let known = KnownGroup { contradicted_by: self.foreign.clone(), ..self.known.clone() };
        self.store(known, actions);
        actions.push(Action::Stop);
    }

    fn address_of(&self, id: LinkId) -> Option<String> {
        self.nodes.iter().find(|node| node.has(id)).map(|node| node.address.clone())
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
        if let Some(address) = self.address_of(id) {
            self.foreign.remove(&address);
        }
        if addresses.is_empty() && self.is_contradicted() {
            return self.stop(actions);
        }
        if self.followed == Some(id) && (leadership != self.newest || !is_leader) {
            // No node should announce this, because a node closes the link when its leadership
            // ends.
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
            let generation = leadership.generation;
            self.store(KnownGroup { generation, addresses, ..KnownGroup::default() }, actions);
        } else if self.followed.is_none() && self.hinted.len() < HINT_COUNT_MAX {
            self.hinted.extend(addresses);
        }
        self.list_nodes(actions);
    }

    /// Returns whether the server may follow this leader. A server never returns to an older leader
    /// (R35). The exception is an ECS of a single node: no other node can be the leader, and its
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

    /// Updates the list of nodes from the command line and the lists that nodes have sent. The node
    /// that is being followed stays in the list.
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
                self.nodes.push(Node { address, link: None, last_dial: None });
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
            let id = LinkId(self.link_count);
            node.link =
                Some(Link { id, dialled_at: now, newest: self.newest, has_announced: false });
            actions.push(Action::Dial { link: id, address: node.address.clone() });
        }
    }
}

impl Node {
    fn has(&self, id: LinkId) -> bool {
        self.link.is_some_and(|link| link.id == id)
    }

    /// Returns whether the node's next dial was postponed because there was a leader.
    fn was_spare(&self) -> bool {
        self.last_dial.is_some_and(|(_, pause)| pause == RETRY_SPARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Planted;

    const A: LinkId = LinkId(1);
    const B: LinkId = LinkId(2);

    struct Fixture(LeaderSearch, Time);

    impl Fixture {
        /// Returns a search that has dialled these nodes.
        fn of(given: &[&str]) -> Self {
            let given = given.iter().map(ToString::to_string).collect();
            let mut fixture = Self(LeaderSearch::new(given, KnownGroup::default()), Time(0));
            fixture.step(Event::Tick);
            fixture
        }

        fn step(&mut self, event: Event) -> Vec<Action> {
            let mut actions = Vec::new();
            self.0.step(self.1, event, &mut actions);
            actions
        }

        fn wait(&mut self, time: Duration) -> Vec<Action> {
            self.1 = self.1 + time;
            self.step(Event::Tick)
        }

        fn lead(
            &mut self,
            link: LinkId,
            (generation, term): (u64, u64),
            of: &[&str],
        ) -> Vec<Action> {
            let addresses = of.iter().map(ToString::to_string).collect();
            let leadership = Leadership { generation, term };
            self.step(Event::Announced(link, Announcement { leadership, addresses, ..leader() }))
        }
    }

    fn leader() -> Announcement {
        let leadership = Leadership::default();
        Announcement {
            leadership,
            is_leader: true,
            addresses: Vec::new(),
            level: crate::Level::OWN,
        }
    }

    fn dial(link: u64, address: &str) -> Action {
        Action::Dial { link: LinkId(link), address: address.into() }
    }

    /// Asserts that `ends_well` returns `true`, and returns `false` once the defect is planted.
    fn assert_needs(defect: &'static str, ends_well: impl Fn() -> bool) {
        assert!(ends_well());
        let _planted = Planted::new(defect);
        assert!(!ends_well(), "{defect}");
    }

    #[test]
    fn a_server_switches_to_a_newer_leader_at_once_and_never_back_r35() {
        assert_needs("a server turns back to an older leader", || {
            let mut it = Fixture::of(&["a", "b"]);
            it.lead(A, (0, 2), &["a", "b"]);
            let turned = it.lead(B, (0, 3), &["a", "b"]);
            assert_eq!(turned, [Action::Close(A), Action::Unfollow, Action::Follow(B)]);
            it.step(Event::Closed(B));
            assert_eq!(it.wait(RETRY), [dial(3, "a"), dial(4, "b")]);
            it.lead(LinkId(3), (0, 2), &["a", "b"]);
            it.0.followed().is_none()
        });
    }

    #[test]
    fn a_link_that_changes_its_leadership_is_closed_r35() {
        let mut it = Fixture::of(&["a"]);
        it.lead(A, (0, 2), &[]);
        assert_eq!(it.lead(A, (0, 3), &[]), [Action::Close(A), Action::Unfollow]);
    }

    #[test]
    fn a_single_node_whose_folder_was_restored_is_followed_in_a_lower_term() {
        for (before, is_followed) in [(&[][..], true), (&["a", "b"][..], false)] {
            let mut it = Fixture::of(&["a", "b"]);
            it.lead(A, (0, 9), before);
            it.step(Event::Closed(A));
            it.wait(RETRY);
            it.lead(B, (0, 4), &[]);
            assert_eq!(it.0.followed(), None, "that link is older than the last leader");
            it.lead(LinkId(3), (0, 4), &[]);
            assert_eq!(it.0.followed().is_some(), is_followed);
        }
    }

    #[test]
    fn after_a_rebuild_is_announced_the_old_ecs_is_left_and_dismissed_r39() {
        let promised = || {
            let mut it = Fixture::of(&["a", "b"]);
            it.lead(A, (0, 2), &["a", "b"]);
            assert!(it.step(Event::Promise(1)).contains(&Action::Store));
            it
        };
        assert_needs("the old leader kept after a promise", || promised().0.followed().is_none());
        assert_needs("an old group followed", || {
            promised().lead(B, (0, 3), &["a", "b"]) == [Action::Dismiss(B)]
        });
        assert!(promised().lead(B, (1, 2), &[]).contains(&Action::Follow(B)));
    }

    const C: LinkId = LinkId(3);

    /// Returns a search that has followed the single node `a`, and whether `b` and `c` have stopped it.
    fn contradicted() -> (Fixture, bool) {
        let mut it = Fixture::of(&["a", "b", "c"]);
        assert_eq!(it.lead(A, (0, 2), &[]), [Action::Follow(A)]);
        assert_eq!(it.step(Event::OtherCluster(B)), []);
        let stop = [Action::Close(A), Action::Unfollow, Action::Store, Action::Stop];
        let has_stopped = it.step(Event::OtherCluster(C)) == stop;
        (it, has_stopped)
    }

    fn restarted(before: &Fixture, given: &[&str]) -> Fixture {
        let given = given.iter().map(ToString::to_string).collect();
        let mut fixture = Fixture(LeaderSearch::new(given, before.0.known().clone()), Time(0));
        fixture.step(Event::Tick);
        fixture
    }

    #[test]
    fn a_server_stops_when_most_addresses_contradict_its_single_node_r84() {
        assert_needs("a contradicted single node followed", || contradicted().1);
        assert_eq!(contradicted().0.wait(WAITING_MAX), []);
    }

    #[test]
    fn a_contradicted_server_stops_again_after_a_restart_before_it_follows_r84() {
        assert_needs("a contradiction forgotten at a restart", || {
            restarted(&contradicted().0, &["a", "b", "c"]).lead(A, (0, 2), &[]) == [Action::Stop]
        });
    }

    #[test]
    fn a_contradiction_ends_with_other_addresses_or_when_the_node_has_a_group_r84() {
        for (given, nodes) in [(&["a"][..], &[][..]), (&["a", "b", "c"], &["a", "b", "c"])] {
            let mut it = restarted(&contradicted().0, given);
            assert_eq!(it.lead(A, (0, 2), nodes), [Action::Follow(A), Action::Store]);
            assert_eq!(it.0.known().contradicted_by, BTreeSet::new());
        }
    }

    #[test]
    fn only_a_single_node_contradicted_by_most_of_several_addresses_stops_a_server_r84() {
        for (given, nodes, foreign) in [
            (&["a", "b", "c"][..], &["a", "b", "c"][..], &[B, C][..]),
            (&["a"], &[], &[A]),
            (&["a", "b"], &[], &[B]),
            (&["a", "b", "c", "d"], &[], &[B, C]),
        ] {
            let mut it = Fixture::of(given);
            it.lead(A, (0, 2), nodes);
            for link in foreign {
                assert!(!it.step(Event::OtherCluster(*link)).contains(&Action::Stop), "{given:?}");
            }
        }
    }

    #[test]
    fn one_node_s_address_leads_to_the_leader_whose_list_of_nodes_is_stored() {
        let mut it = Fixture::of(&["a"]);
        let addresses = vec!["a".into(), "b".into()];
        let follows = Announcement { is_leader: false, addresses, ..leader() };
        assert_eq!(it.step(Event::Announced(A, follows)), [dial(2, "b")]);
        let led = it.lead(B, (0, 2), &["b", "c"]);
        assert_eq!(led, [Action::Follow(B), Action::Store, dial(3, "c")]);
        assert_eq!(it.lead(B, (0, 2), &[]), [Action::Store, Action::Close(LinkId(3))]);
        assert_eq!(it.0.followed(), Some(B));
    }

    #[test]
    fn a_refused_handshake_is_retried_only_after_a_pause() {
        let mut it = Fixture::of(&["a"]);
        assert_eq!(it.step(Event::Refused(A)), []);
        assert_eq!(it.wait(RETRY_REFUSED - Duration::from_nanos(1)), []);
        assert_eq!(it.wait(Duration::from_nanos(1)), [dial(2, "a")]);
    }

    #[test]
    fn links_that_may_be_dead_are_replaced_sooner_without_a_leader() {
        let mut it = Fixture::of(&["a", "b", "c"]);
        it.lead(A, (0, 2), &["a", "b", "c"]);
        it.step(Event::Announced(B, Announcement { is_leader: false, ..leader() }));
        assert_eq!(it.wait(OPENING_MAX), [Action::Close(LinkId(3)), dial(4, "c")]);
        let leaderless = [Action::Unfollow, Action::Close(B), dial(5, "a"), dial(6, "b")];
        assert_eq!(it.step(Event::Closed(A)), leaderless);
    }
}
