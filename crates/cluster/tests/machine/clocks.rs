//! Tests the wall-clock time that decides when values expire (R29).

use std::time::Duration;

use cluster::{Action, AgreedTime, Config, Refusal, Reply, Standing, SyncTimes};

use crate::heard::{Heard, assert_caught, report, true_ms};
use crate::host::{B, C, Host, ME, held, put, slot};
use crate::moves::follow;
use crate::reads::ms;

const HOUR_MS: i64 = 3_600_000;

fn backup() -> Host {
    Host::new(vec![(slot(0), held(1, B, &[ME, C], None))])
}

/// Returns how far the times for reads and for merges are ahead of the true time, if this server's
/// clock is ahead by `ahead_ms`.
fn errors_ms(host: &mut Host, ahead_ms: i64) -> [i64; 2] {
    report(host, SyncTimes::default(), ahead_ms);
    let agreed = host.actions.iter().rev().find_map(|action| match action {
        Action::SetTime(agreed) => Some(*agreed),
        _ => None,
    });
    let (agreed, true_ms): (AgreedTime, _) = (agreed.unwrap_or_default(), true_ms(host));
    let wall_ms = true_ms.saturating_add_signed(ahead_ms);
    let times = [agreed.now_ms(host.now, wall_ms), agreed.merge_ms(host.now, wall_ms)];
    times.map(|ms| ms.cast_signed() - true_ms.cast_signed())
}

#[test]
fn a_server_uses_its_own_clock_within_a_second_of_the_median_and_else_the_median_r29() {
    assert_caught(&["expiry by the server's own clock", "expiry by the slowest clock"], || {
        let cases = [
            ([1000, 0, 0], 1000),
            ([1001, 0, 0], 0),
            ([-1001, 0, 0], 0),
            ([2 * HOUR_MS, 0, 0], 0),
            ([0, 2 * HOUR_MS, 0], 0),
            ([0, -2 * HOUR_MS, 0], 0),
        ];
        cases.into_iter().all(|([own_ms, b_ms, c_ms], expected)| {
            let mut host = backup();
            Heard { ahead_ms: b_ms, ..Heard::of(B) }.heartbeat(&mut host);
            Heard { ahead_ms: c_ms, ..Heard::of(C) }.heartbeat(&mut host);
            errors_ms(&mut host, own_ms) == [expected; 2]
        })
    });
}

#[test]
fn heartbeats_that_waited_during_a_pause_do_not_set_the_time_back_r29() {
    assert_caught(&["a late heartbeat taken for a late clock"], || {
        let mut host = backup();
        let mut after = |time: Duration, ahead_ms| {
            host.now = host.now + time;
            [B, C]
                .into_iter()
                .for_each(|id| Heard { ahead_ms, ..Heard::of(id) }.heartbeat(&mut host));
            errors_ms(&mut host, 0)[0]
        };
        let paused = [after(ms(0), 0), after(ms(5000), -4900), after(ms(1), 0)];
        let corrected = [after(ms(100), -9000), after(ms(1999), -9000), after(ms(1), -9000)];
        paused == [0; 3] && corrected == [0, 0, -9000]
    });
}

#[test]
fn after_a_start_merges_expire_nothing_until_another_clock_is_heard_or_for_an_hour_r29() {
    assert_caught(&["merges expire before another clock is heard"], || {
        let mut host = backup();
        let is_held = errors_ms(&mut host, 2 * HOUR_MS)[1] < -HOUR_MS;
        host.now = host.now + Duration::from_secs(3599);
        let is_still_held = errors_ms(&mut host, 0)[1] < -HOUR_MS;
        host.now = host.now + Duration::from_secs(1);
        is_held && is_still_held && errors_ms(&mut host, 0) == [0; 2]
    });
}

#[test]
fn merges_of_a_server_without_peers_follow_a_jump_forward_only_after_an_hour_r29() {
    assert_caught(&["merges follow a jump of the only clock"], || {
        let mut host = Host::with_replicas(1, Config::default(), Standing::Serving, vec![]);
        let merge_errors_ms =
            [(0, 0), (1, 2 * HOUR_MS), (3599, 2 * HOUR_MS), (1, 2 * HOUR_MS), (1, 0)].map(
                |(seconds, ahead_ms)| {
                    host.now = host.now + Duration::from_secs(seconds);
                    errors_ms(&mut host, ahead_ms)[1]
                },
            );
        merge_errors_ms == [0, 1000, 1000, 2 * HOUR_MS, 0]
    });
}

#[test]
fn a_new_primary_takes_no_write_before_it_has_heard_another_clock_r29() {
    assert_caught(&["writes taken before another clock is heard"], || {
        let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
        report(&mut host, SyncTimes::default(), 2 * HOUR_MS);
        host.connect_all();
        follow(&mut host, B);
        host.wait(ms(200));
        let is_refused = host.ask("k", put(b"v")) == Some(Reply::Refused(Refusal::Stopped));
        Heard::of(B).heartbeat(&mut host);
        host.wait(ms(50));
        is_refused && host.ask("k", put(b"v")).is_none()
    });
}
