//! Tests blocking commands with many clients, clients that disconnect, and failures.
//! `replies/blocking.txt` tests the replies.

mod stalls;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually};
use rustix::process::Signal;

const NO_SYNC: [&str; 2] = ["--sync", "never"];

fn await_blocked(server: &Server, count: usize) {
    let (mut client, line) =
        (Resp::connect(server.address()), format!("blocked_clients:{count}\r"));
    eventually(&line, || client.words("INFO clients").contains(&line));
}

/// Connects a client, sends `request`, and waits until the server has `count` blocked clients.
/// Returns the client and its id.
fn blocked(server: &Server, request: &str, count: usize) -> (Resp, i64) {
    let mut client = Resp::connect(server.address());
    client.send_together(&["CLIENT ID".into(), request.into()]);
    // The reply to the earlier command must not wait for the blocking one.
    let id = client.gist()[1..].parse().unwrap();
    await_blocked(server, count);
    (client, id)
}

/// Lets clients at all servers pop what is pushed to two lists, and checks that each element is
/// popped exactly once. `RINGCASK_BLOCKED=300,100000` sets the numbers of clients and elements.
fn pop_all(servers: &[Server]) {
    let sizes = std::env::var("RINGCASK_BLOCKED").unwrap_or_else(|_| "60,2000".into());
    let sizes: Vec<usize> = sizes.split(',').map(|it| it.parse().unwrap()).collect();
    let (client_count, element_count, popped_count) = (sizes[0], sizes[1], AtomicUsize::new(0));
    let pop = |server: &Server| {
        let (mut client, mut popped) = (Resp::connect(server.address()), Vec::new());
        while let Some(number) = client.last_of("BRPOP a b end 0").strip_suffix('.') {
            popped.push(number[2..].parse::<usize>().unwrap());
            popped_count.fetch_add(1, Ordering::Relaxed);
        }
        popped
    };
    let mut popped: Vec<_> = thread::scope(|scope| {
        let spread = servers.iter().cycle().take(client_count);
        let clients: Vec<_> = spread.map(|server| scope.spawn(|| pop(server))).collect();
        servers.iter().for_each(|server| await_blocked(server, client_count / servers.len()));
        let mut client = Resp::connect(servers[0].address());
        for (round, numbers) in (0..element_count).collect::<Vec<_>>().chunks(25).enumerate() {
            let elements: String = numbers.iter().map(|number| format!(" {number}.")).collect();
            assert!(client.number(&format!("LPUSH {}{elements}", ["a", "b"][round % 2])).is_some());
            // Waiting here makes the lists run empty again and again.
            eventually("most are popped", || {
                popped_count.load(Ordering::Relaxed) + 40 > numbers[0]
            });
        }
        eventually("all are popped", || popped_count.load(Ordering::Relaxed) >= element_count);
        client.words(&format!("LPUSH end{}", " now".repeat(client_count)));
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    popped.sort_unstable();
    assert!(popped.into_iter().eq(0..element_count));
}

#[test]
fn each_element_is_popped_once_at_a_standalone_server() {
    pop_all(&[Server::start(&NO_SYNC)]);
}

#[test]
fn each_element_is_popped_once_in_a_cluster() {
    pop_all(&Setup::steady(3).with_servers(&NO_SYNC).start().servers);
}

#[test]
fn the_oldest_client_is_served_first_and_a_disconnected_one_takes_nothing_r57() {
    let server = Server::start(&NO_SYNC);
    let [gone, first, second] = [1, 2, 3].map(|count| blocked(&server, "BLPOP q 0", count).0);
    drop(gone);
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of("RPUSH q 1 2 3"), ":3");
    assert_eq!([first, second].map(|mut it| it.gist()), ["q 1", "q 2"]);
    await_blocked(&server, 0);
    assert_eq!(client.last_of("LRANGE q 0 -1"), "3");
}

#[test]
fn a_blocked_client_that_half_closes_its_socket_is_released_before_its_first_poll() {
    let server = Server::start(&NO_SYNC);
    // A busy machine can delay any attempt, so one fast attempt is enough.
    eventually("it is let go at once", || {
        let mut socket = std::net::TcpStream::connect(server.address()).unwrap();
        std::io::Write::write_all(&mut socket, b"*3\r\n$5\r\nBLPOP\r\n$1\r\nq\r\n$1\r\n0\r\n")
            .unwrap();
        let begun_at = std::time::Instant::now();
        await_blocked(&server, 1);
        socket.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(std::io::read_to_string(socket).unwrap(), "");
        begun_at.elapsed().as_millis() < 200
    });
}

#[test]
fn a_write_at_any_server_wakes_a_client_before_its_first_poll() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let own = &cluster.servers[0];
    for (server, (wait, write)) in cluster.running().zip([
        ("BLPOP other l 0.9", "RPUSH l element"),
        ("BZPOPMIN z 0.9", "MULTI,ZADD z 1 element,SET k v,EXEC"),
        ("XREAD BLOCK 900 STREAMS s $", "XADD s * f element"),
    ]) {
        let [mut waiting, mut writer] = [own, server].map(|it| Resp::connect(it.address()));
        let mut observer = Resp::connect(own.address());
        eventually(wait, || {
            writer.words("DEL l z");
            waiting.send_together(&[wait.into()]);
            let mut looks = (0..100).map(|_| observer.words("INFO clients"));
            let was_blocked = looks.any(|info| info.contains("blocked_clients:1"));
            writer.last_of(write);
            waiting.gist().contains("element") && was_blocked
        });
    }
}

#[test]
fn a_client_waits_only_in_its_own_database_and_survives_the_death_of_the_primary() {
    let mut cluster = Setup::of(3).with_servers(&NO_SYNC).start();
    let primary = cluster.primary("q");
    let [own, other] = [1, 2].map(|step| (primary + step) % 3);
    let mut elsewhere = Resp::connect(cluster.servers[own].address());
    assert_eq!(elsewhere.last_of("SELECT 1"), "+OK");
    elsewhere.send(&["BLPOP", "q", "0"]);
    let (mut waiting, _) = blocked(&cluster.servers[own], "BLMOVE q done LEFT LEFT 0", 2);
    cluster.servers[primary].kill();
    let mut client = Resp::connect(cluster.servers[other].address());
    eventually("the slot has a primary", || client.last_of("RPUSH q job") == ":1");
    assert_eq!(waiting.gist(), "job");
    assert_eq!(client.last_of("SELECT 1,RPUSH q other"), ":1");
    assert_eq!(elsewhere.gist(), "q other");
}

#[test]
fn workers_lose_no_job_while_the_other_servers_hang_for_longer_than_the_write_timeout_r57() {
    const JOB_COUNT: usize = 3000;
    let cluster = Cluster::steady(3);
    let address = cluster.servers[0].address();
    // The workers' server is the primary of exactly one of the queues.
    let (queues, mut client) = (cluster.keys(), Resp::connect(address));
    let jobs: String = (0..JOB_COUNT).map(|job| format!(" {job}")).collect();
    for queue in &queues {
        client.words(&format!("LPUSH {queue}{jobs}"));
    }
    let popped_count = AtomicUsize::new(0);
    let work = |queue: &str| {
        let mut worker = Resp::connect(address);
        loop {
            match worker.last_of(&format!("BRPOP {queue} 1")) {
                job if job.starts_with(queue) => _ = popped_count.fetch_add(1, Ordering::Relaxed),
                nothing if worker.last_of(&format!("LLEN {queue}")) == ":0" => return nothing,
                nothing => assert_eq!(nothing, "*-1"),
            }
        }
    };
    thread::scope(|scope| {
        // The pops of a single worker are executed as short writes, and those of several workers as
        // groups.
        for (queue, count) in queues.iter().zip([8, 8, 1]) {
            (0..count).for_each(|_| _ = scope.spawn(|| assert_eq!(work(queue), "*-1")));
        }
        eventually("jobs are popped", || popped_count.load(Ordering::Relaxed) > 100);
        cluster.servers[1..].iter().for_each(Server::pause);
        // These three writes time out one after another. That outlasts a commit, which may take
        // twice as long as one of them.
        let replies = [(); 3].map(|()| client.last_of("SET key value"));
        cluster.servers[1..].iter().for_each(|server| server.signal(Signal::CONT));
        assert!(replies.iter().all(|reply| reply.starts_with('-')), "{replies:?}");
    });
    assert_eq!(popped_count.into_inner(), queues.len() * JOB_COUNT);
}

#[test]
fn a_blocked_client_counts_as_neither_idle_nor_slow_and_is_released_on_request_or_at_exit() {
    let mut server = Server::start(&["--sync", "never", "--idle-timeout-s", "1"]);
    let [timed_out, failed, killed, last] =
        [1, 2, 3, 4].map(|it| blocked(&server, "BLPOP q 0", it));
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of("BLPOP other 1.5"), "*-1");
    let slow_log = client.last_of("SLOWLOG GET -1");
    let took_us = slow_log.split(' ').filter_map(|it| it.strip_prefix(':')?.parse::<u64>().ok());
    assert!(took_us.skip(2).step_by(3).all(|us| us < 1_500_000), "{slow_log}");
    assert_eq!(client.words("CLIENT LIST").matches(" flags=b ").count(), 4);
    for ((mut waiting, id), request, reply) in [
        (timed_out, "CLIENT UNBLOCK #", Some("*-1\r\n")),
        (
            failed,
            "CLIENT UNBLOCK # ERROR",
            Some("-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"),
        ),
        (killed, "CLIENT KILL ID #", None),
    ] {
        assert_eq!(client.last_of(&request.replace('#', &id.to_string())), ":1");
        assert_eq!(waiting.try_reply().ok().as_deref(), reply.map(str::as_bytes));
    }
    await_blocked(&server, 1);
    assert!(server.terminate().success() && !server.log().contains("did not end"));
    assert!({ last.0 }.try_reply().is_err());
}

#[test]
fn a_reader_of_new_entries_waits_through_an_outage_and_a_failed_watch_aborts_its_transaction() {
    let mut cluster = Setup::of(2).with_ecs(&["--replicas", "1"]).start();
    let primary = cluster.primary("s");
    let own = 1 - primary;
    let [mut reader, mut hasty, mut watcher, mut repeater] =
        [(); 4].map(|()| Resp::connect(cluster.servers[own].address()));
    assert_eq!(reader.last_of("XADD s * f old,XLEN s"), ":1");
    cluster.servers[primary].kill();
    reader.send_together(&["XREAD BLOCK 0 STREAMS s $".into()]);
    hasty.send_together(&["XREAD BLOCK 10 STREAMS s $".into()]);
    repeater.send(&["WATCH", "s"]);
    assert!(watcher.last_of("WATCH s").starts_with('-') && repeater.gist().starts_with('-'));
    assert_eq!(hasty.gist(), "*-1");
    await_blocked(&cluster.servers[own], 1);
    cluster.servers[primary].start_again();
    eventually("the slot is back", || !hasty.last_of("XADD s * f new").starts_with('-'));
    let entries = reader.gist();
    assert!(entries.ends_with("f new") && !entries.contains("old"), "{entries}");
    assert_eq!(watcher.last_of("MULTI,DEL s,EXEC"), "*-1");
    assert_eq!(repeater.last_of("WATCH s,MULTI,DEL s,EXEC"), ":1");
}
