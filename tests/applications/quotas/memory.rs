//! Tests the quota that contains an application which leaves transactions open, or holds memory
//! between commands in other ways.

use harness::resp::Resp;
use harness::{Server, eventually};

use super::{add, log_in};
use crate::server::memory_limit::info;

const MIB: usize = 1 << 20;

/// A connection may hold this many bytes of each kind without them counting towards the quota.
const UNCOUNTED_LEN: usize = 16 << 10;

const REFUSAL: &str = "-OOM this application's transactions";

/// Returns a server whose clients may hold 8 MiB, and the passwords of two applications.
fn start() -> (Server, [String; 2]) {
    let server = Server::start(&["--buffer-bytes=4MiB", "--sync=never"]);
    let passwords = ["greedy", "other"].map(|name| add(&server, name, "store"));
    (server, passwords)
}

fn ask(client: &mut Resp, args: &[&str]) -> String {
    String::from_utf8(client.ask(args)).unwrap()
}

#[test]
fn each_application_holds_exactly_its_memory_quota_and_other_clients_get_the_rest_r123() {
    let (server, [greedy, other]) = start();
    let mut clients = [
        (log_in(&server, &greedy), 6 * MIB, REFUSAL),
        (log_in(&server, &other), 3 * MIB / 2, REFUSAL),
        (Resp::connect(server.address()), MIB / 2, "-OOM transactions"),
    ];
    for (client, len_max, refusal) in &mut clients {
        let name = "n".repeat(UNCOUNTED_LEN + *len_max + 1);
        let reply = ask(client, &["CLIENT", "SETNAME", &name]);
        assert!(reply.starts_with(*refusal), "{reply}");
        assert_eq!(ask(client, &["CLIENT", "SETNAME", &name[1..]]), "+OK\r\n");
    }
    drop(clients);
    eventually("all is given back", || info(&server, "client_memory_bytes") == 0);
    let name = "n".repeat(UNCOUNTED_LEN + 6 * MIB);
    assert_eq!(ask(&mut log_in(&server, &other), &["CLIENT", "SETNAME", &name]), "+OK\r\n");
}

#[test]
fn sixty_open_transactions_watches_or_subscriptions_abort_no_other_applications_transaction_r123() {
    let (server, [greedy, other]) = start();
    let mut other = log_in(&server, &other);
    let value = "v".repeat(MIB);
    for command in ["DEL", "WATCH", "SUBSCRIBE", "CLIENT TRACKING ON BCAST"] {
        let mut refused_count = 0;
        let hold = |number: usize| {
            let mut client = log_in(&server, &greedy);
            if command == "DEL" {
                assert_eq!(client.last_of("MULTI"), "+OK");
            }
            let word = if command.starts_with("CLIENT") { " PREFIX" } else { "" };
            let names = (0..200).map(|index| format!("{word} {number}-{index:-<1000}x{index}"));
            let reply = client.words(&(command.to_owned() + &names.collect::<String>()));
            assert!(!reply.starts_with('-') || reply.starts_with(REFUSAL), "{reply}");
            refused_count += usize::from(reply.starts_with(REFUSAL));
            client
        };
        let clients: Vec<_> = (0..60).map(hold).collect();
        assert!(refused_count > 0, "{command}");
        assert!(info(&server, "client_memory_bytes") <= 6 * MIB, "{command}");

        assert_eq!(other.last_of("MULTI"), "+OK");
        assert_eq!(ask(&mut other, &["SET", "k", &value]), "+QUEUED\r\n", "{command}");
        assert_eq!(other.last_of("EXEC"), "+OK");
        drop(clients);
        eventually("all is given back", || info(&server, "client_memory_bytes") == 0);
    }
}
