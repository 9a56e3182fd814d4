//! Expiry and counts of keys keep the promises: a renewed value is never seen to be gone, and no
//! acknowledged key is missed.

use std::time::{SystemTime, UNIX_EPOCH};

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Cluster, Line, Setup, eventually};

/// Time to send a few commands before a deadline. A try that misses it is repeated with more.
const LEAD_MS: u64 = 400;

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn pass(deadline_ms: u64) {
    eventually("the deadline has passed", || now_ms() > deadline_ms);
}

fn words(request: &str) -> Vec<&str> {
    request.split(' ').collect()
}

/// Sends a request on a new connection to each server.
fn send_to_all(cluster: &Cluster, request: &str) -> Vec<Resp> {
    let mut clients: Vec<_> = cluster.running().map(|it| Resp::connect(it.address())).collect();
    for client in &mut clients {
        client.send(&words(request));
    }
    clients
}

#[test]
fn a_key_whose_renewal_waits_for_its_sync_is_not_seen_to_expire_r76() {
    let shims = [(); 3].map(|()| Shim::new());
    let mut setup = Setup::steady(3);
    for (index, shim) in shims.iter().enumerate() {
        setup = setup.with_launch(index, shim.launch());
    }
    let cluster = setup.start();
    let holder = &mut Resp::connect(cluster.servers[cluster.primary("lease")].address());
    let mut lead_ms = LEAD_MS;
    eventually("a renewal has come in time", || {
        let deadline_ms = now_ms() + lead_ms;
        lead_ms *= 2;
        assert_eq!(holder.last_of(&format!("SET lease v PXAT {deadline_ms}")), "+OK");
        shims.iter().for_each(|shim| shim.hold_syncs(true));
        holder.send(&words("EXPIRE lease 1000"));
        pass(deadline_ms);
        let reads = [
            ("GET lease", "v"),
            ("EXISTS lease", ":1"),
            ("MGET lease other", "v $-1"),
            ("DBSIZE", ":1"),
            ("KEYS *", "lease"),
        ];
        let readers = reads.map(|(request, _)| send_to_all(&cluster, request));
        let mut lines: Vec<_> = cluster.running().map(|it| Line::connect(it.address())).collect();
        for line in &mut lines {
            line.try_send("get lease\n").unwrap();
        }
        // A wrong reply needs no sync. This lets it come first.
        pass(now_ms() + 100);
        shims.iter().for_each(|shim| shim.hold_syncs(false));
        if holder.gist() != ":1" {
            return false;
        }
        for ((request, reply), clients) in reads.into_iter().zip(readers) {
            for mut client in clients {
                assert_eq!(client.gist(), reply, "{request}");
            }
        }
        for line in &mut lines {
            assert_eq!(line.next().unwrap().trim_ascii_end(), b"get_success lease v");
        }
        true
    });
}

#[test]
fn every_server_tells_both_protocols_that_a_value_has_expired_r76() {
    let cluster = Cluster::steady(3);
    let deadline_ms = now_ms() + LEAD_MS;
    let client = &mut Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of(&format!("SET lease v PXAT {deadline_ms}")), "+OK");
    pass(deadline_ms);
    let answer = cluster.servers[cluster.primary("never")].ask("get never");
    for server in &cluster.servers {
        assert_eq!(server.ask("get lease"), answer.replace("never", "lease"));
        assert_eq!(Resp::connect(server.address()).last_of("GET lease"), "$-1");
    }
}

#[test]
fn counts_and_lists_have_every_acknowledged_key_in_a_failover_r77() {
    const KEY_COUNT: usize = 3000;
    let mut cluster = Setup::of(3).with_many_slots().start();
    let mut clients = [1, 2].map(|index| Resp::connect(cluster.servers[index].address()));
    let sets: Vec<_> = (0..KEY_COUNT).map(|number| format!("SET k{number} v")).collect();
    eventually("all keys are stored", || {
        clients[0].send_together(&sets);
        sets.iter().filter(|_| clients[0].gist() == "+OK").count() == KEY_COUNT
    });
    cluster.servers[0].kill();
    let [counter, lister] = &mut clients;
    eventually("both have an answer", || {
        counter.send(&["DBSIZE"]);
        lister.send(&["KEYS", "*"]);
        let count = counter.gist();
        let keys = lister.gist();
        assert!(count.starts_with('-') || count == format!(":{KEY_COUNT}"), "{count}");
        assert!(keys.starts_with('-') || words(&keys).len() == KEY_COUNT);
        !count.starts_with('-') && !keys.starts_with('-')
    });
}
