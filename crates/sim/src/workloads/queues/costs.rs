//! Tests that count what a write costs while many clients are blocked. Each test ends before the
//! clients' first poll.

use fastrand::Rng;

use super::clients::{Client, take_entry};
use super::connection::Connection;
use super::store::{GROUPS, LISTS, STREAM};
use super::{BEGIN_AT, SERVER_COUNT, run_clients};
use crate::queue::{MS, Nanos};

const IDLE_COUNT: usize = 90;

/// The longest round trip of a try. A hint takes half as long.
const ROUND: Nanos = 2 * MS;

fn run_beside(idle: Client, writer: Client) {
    let mut all = vec![idle; IDLE_COUNT];
    all.push(writer);
    run_clients(Rng::with_seed(1), 0, SERVER_COUNT, all).unwrap();
}

fn pop_once(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    let (reply, _) = client.block(&LISTS[..1], &["BRPOP", LISTS[0], "0.9"]);
    client.host.state().log.popped.extend(reply.into_iter().nth(1));
}

fn consume_once(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    let group = GROUPS[client.host.number % GROUPS.len()];
    client.ask(&["XGROUP", "CREATE", STREAM, group, "0", "MKSTREAM"]);
    take_entry(client, group, "900");
}

/// Waits until all other clients sleep. Returns their rounds since the last call.
fn settle(client: &Connection<'_>) -> usize {
    client.host.pause(100 * MS);
    std::mem::take(&mut client.host.state().log.round_count)
}

fn served_count(client: &Connection<'_>) -> usize {
    IDLE_COUNT - client.host.state().log.wishes.len()
}

fn push(client: &mut Connection<'_>, count: usize) {
    client.ask(&[vec!["LPUSH", LISTS[0]], vec!["job"; count]].concat());
    client.host.state().log.pushed.extend(vec!["job".to_owned(); count]);
}

#[test]
fn an_entry_wakes_one_consumer_per_group_and_server_plus_the_next_after_the_winner() {
    run_beside(consume_once, |client| {
        settle(client);
        for entry_count in 1..=3 {
            client.ask(&["XADD", STREAM, "0-*", "field", "value"]);
            assert_eq!(settle(client), GROUPS.len() * (SERVER_COUNT + 1));
            assert_eq!(served_count(client), GROUPS.len() * entry_count);
        }
    });
}

#[test]
fn a_job_wakes_one_worker_at_each_server() {
    run_beside(pop_once, |client| {
        settle(client);
        push(client, 1);
        assert_eq!((settle(client), served_count(client)), (SERVER_COUNT, 1));
    });
}

#[test]
fn the_jobs_of_one_push_are_taken_in_two_rounds() {
    run_beside(pop_once, |client| {
        settle(client);
        push(client, IDLE_COUNT);
        client.host.pause(ROUND / 2 + 2 * ROUND);
        assert_eq!((served_count(client), settle(client)), (IDLE_COUNT, IDLE_COUNT));
    });
}

#[test]
fn a_pop_from_the_last_of_many_lists_takes_two_rounds_of_reads_and_one_pop() {
    let work: Client = |client| {
        for (list_count, round_count) in [(1, 1), (3, 3), (4, 3), (100, 3)] {
            settle(client);
            push(client, 1);
            let mut words = vec!["BRPOP".to_owned()];
            words.extend((1..list_count).map(|number| format!("empty {number}")));
            words.extend([LISTS[0], "0"].map(String::from));
            assert!(client.ask(&words).ends_with(b"job\r\n"));
            client.host.state().log.popped.push("job".into());
            assert_eq!(settle(client), round_count, "{list_count} lists");
        }
    };
    assert_eq!(run_clients(Rng::with_seed(1), 0, SERVER_COUNT, vec![work]), Ok((4, 0)));
}
