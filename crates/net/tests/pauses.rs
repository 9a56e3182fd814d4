//! Tests with clients that stop reading for a while, because they write a long pipeline first, or
//! just pause.

use std::io::Write as _;
use std::net::Shutdown;
use std::time::Duration;

use net::Config;

use crate::{Client, Fixture, start};

const MIB: usize = 1 << 20;

/// The length of a reply that exceeds the buffers of both sockets.
const STUCK_LEN: usize = 16 * MIB;

const WRITE_TIMEOUT: Duration = Duration::from_millis(200);

/// Requests for the three ways in which a connection's thread waits for its reader: in a send, for
/// space in the outbox, and for a memory claim.
const WAYS: [&str; 3] = ["big LEN\n", "soon LEN\n", "soon LEN\nlarge 1\n"];

/// Returns settings that do not disconnect a client that stops reading. Up to a mebibyte of each
/// client's requests may be read ahead.
fn pauses_allowed() -> Config {
    Config {
        write_timeout: WRITE_TIMEOUT,
        keeps_paused_clients: true,
        input_budget_len: 2 * MIB,
        line_len_max: 4 * MIB,
        ..Config::default()
    }
}

/// Returns a client that has asked for a larger reply than its socket holds, and does not read it.
fn stuck(fixture: &Fixture, way: &str) -> Client {
    let before = fixture.counters.read().unsent_reply_len;
    let mut client = fixture.connect();
    client.send(&format!("client\n{}", way.replace("LEN", &STUCK_LEN.to_string())));
    fixture.wait_until("the reply waits", |counters| counters.read().unsent_reply_len > before);
    client
}

/// Returns `count` requests of 1 KiB.
fn echoes(count: usize) -> String {
    (0..count).map(|number| format!("echo {number:01018}\n")).collect()
}

/// Reads the replies to [`stuck`] and [`echoes`].
fn read_all(client: &mut Client, way: &str, count: usize) {
    assert_eq!(client.line().len(), STUCK_LEN, "{way}");
    way.lines().skip(1).for_each(|_| assert_eq!(client.line(), "v"));
    (0..count).for_each(|number| assert_eq!(client.line().parse(), Ok(number), "{way}"));
}

/// Returns when the write time-out has passed several times.
fn let_time_outs_pass(fixture: &Fixture) {
    let from = fixture.counters.accept_turns().unwrap();
    fixture.wait_until("a second passes", |counters| counters.accept_turns().unwrap() > from + 10);
}

#[test]
fn a_pipeline_that_is_written_before_anything_is_read_is_answered_in_order() {
    const COUNT: usize = 40 * 1024;
    let fixture = start(Config { keeps_paused_clients: true, ..Config::default() });
    for way in WAYS {
        let mut client = stuck(&fixture, way);
        client.send(&echoes(COUNT));
        client.reader.get_ref().shutdown(Shutdown::Write).unwrap();
        read_all(&mut client, way, COUNT);
        assert_eq!(client.rest(), "");
        fixture.wait_until("all is given back", |counters| {
            let counts = counters.read();
            (counts.open, counts.input_held_len, counts.unsent_reply_len) == (0, 0, 0)
        });
    }
}

#[test]
fn a_paused_client_is_kept_with_a_pipeline_at_the_limit_and_closed_with_one_byte_more() {
    let fixture = start(Config { input_budget_len: 6 * MIB, ..pauses_allowed() });
    let mut kept = stuck(&fixture, WAYS[0]);
    kept.send(&echoes(3 * 1024));
    kept.reader.get_ref().shutdown(Shutdown::Write).unwrap();
    fixture.wait_until("it is read", |counters| counters.read().input_held_len == 3 << 20);
    let_time_outs_pass(&fixture);
    read_all(&mut kept, WAYS[0], 3 * 1024);

    for (count, way) in (1..).zip(&WAYS[..2]) {
        let mut closed = stuck(&fixture, way);
        closed.send(&(echoes(3 * 1024) + "e"));
        fixture.wait_until("it is closed", |counters| {
            let counts = counters.read();
            (counts.too_slow, counts.open, counts.input_held_len) == (count, 0, 0)
        });
    }
}

#[test]
fn a_client_that_reads_is_slowed_down_at_the_limit_and_not_closed() {
    const COUNT: usize = 8 * 1024;
    let fixture = start(Config { write_timeout: crate::PATIENCE, ..pauses_allowed() });
    let mut client = stuck(&fixture, WAYS[0]);
    let mut writer = client.reader.get_ref().try_clone().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || writer.write_all(echoes(COUNT).as_bytes()).unwrap());
        fixture
            .wait_until("it is at its limit", |counters| counters.read().input_held_len == 1 << 20);
        read_all(&mut client, WAYS[0], COUNT);
    });
    assert_eq!(fixture.counters.read().too_slow, 0);
}

#[test]
fn pipelines_that_do_not_fit_together_take_turns() {
    const COUNT: usize = 40 * 1024;
    let input_budget_len = 96 * MIB;
    let fixture =
        start(Config { input_budget_len, write_timeout: crate::PATIENCE, ..pauses_allowed() });
    let clients = [(); 3].map(|()| stuck(&fixture, WAYS[0]));
    let requests = echoes(COUNT);
    std::thread::scope(|scope| {
        for mut client in clients {
            let (fixture, requests) = (&fixture, &requests);
            scope.spawn(move || {
                client.send(requests);
                assert!(fixture.counters.read().input_held_len <= input_budget_len as u64);
                read_all(&mut client, WAYS[0], COUNT);
            });
        }
    });
    assert_eq!(fixture.counters.read().too_slow, 0);
}

#[test]
fn a_paused_client_that_has_sent_all_waits_for_no_memory_and_holds_up_no_other_pipeline() {
    let fixture = start(Config { write_timeout: crate::PATIENCE * 10, ..pauses_allowed() });
    let mut clients = [(); 3].map(|()| stuck(&fixture, WAYS[0]));
    // The first client fills half of the input budget. The second and the third need the other
    // half, and the third fills it to the last byte.
    let mut held_len = 0;
    for (client, count) in clients.iter_mut().zip([1024, 512, 512]) {
        client.send(&echoes(count));
        held_len += count as u64 * 1024;
        fixture.wait_until("it is read, and nobody waits", |counters| {
            (counters.read().input_held_len, counters.read().input_waiting) == (held_len, 0)
        });
    }
}

#[test]
fn a_pause_outlasts_the_time_outs_for_writing_and_for_a_begun_request() {
    let fixture = start(Config { request_timeout: WRITE_TIMEOUT * 4, ..pauses_allowed() });
    let mut clients = WAYS.map(|way| stuck(&fixture, &format!("{way}echo be")));
    clients.iter_mut().for_each(|client| client.send("gun\n"));
    let_time_outs_pass(&fixture);
    for (client, way) in clients.iter_mut().zip(WAYS) {
        read_all(client, way, 0);
        assert_eq!(client.line(), "begun");
    }
}

#[test]
fn a_paused_client_is_closed_if_pauses_are_limited_or_it_has_not_logged_in() {
    for (keeps_paused_clients, first) in [(false, "client"), (true, "client\nstranger"), (true, "")]
    {
        let fixture = start(Config { keeps_paused_clients, ..pauses_allowed() });
        for (count, verb) in [(1, "big"), (2, "soon")] {
            let mut client = fixture.connect();
            client.send(&format!("{first}\n{verb} {STUCK_LEN}\n"));
            fixture.wait_until("it is closed", |counters| counters.read().too_slow == count);
        }
    }
}

#[test]
fn a_paused_client_is_closed_when_others_wait_for_the_memory_of_its_requests() {
    let fixture = start(pauses_allowed());
    let mut paused = stuck(&fixture, WAYS[0]);
    paused.send(&echoes(600));
    fixture.wait_until("it is read", |counters| counters.read().input_held_len > 1 << 19);
    // The first large line always gets its memory. The second line fits only once the paused client
    // is disconnected.
    let [mut first, mut second] = [(); 2].map(|()| fixture.connect());
    first.send(&format!("echo {}", "x".repeat(MIB - 100)));
    fixture.wait_until("it is read", |counters| counters.read().input_held_len > 1 << 20);
    assert_eq!(fixture.counters.read().too_slow, 0);
    second.send(&format!("echo {}\n", "x".repeat(MIB - 100)));
    assert_eq!(second.line().len(), MIB - 100);
    assert_eq!(fixture.counters.read().too_slow, 1);
}

#[test]
fn a_paused_client_is_closed_when_its_unsent_replies_hold_up_others() {
    for way in &WAYS[..2] {
        let fixture = start(Config { reply_budget_len: MIB, ..pauses_allowed() });
        let _first = stuck(&fixture, way);
        let_time_outs_pass(&fixture);
        assert_eq!(fixture.counters.read().too_slow, 0, "it is alone");
        let mut second = fixture.connect();
        second.send(&format!("client\nbig {STUCK_LEN}\n"));
        fixture.wait_until("one is closed", |counters| counters.read().too_slow > 0);
    }
}
