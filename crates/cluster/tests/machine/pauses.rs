//! Tests a computer that was paused together with its clock. The timestamps in its peers' lease
//! renewals show the server that it must not trust its leases.

use std::time::Duration;

use cluster::{Link, Reply};

use crate::heard::assert_caught;
use crate::host::{Host, slot};
use crate::reads::{get, ms, read, unleased};

const FOUND: Option<Reply> = Some(Reply::Value(None));

/// Returns a primary that has held leases from B for a while, and the connection to B.
fn leased() -> (Host, Link) {
    let (mut host, link) = unleased();
    for _ in 0..60 {
        host.wait(ms(50));
        host.echo(link);
    }
    assert_eq!(get(&mut host), FOUND);
    (host, link)
}

/// Simulates a pause of the machine and of its clock.
fn simulate_pause(host: &mut Host, time: Duration) {
    host.peers_ahead += time;
}

#[test]
fn a_server_that_detects_a_pause_trusts_no_earlier_lease_r13() {
    let (mut host, link) = leased();
    let sent_before = host.now;
    assert!(host.machine.permits().snapshot(slot(0), host.now).is_some());
    simulate_pause(&mut host, ms(2000));
    host.beacon(link);
    assert_eq!(host.machine.pause_count(), 1);
    assert!(host.machine.permits().snapshot(slot(0), host.now).is_none());
    assert_eq!(get(&mut host), None, "it waits for new ones");
    host.wait(ms(20));
    let now = std::mem::replace(&mut host.now, sent_before);
    host.echo(link);
    host.now = now;
    host.wait(ms(10));
    assert_eq!(host.last_reply(), None, "this one answers what was sent before");
    host.echo(link);
    read(&mut host);
    assert_eq!(host.last_reply(), FOUND);
}

#[test]
fn a_pause_of_half_the_margin_is_noticed_r27() {
    assert_caught(&["a pause as long as the margin unnoticed"], || {
        [(24, 0), (25, 1)].into_iter().all(|(time, count)| {
            let (mut host, link) = leased();
            simulate_pause(&mut host, ms(time));
            host.beacon(link);
            host.machine.pause_count() == count
        })
    });
}

#[test]
fn queued_lease_renewals_also_reveal_a_pause() {
    let (mut host, link) = leased();
    for _ in 0..20 {
        simulate_pause(&mut host, ms(100));
        host.beacon(link);
    }
    assert!(host.machine.pause_count() > 0);
    assert_eq!(get(&mut host), None);
}

#[test]
fn late_lease_renewals_and_clock_drift_are_not_mistaken_for_a_pause() {
    let (mut host, link) = leased();
    for late in [0, 300, 50, 0, 90, 200, 0] {
        host.wait(ms(late));
        let sent_before = ms(late);
        host.peers_ahead = host.peers_ahead.saturating_sub(sent_before);
        host.echo(link);
        host.peers_ahead += sent_before;
    }
    assert_eq!(host.machine.pause_count(), 0);
    // The peer's clock runs a thousandth faster.
    for _ in 0..1000 {
        host.wait(ms(100));
        host.peers_ahead += Duration::from_micros(100);
        host.echo(link);
    }
    assert_eq!(host.machine.pause_count(), 0);
    // No message arrives for an hour, and the clocks drift apart meanwhile.
    host.now = host.now + Duration::from_secs(3600);
    simulate_pause(&mut host, ms(1800));
    host.beacon(link);
    assert_eq!(host.machine.pause_count(), 0);
}
