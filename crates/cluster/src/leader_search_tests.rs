//! Tests of the search for the ECS's leader.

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

    fn lead(&mut self, link: LinkId, (generation, term): (u64, u64), of: &[&str]) -> Vec<Action> {
        let addresses = of.iter().map(ToString::to_string).collect();
        let leadership = Leadership { generation, term };
        self.step(Event::Announced(
            link,
            Announcement { leadership, addresses, ..Announcement::LEGACY },
        ))
    }
}

fn dial(link: u64, address: &str, is_legacy: bool) -> Action {
    Action::Dial { link: LinkId(link), address: address.into(), is_legacy }
}

/// Asserts that a story ends well, and badly with the defect.
fn assert_needs(defect: &'static str, ends_well: impl Fn() -> bool) {
    assert!(ends_well());
    let _planted = Planted::new(defect);
    assert!(!ends_well(), "{defect}");
}

#[test]
fn a_server_turns_to_a_newer_leader_at_once_and_never_back_r35() {
    assert_needs("a server turns back to an older leader", || {
        let mut it = Fixture::of(&["a", "b"]);
        it.lead(A, (0, 2), &["a", "b"]);
        let turned = it.lead(B, (0, 3), &["a", "b"]);
        assert_eq!(turned, [Action::Close(A), Action::Unfollow, Action::Follow(B)]);
        it.step(Event::Closed(B));
        assert_eq!(it.wait(RETRY), [dial(3, "a", false), dial(4, "b", false)]);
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
fn after_a_promise_the_old_group_is_left_and_dismissed_r39() {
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

#[test]
fn one_followers_address_is_enough_and_the_leaders_list_is_stored() {
    let mut it = Fixture::of(&["a"]);
    let addresses = vec!["a".into(), "b".into()];
    let follows = Announcement { is_leader: false, addresses, ..Announcement::LEGACY };
    assert_eq!(it.step(Event::Announced(A, follows)), [dial(2, "b", false)]);
    let led = it.lead(B, (0, 2), &["b", "c"]);
    assert_eq!(led, [Action::Follow(B), Action::Store, dial(3, "c", false)]);
    assert_eq!(it.lead(B, (0, 2), &[]), [Action::Store, Action::Close(LinkId(3))]);
    assert_eq!(it.0.followed(), Some(B));
}

#[test]
fn a_refused_opening_is_followed_by_the_old_one_and_then_by_a_pause() {
    let mut it = Fixture::of(&["a"]);
    assert_eq!(it.step(Event::Misunderstood(A)), [dial(2, "a", true)]);
    assert_eq!(it.step(Event::Refused(B)), []);
    assert_eq!(it.wait(RETRY_REFUSED - Duration::from_nanos(1)), []);
    assert_eq!(it.wait(Duration::from_nanos(1)), [dial(3, "a", false)]);
}

#[test]
fn links_that_may_be_dead_are_replaced_sooner_without_a_leader() {
    let mut it = Fixture::of(&["a", "b", "c"]);
    it.lead(A, (0, 2), &["a", "b", "c"]);
    it.step(Event::Announced(B, Announcement { is_leader: false, ..Announcement::LEGACY }));
    assert_eq!(it.wait(OPENING_MAX), [Action::Close(LinkId(3)), dial(4, "c", false)]);
    let leaderless = [Action::Unfollow, Action::Close(B), dial(5, "a", false), dial(6, "b", false)];
    assert_eq!(it.step(Event::Closed(A)), leaderless);
}
