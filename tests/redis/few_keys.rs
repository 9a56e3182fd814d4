//! Tests that listing and counting keys skips empty slots without missing any key (R98).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Server, Setup};

fn keys_in(reply: &str) -> BTreeSet<String> {
    reply.split("\r\n").filter(|word| word.starts_with("key")).map(str::to_owned).collect()
}

fn scan_all(client: &mut Resp, count: usize) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = client.words(&format!("SCAN {cursor} COUNT {count}"));
        assert!(keys_in(&reply).into_iter().all(|key| keys.insert(key)), "{reply}");
        cursor = reply.split("\r\n").nth(2).unwrap().to_owned();
        if cursor == "0" {
            return keys;
        }
    }
}

#[test]
fn a_list_or_a_count_right_after_a_transaction_has_all_of_it_at_any_server_r98() {
    let alone = [Server::start(&[])];
    let cluster = Setup::steady(6).start();
    let mut rng = fastrand::Rng::with_seed(1);
    for (servers, database) in [(&alone[..], 0), (&cluster.servers, 0), (&cluster.servers, 15)] {
        let mut clients: Vec<_> = servers.iter().map(|it| Resp::connect(it.address())).collect();
        for client in &mut clients {
            client.words(&format!("SELECT {database}"));
        }
        let mut expected = BTreeSet::new();
        for round in 0..45 {
            let [a, b, c] = [(); 3].map(|()| format!("key{}", rng.u32(..)));
            let writer = &mut clients[rng.usize(..servers.len())];
            if expected.len() > 12 {
                let all = Vec::from_iter(std::mem::take(&mut expected));
                writer.words(&format!("DEL {}", all.join(" ")));
            } else {
                assert_eq!(writer.words(&format!("MSET {a} 1 {b} 1 {c} 1")), "+OK\r\n");
                expected.extend([a, b, c]);
            }
            let reader = &mut clients[rng.usize(..servers.len())];
            match round % 5 {
                0 | 1 => assert_eq!(reader.words("DBSIZE"), format!(":{}\r\n", expected.len())),
                2 => assert_eq!(keys_in(&reader.words("KEYS *")), expected),
                _ => assert_eq!(scan_all(reader, rng.usize(1..20)), expected),
            }
        }
    }
}
