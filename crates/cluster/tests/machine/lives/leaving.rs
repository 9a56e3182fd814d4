//! Tests a server that receives the signal to leave: when it asks the ECS, and when it stays
//! (R149).

use std::time::Duration;

use cluster::{Action, Change, Config, Event, LeaveObstacle, ServerInfo, Standing, ToEcs};

use crate::host::{B, C, Host, ME, held, info, slot};

/// Returns one of three servers, in a cluster with this replica count.
fn one_of_three(replica_count: usize) -> Host {
    let slots = vec![(slot(0), held(1, B, &[ME], None))];
    let mut host = Host::with_replicas(replica_count, Config::default(), Standing::Serving, slots);
    host.settle();
    host.actions.clear();
    host
}

fn obstacle(host: &Host) -> Option<LeaveObstacle> {
    host.actions.iter().find_map(|action| match action {
        Action::Stay(obstacle) => Some(*obstacle),
        _ => None,
    })
}

/// Returns the requests that contain `Leave` or `Stop`.
fn requests(host: &Host) -> Vec<&[Change]> {
    let all = host.actions.iter().filter_map(|action| match action {
        Action::ToEcs(ToEcs::Request { changes, .. }) => Some(changes.as_slice()),
        _ => None,
    });
    all.filter(|it| it.contains(&Change::Leave) || it.contains(&Change::Stop)).collect()
}

/// Lets time pass. The ECS answers requests, but changes nothing.
fn wait_answered(host: &mut Host, ms: u64) {
    for _ in 0..ms / 10 {
        host.wait(Duration::from_millis(10));
        host.settle();
    }
}

#[test]
fn a_server_that_knows_it_cannot_leave_does_not_ask_to() {
    for (replica_count, event, expected) in
        [(3, None, LeaveObstacle::TooFewServers), (2, Some(Event::EcsClosed), LeaveObstacle::NoEcs)]
    {
        let mut host = one_of_three(replica_count);
        if let Some(event) = event {
            host.step(event);
        }
        host.step(Event::Leave);
        assert_eq!(obstacle(&host), Some(expected));
        assert!(host.machine.is_stopping());
        wait_answered(&mut host, 1500);
        assert!(requests(&host).iter().all(|it| *it == [Change::Stop]), "{expected:?}");
    }
}

#[test]
fn a_server_asks_to_leave_for_five_seconds_and_then_stays() {
    let mut host = one_of_three(2);
    host.step(Event::Leave);
    wait_answered(&mut host, 4990);
    assert_eq!(obstacle(&host), None);
    assert_eq!(requests(&host), [[Change::Leave]; 5]);
    host.actions.clear();
    wait_answered(&mut host, 10);
    assert_eq!(obstacle(&host), Some(LeaveObstacle::Refused));
    assert_eq!(requests(&host), [[Change::Stop]]);
}

#[test]
fn when_another_server_stops_a_requested_leave_is_abandoned_but_an_operators_continues() {
    for is_own_request in [true, false] {
        let mut host = one_of_three(2);
        if is_own_request {
            host.step(Event::Leave);
        }
        host.change(vec![(ME, info(ME, Standing::Leaving, 1))], vec![]);
        host.step(Event::Leave);
        wait_answered(&mut host, 6000);
        assert_eq!(obstacle(&host), None);
        host.actions.clear();
        let stopping = ServerInfo { is_stopping: true, ..info(C, Standing::Serving, 1) };
        host.change(vec![(C, stopping)], vec![]);
        wait_answered(&mut host, 20);
        if is_own_request {
            assert_eq!(obstacle(&host), Some(LeaveObstacle::TooFewServers));
            assert_eq!(requests(&host), [[Change::Leave, Change::Stop]]);
        } else {
            assert_eq!(obstacle(&host), None);
        }
    }
}
