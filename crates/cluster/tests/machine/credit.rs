//! Tests flow control: writes wait until the secondaries have room for them (R26).

use std::sync::Arc;

use cluster::{
    Ask, Compute, Config, Event, Link, NewState, OpId, Records, Refusal, Reply, SlotId,
    Storage as _, Update,
};

use crate::heard::{Heard, assert_caught};
use crate::host::{B, C, Host, ME, held, put, slot};
use crate::moves::state;
use crate::reads::ms;

/// Returns a value that fills the smallest window.
fn large() -> Ask {
    put(&vec![b'v'; Config::default().window_len_min])
}

/// Returns a primary that has filled the window of its replica B with one write, and the connection
/// to B.
fn filled() -> (Host, Link) {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
    host.connect_all();
    let link = host.out(B);
    host.wait(ms(50));
    state(&mut host, B);
    host.wait(ms(10));
    host.ack(link);
    host.wait(ms(10));
    host.ask("first", large());
    (host, link)
}

fn pending_keys(host: &Host) -> Vec<String> {
    let pending = host.storage.pending(slot(0));
    pending.iter().map(|info| String::from_utf8_lossy(&info.key).into_owned()).collect()
}

#[test]
fn large_writes_wait_for_credit_and_small_writes_overtake_them_except_on_the_same_key_r26() {
    let defects = [
        "a write begun without credit",
        "no credit kept for small writes",
        "a write that overtakes one of its key",
    ];
    assert_caught(&defects, || {
        let (mut host, link) = filled();
        for (key, ask) in [("a", large()), ("a", put(b"v")), ("b", large()), ("c", put(b"v"))] {
            host.ask(key, ask);
        }
        let before = pending_keys(&host);
        host.wait(ms(900));
        host.ack(link);
        before == ["first", "c"] && pending_keys(&host) == ["a", "a"]
    });
}

#[test]
fn a_write_that_gets_no_credit_in_five_seconds_is_refused_without_effect_r11() {
    let (mut host, _) = filled();
    host.ask("second", large());
    host.wait(ms(4_990));
    assert_eq!((host.last_reply(), host.machine.throttled_count()), (None, 1));
    host.wait(ms(10));
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::Busy)));
    assert_eq!(pending_keys(&host), ["first"]);
}

#[test]
fn the_window_grows_if_a_slow_disk_syncs_any_amount_in_the_same_time_r26() {
    assert_caught(&["a window without the round trip"], || {
        let (mut host, link) = filled();
        for round in 0..20 {
            host.wait(ms(800));
            host.ack(link);
            for index in 0..4 {
                host.ask(&format!("{round}.{index}"), large());
            }
        }
        pending_keys(&host).len() >= 4
    });
}

#[test]
fn a_learner_slows_writes_down_only_while_it_is_heard_r26() {
    assert_caught(&["writes that wait for a silent learner"], || {
        let mut host = Host::new(vec![(slot(0), held(1, ME, &[], Some(C)))]);
        host.connect_all();
        state(&mut host, C);
        Heard::of(C).both(&mut host);
        host.wait(ms(50));
        host.ask("first", large());
        let is_slowed = host.ask("second", large()).is_none();
        host.wait(ms(700));
        is_slowed && matches!(host.last_reply(), Some(Reply::Stored(_)))
    });
}

/// A script that stores a value for its only key.
#[derive(Debug)]
struct Script;

impl Compute for Script {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.write(slot, key, NewState::Value { value: vec![1], expires_at_ms: None });
        Vec::new()
    }

    fn may_run_long(&self) -> bool {
        true
    }
}

#[test]
fn a_step_for_clients_runs_at_most_one_waiting_script_and_a_tick_runs_none_r26() {
    assert_caught(&["all waiting scripts run in one step"], || {
        let (mut host, _) = filled();
        host.syncs = false;
        let events = ["a", "b", "c"].into_iter().zip(100..).map(|(key, op)| {
            let ask = Ask::Update { update: Update(Arc::new(Script)), request: None };
            Event::Client { op: OpId(op), slot: slot(0), key: key.as_bytes().into(), ask }
        });
        host.machine.step_all(host.now, events, &mut host.storage, &mut Vec::new());
        let counts = [(); 3].map(|()| {
            host.step(Event::Tick);
            let count = pending_keys(&host).len();
            host.step(Event::Turn);
            count
        });
        counts == [2, 3, 4] && pending_keys(&host) == ["first", "a", "b", "c"]
    });
}
