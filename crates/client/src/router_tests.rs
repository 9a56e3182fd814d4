//! Table tests of the router's decisions. Time is counted from a fixed instant, and no test waits.

use std::time::{Duration, Instant};

use hashring::{Arc, Token};
use protocol::Range;

use super::*;

const MS: Duration = Duration::from_millis(1);

/// A token in the lower half of the ring, and one in the upper half.
const LOWER: Token = Token(7);
const UPPER: Token = Token(u128::MAX - 7);

/// Returns a map of two halves with these members, as servers send it.
fn ranges_of(halves: [&[usize]; 2]) -> Vec<Range> {
    let arcs = [
        Arc { first: Token(0), last: Token(u128::MAX >> 1) },
        Arc { first: Token(1 << 127), last: Token(u128::MAX) },
    ];
    let range = |arc, server: &usize| Range { arc, server: address(*server).parse().unwrap() };
    arcs.iter()
        .zip(halves)
        .flat_map(|(arc, members)| members.iter().map(|server| range(*arc, server)))
        .collect()
}

fn address(server: usize) -> String {
    format!("10.0.0.{}:5153", server + 1)
}

/// Returns a router that knows servers 0, 1 and 2 and a map, and the instant at which it learned
/// them.
fn router() -> (Router, Instant) {
    let now = Instant::now();
    let mut router = Router::new(vec![address(0), address(1), address(2)], true);
    assert!(router.handle_new_map(0, &ranges_of([&[0, 1, 2], &[1, 2, 0]]), Duration::ZERO, now));
    (router, now + MAP_QUERY_PAUSE_MIN)
}

fn write() -> Route {
    Route::new(LOWER, Need::Write)
}

fn read() -> Route {
    Route::new(LOWER, Need::Read)
}

#[test]
fn a_router_without_a_map_requests_one_from_each_server_in_turn() {
    let now = Instant::now();
    let mut router = Router::new(vec![address(0), address(1)], true);
    assert_eq!(router.next(&mut write(), now), Step::QueryMap);
    assert_eq!(router.map_source(None, now), Ok(0));
    router.note_no_map(0, now);
    assert_eq!(router.map_source(None, now), Ok(1));
    router.note_no_map(1, now);
    let again_at = router.map_source(None, now).unwrap_err();
    assert!(again_at > now && again_at <= now + SUSPECT_MIN, "when the first is worth another try");
    assert!(router.map_source(None, again_at).is_ok());
}

#[test]
fn writes_go_to_the_primary_and_reads_to_all_members_in_turn() {
    let (mut router, now) = router();
    for (token, primary) in [(LOWER, 0), (UPPER, 1)] {
        for _ in 0..3 {
            let mut route = Route::new(token, Need::Write);
            assert_eq!(router.next(&mut route, now), Step::Ask(primary));
        }
    }
    let mut turns: Vec<Step> = (0..6).map(|_| router.next(&mut read(), now)).collect();
    turns.sort_by_key(|step| format!("{step:?}"));
    assert_eq!(turns, [0, 0, 1, 1, 2, 2].map(Step::Ask));
}

#[test]
fn each_kind_of_failure_leads_to_the_expected_next_step() {
    // Each row: an operation that fails at a server (0 is the primary), the reason, and the
    // immediate next step, or `None` for a pause.
    for (need, server, setback, expected) in [
        (Need::Write, 0, Setback::NotResponsible, Some(Step::Ask(1))),
        (Need::Write, 0, Setback::Lost, Some(Step::QueryMap)),
        (Need::Write, 0, Setback::WriteLock, None),
        (Need::Write, 0, Setback::Stopped, None),
        (Need::Read, 1, Setback::NotResponsible, Some(Step::Ask(0))),
        (Need::Read, 1, Setback::Stopped, Some(Step::Ask(0))),
        (Need::Read, 1, Setback::Lost, Some(Step::Ask(0))),
        (Need::Read, 0, Setback::NotResponsible, Some(Step::Ask(1))),
        (Need::Read, 0, Setback::Lost, Some(Step::Ask(1))),
        (Need::Read, 0, Setback::Stopped, None),
        (Need::Read, 0, Setback::WriteLock, Some(Step::Ask(1))),
    ] {
        let (mut router, now) = router();
        let mut route = Route::new(LOWER, need);
        let at = router.note_failure(&mut route, server, setback, now);
        match expected {
            Some(step) => {
                assert_eq!(at, None, "{need:?} {setback:?}");
                assert_eq!(router.next(&mut route, now), step, "{need:?} at {server}: {setback:?}");
            }
            None => assert!(at.is_some_and(|at| at > now), "{need:?} {setback:?}"),
        }
    }
}

#[test]
fn a_read_that_every_member_refused_requests_the_map_and_starts_over() {
    let (mut router, now) = router();
    let mut route = read();
    for server in [1, 2] {
        assert_eq!(router.note_failure(&mut route, server, Setback::NotResponsible, now), None);
    }
    assert_eq!(router.next(&mut route, now), Step::Ask(0));
    router.note_failure(&mut route, 0, Setback::NotResponsible, now);
    assert_eq!(router.next(&mut route, now), Step::QueryMap);
    assert_eq!(router.map_source(None, now), Ok(0), "who passed on last should know");
    router.handle_new_map(0, &ranges_of([&[2, 1], &[1, 2]]), Duration::ZERO, now);
    assert!(matches!(router.next(&mut route, now), Step::Ask(1 | 2)));
}

/// Makes every member of the lower half refuse an operation.
fn refused_by_all(router: &mut Router, route: &mut Route, now: Instant) {
    for _ in 0..3 {
        let Step::Ask(server) = router.next(route, now) else { panic!("nobody is asked") };
        assert_eq!(router.note_failure(route, server, Setback::NotResponsible, now), None);
    }
}

#[test]
fn a_member_that_took_a_write_of_a_slot_is_its_primary_until_there_is_another_map() {
    let (mut router, now) = router();
    let mut route = write();
    router.note_failure(&mut route, 0, Setback::NotResponsible, now);
    assert_eq!(router.next(&mut route, now), Step::Ask(1));
    router.note_failure(&mut route, 1, Setback::NotResponsible, now);
    assert_eq!(router.next(&mut route, now), Step::Ask(2));
    router.note_answer(&route, 2);
    assert_eq!(router.next(&mut write(), now), Step::Ask(2));
    assert!(router.is_on_route(&write(), 2) && !router.is_on_route(&write(), 0));
    let mut elsewhere = Route::new(Token(1 << 120), Need::Write);
    assert_eq!(router.next(&mut elsewhere, now), Step::Ask(0), "another slot of the same arc");
    assert!(!router.handle_new_map(1, &ranges_of([&[0, 1, 2], &[1, 2, 0]]), Duration::ZERO, now));
    assert_eq!(router.next(&mut write(), now), Step::Ask(2), "the teacher knows nothing newer");
    assert!(router.handle_new_map(1, &ranges_of([&[1, 0, 2], &[1, 2, 0]]), Duration::ZERO, now));
    assert_eq!(router.next(&mut write(), now), Step::Ask(1));
}

#[test]
fn a_write_that_no_member_accepts_tries_the_newcomer_before_requesting_the_map() {
    let (mut router, now) = router();
    assert!(router.handle_new_map(0, &ranges_of([&[0, 1, 2], &[1, 2, 3]]), Duration::ZERO, now));
    let route = &mut write();
    for server in 0..3 {
        assert_eq!(router.next(route, now), Step::Ask(server));
        router.note_failure(route, server, Setback::NotResponsible, now);
    }
    assert_eq!(router.next(route, now), Step::Ask(3), "it is not listed here yet");
    router.note_answer(route, 3);
    assert_eq!(router.next(&mut write(), now), Step::Ask(3));
    let route = &mut write();
    for server in [3, 0, 1, 2] {
        assert_eq!(router.next(route, now), Step::Ask(server));
        router.note_failure(route, server, Setback::NotResponsible, now);
    }
    assert_ne!(router.next(route, now), Step::Ask(3), "once is enough");
}

#[test]
fn an_outdated_map_is_requested_again_only_after_a_pause() {
    let (mut router, now) = router();
    assert!(!router.is_stale(now + STALE_PAUSE));
    router.note_failure(&mut write(), 0, Setback::NotResponsible, now);
    let map_received_at = now - MAP_QUERY_PAUSE_MIN;
    assert!(!router.is_stale(map_received_at + STALE_PAUSE - MS));
    assert!(router.is_stale(map_received_at + STALE_PAUSE));
    router.handle_new_map(1, &ranges_of([&[2, 1], &[1, 2]]), Duration::ZERO, now);
    assert!(!router.is_stale(now + STALE_PAUSE), "it is new");
}

#[test]
fn a_map_that_took_long_to_come_is_asked_for_less_often() {
    let (mut router, now) = router();
    let cost = 50 * MS;
    router.handle_new_map(0, &ranges_of([&[1], &[1, 2, 0]]), cost, now);
    let at = router.next_map_query_at(now).unwrap();
    let most = cost * MAP_QUERY_COST_FACTOR;
    assert!(at >= now + most / 2 && at <= now + most);
}

#[test]
fn map_requests_that_bring_no_change_get_rarer_after_a_second_up_to_the_limit() {
    let (mut router, mut now) = router();
    let same = ranges_of([&[0, 1, 2], &[1, 2, 0]]);
    let learned_at = now.checked_sub(MAP_QUERY_PAUSE_MIN).unwrap();
    let (mut pause, eager_until) = (MAP_QUERY_PAUSE_MIN, learned_at + EAGER_FOR);
    for _ in 0..200 {
        let mut route = write();
        refused_by_all(&mut router, &mut route, now);
        assert_eq!(router.next(&mut route, now), Step::QueryMap);
        assert!(!router.handle_new_map(1, &same, Duration::ZERO, now));
        pause =
            (pause * 2).min(if now < eager_until { EAGER_PAUSE_MAX } else { MAP_QUERY_PAUSE_MAX });
        assert_eq!(router.next(&mut route, now), Step::Ask(0), "the map may be right after all");
        refused_by_all(&mut router, &mut route, now);
        let Step::Wait(at) = router.next(&mut route, now) else { panic!("no pause") };
        assert!(at >= now + pause / 2 && at <= now + pause, "{:?} of {pause:?}", at - now);
        now = at;
    }
    assert_eq!(pause, MAP_QUERY_PAUSE_MAX);
    assert!(
        router.handle_new_map(1, &ranges_of([&[2, 1], &[1, 2]]), Duration::ZERO, now),
        "something new"
    );
    assert!(router.next_map_query_at(now).is_some_and(|at| at <= now + MAP_QUERY_PAUSE_MIN));
}

#[test]
fn one_new_map_serves_all_operations_that_distrusted_the_old_one() {
    let (mut router, now) = router();
    let (mut first, mut second) = (write(), write());
    for route in [&mut first, &mut second] {
        refused_by_all(&mut router, route, now);
        assert_eq!(router.next(route, now), Step::QueryMap);
    }
    router.handle_new_map(0, &ranges_of([&[2, 1], &[1, 2]]), Duration::ZERO, now);
    assert_eq!(router.next(&mut first, now), Step::Ask(2));
    assert_eq!(router.next(&mut second, now), Step::Ask(2), "no second question");
}

#[test]
fn a_lost_server_is_avoided_longer_and_longer_up_to_the_limit() {
    let (mut router, now) = router();
    router.note_lost(0, now);
    assert_eq!(router.next(&mut write(), now), Step::Ask(0), "it may have closed one connection");
    let mut pause = SUSPECT_MIN;
    for _ in 0..10 {
        router.note_unreachable(0, Duration::ZERO, now);
        let mut route = Route::new(LOWER, Need::Write);
        assert_ne!(router.next(&mut route, now), Step::Ask(0));
        for _ in 0..3 {
            assert_ne!(router.next(&mut read(), now), Step::Ask(0));
        }
        let mut later = Route::new(LOWER, Need::Write);
        assert_ne!(router.next(&mut later, now + pause / 2 - MS), Step::Ask(0));
        let mut after = Route::new(LOWER, Need::Write);
        assert_eq!(router.next(&mut after, now + pause), Step::Ask(0));
        pause = (pause * 2).min(SUSPECT_MAX);
    }
    assert_eq!(pause, SUSPECT_MAX);
    router.note_answer(&write(), 0);
    assert_eq!(router.next(&mut write(), now), Step::Ask(0), "it answered: it is well");
}

#[test]
fn an_unreachable_server_is_avoided_at_least_as_long_as_the_failed_attempt_took() {
    let (mut router, now) = router();
    router.note_unreachable(0, 400 * MS, now);
    assert_ne!(router.next(&mut write(), now + 399 * MS), Step::Ask(0));
    assert_eq!(router.next(&mut write(), now + 800 * MS), Step::Ask(0));
    router.note_unreachable(0, SUSPECT_MAX * 5, now);
    assert_eq!(router.next(&mut write(), now + SUSPECT_MAX), Step::Ask(0), "but not for ever");
}

#[test]
fn a_write_to_a_lost_primary_waits_for_it_or_for_another_map() {
    let (mut router, now) = router();
    let mut route = write();
    router.note_unreachable(0, Duration::ZERO, now);
    router.note_failure(&mut route, 0, Setback::Lost, now);
    assert_eq!(router.next(&mut route, now), Step::QueryMap);
    assert_ne!(router.map_source(None, now), Ok(0));
    router.handle_new_map(1, &ranges_of([&[0, 1, 2], &[1, 2, 0]]), Duration::ZERO, now);
    let Step::Wait(at) = router.next(&mut route, now) else { panic!("nothing changed") };
    assert_eq!(router.next(&mut route, at), Step::QueryMap);
    router.handle_new_map(1, &ranges_of([&[1, 2], &[1, 2]]), Duration::ZERO, at);
    assert_eq!(router.next(&mut route, at), Step::Ask(1));
}

#[test]
fn the_only_server_of_a_map_is_asked_at_the_address_where_it_was_found() {
    let now = Instant::now();
    let mut router = Router::new(vec!["name:1".to_owned(), "other:1".to_owned()], true);
    router.handle_new_map(1, &ranges_of([&[9], &[9]]), Duration::ZERO, now);
    assert_eq!(router.next(&mut write(), now), Step::Ask(1));
    assert_eq!((router.server_count(), router.address(1)), (2, "other:1"));
}

#[test]
fn servers_from_the_map_are_asked_when_the_given_ones_are_unreachable() {
    let now = Instant::now();
    let mut router = Router::new(vec![address(0)], true);
    router.handle_new_map(0, &ranges_of([&[0, 1, 2], &[1, 2, 0]]), Duration::ZERO, now);
    router.note_unreachable(0, Duration::ZERO, now);
    let sources = [router.map_source(None, now), router.map_source(None, now)];
    assert_eq!(sources, [Ok(1), Ok(2)]);
    assert_eq!(router.map_source(Some(1), now), Ok(2), "not the one that is slow");
    // A server that left the map is still asked when no other can be.
    router.handle_new_map(1, &ranges_of([&[1], &[1]]), Duration::ZERO, now);
    router.note_unreachable(1, Duration::ZERO, now);
    assert_eq!(router.map_source(None, now), Ok(2));
}

#[test]
fn a_gap_in_the_map_causes_a_new_map_request() {
    let now = Instant::now();
    let mut router = Router::new(vec![address(0)], true);
    router.handle_new_map(0, &ranges_of([&[], &[1, 2]]), Duration::ZERO, now);
    assert!(matches!(router.next(&mut write(), now), Step::Wait(_)));
    assert_eq!(router.next(&mut write(), now + MAP_QUERY_PAUSE_MIN), Step::QueryMap);
}

#[test]
fn servers_are_forgotten_one_past_the_limit() {
    for (count, is_many) in [(KNOWN_COUNT_MAX, false), (KNOWN_COUNT_MAX + 1, true)] {
        let mut router = Router::new(vec![address(0)], true);
        let number = |n: usize| format!("10.1.{}.{}:1", n / 250, n % 250).parse().unwrap();
        let ranges: Vec<Range> =
            (1..count).map(|n| Range { arc: Arc::WHOLE, server: number(n) }).collect();
        router.handle_new_map(0, &ranges, Duration::ZERO, Instant::now());
        assert_eq!((router.server_count(), router.forget_if_too_many()), (count, is_many));
        assert_eq!(router.server_count() == 1, is_many);
        assert_eq!(router.address(0), address(0));
    }
}
