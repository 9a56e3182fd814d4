//! Tests the quota that contains an application whose clients request large values and do not read
//! the replies.

use std::time::{Duration, Instant};

use harness::resp::Resp;
use harness::{Server, Setup, eventually, figure};

use super::{add, log_in};

const MIB: usize = 1 << 20;

/// Half of the time after which a client that does not read loses its memory.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Makes 60 clients request a key until the replies exceed their sockets' buffers. Waits until most
/// of the clients are waiting for reply memory.
fn stall(server: &Server, password: &str, key: &str) -> Vec<Resp> {
    let mut clients: Vec<_> = (0..60).map(|_| log_in(server, password)).collect();
    for client in &mut clients {
        client.send_together(&vec![format!("GET {key}"); 4]);
    }
    eventually("most of them wait", || figure(&server.ask("info"), "reply_waiting") >= 55);
    clients
}

fn set(client: &mut Resp, key: &str, len: usize) -> Vec<u8> {
    let value = "v".repeat(len);
    assert_eq!(client.ask(&["SET", key, &value]), b"+OK\r\n");
    format!("${len}\r\n{value}\r\n").into_bytes()
}

#[test]
fn sixty_clients_that_do_not_read_delay_no_reply_of_a_neighbour_r123() {
    let flags = ["--sync=never", "--buffer-bytes=8MiB"];
    let cluster =
        Setup::steady(2).with_ecs(&["--replicas=1"]).with_servers(&flags).start_with_past();
    cluster.wait_until_settled();
    let [greedy, other] = ["greedy", "other"].map(|name| add(&cluster.servers[0], name, "store"));
    let mut own = log_in(&cluster.servers[0], &greedy);
    set(&mut own, "large", 4_000_000);
    let largest = set(&mut own, "largest", 9 * MIB);
    let small = set(&mut log_in(&cluster.servers[0], &other), "k", 300_000);
    set(&mut Resp::connect(cluster.servers[0].address()), "k", 300_000);

    // Each key is stored at one server, so the loop tests both local and forwarded requests.
    for server in &cluster.servers {
        for key in ["large", "largest"] {
            let stalled = stall(server, &greedy, key);
            let begun_at = Instant::now();
            for mut neighbour in [log_in(server, &other), Resp::connect(server.address())] {
                for _ in 0..5 {
                    assert!(neighbour.ask(&["GET", "k"]) == small, "beside {key}");
                }
            }
            assert!(begun_at.elapsed() < WAIT_MAX, "{:?} beside {key}", begun_at.elapsed());
            assert!(figure(&server.ask("info"), "reply_waiting") >= 50, "they still wait");
            drop(stalled);
            eventually("they are gone", || figure(&server.ask("info"), "reply_waiting") == 0);
        }
        assert!(log_in(server, &greedy).ask(&["GET", "largest"]) == largest);
    }
}
