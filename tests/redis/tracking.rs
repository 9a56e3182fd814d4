//! Tests client-side caching across servers, through failures, and with users (R95). `replies/7.4`
//! compares the tracking modes with Redis.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Cluster, Server, Setup, eventually};

const NO_SYNC: [&str; 2] = ["--sync", "never"];

fn cluster_of(count: usize) -> Cluster {
    Setup::steady(count).with_servers(&NO_SYNC).start()
}

fn tracking(server: &Server, options: &str) -> Resp {
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&format!("HELLO 3,CLIENT TRACKING {options}")), "+OK");
    client
}

#[test]
fn a_client_cache_at_any_server_is_invalidated_by_each_kind_of_change_r95() {
    let cluster = cluster_of(4);
    let mut clients: Vec<_> = cluster.servers.iter().map(|it| tracking(it, "ON")).collect();
    let writer = &mut Resp::connect(cluster.servers[3].address());
    let changes = [
        "SET k 1",
        "MULTI,INCR k,SET other 1,EXEC",
        "EVAL return(redis.call('incr'\t'k')) 0",
        "RENAME k moved",
        "put k 1",
        "PEXPIRE k 100000",
        "CONFIG SET maxmemory 1 maxmemory-policy volatile-lru",
        "CONFIG SET maxmemory 0 maxmemory-policy noeviction,RPUSH k a",
    ];
    for change in changes {
        clients.iter_mut().for_each(|client| assert!(client.number("EXISTS k").is_some()));
        if change.starts_with("put") {
            assert!(cluster.servers[cluster.primary("k")].ask(change).contains("_success"));
        } else if change.starts_with("EVAL") {
            assert!(writer.words(&change.replace('\t', ",")).starts_with(':'));
        } else {
            assert!(!writer.last_of(change).starts_with('-'), "{change}");
        }
        clients.iter_mut().for_each(|client| assert_eq!(client.gist(), "invalidate k", "{change}"));
    }
    clients.iter_mut().for_each(|client| assert_eq!(client.number("LLEN k"), Some(1)));
    writer.last_of("FLUSHDB");
    for client in &mut clients {
        let heard = client.gist();
        assert!(["invalidate k", "invalidate _"].contains(&&*heard), "{heard}");
    }
}

#[test]
fn a_resp2_client_gets_invalidations_through_another_connection_r95() {
    let cluster = cluster_of(3);
    let [target, client] = &mut [(); 2].map(|()| Resp::connect(cluster.servers[0].address()));
    let id = target.number("CLIENT ID").unwrap();
    target.last_of("SUBSCRIBE __redis__:invalidate");
    assert_eq!(client.last_of(&format!("CLIENT TRACKING ON REDIRECT {id},GET k")), "$-1");
    Resp::connect(cluster.servers[1].address()).last_of("SET k v");
    assert_eq!(target.gist(), "message __redis__:invalidate k");
}

#[test]
fn a_user_gets_invalidations_only_for_keys_that_it_may_read_r95() {
    let secrets = Secrets::new(&["shop read=shop: write=shop:"]);
    let server = secrets.server("USERS");
    let [client, writer] = &mut [(); 2].map(|()| Resp::connect(server.address()));
    assert_eq!(client.last_of("HELLO 3 AUTH shop shop-word,CLIENT TRACKING ON BCAST"), "+OK");
    assert_eq!(writer.last_of("AUTH root root-word,MSET secret 1 shop:k 1"), "+OK");
    assert_eq!(client.gist(), "invalidate shop:k");
}

/// A client's cache of some counters, which it empties when it loses its connection.
struct Cache<'a> {
    server: &'a Server,
    client: Resp,
    values: [Option<String>; 8],
}

impl Cache<'_> {
    /// Sends a request, and applies the invalidations that come before its reply.
    fn ask(&mut self, request: &[&str]) -> Option<String> {
        let mut frame = self.client.try_ask(request);
        while let Ok(bytes) = frame {
            let text = String::from_utf8(bytes).unwrap();
            if !text.starts_with('>') {
                return Some(text).filter(|text| !text.starts_with('-'));
            }
            for (index, value) in self.values.iter_mut().enumerate() {
                value.take_if(|_| text.contains(&format!("\nk{index}\r")) || text.contains('_'));
            }
            frame = self.client.try_reply();
        }
        self.values = Default::default();
        eventually("it tracks again", || {
            self.client = Resp::connect(self.server.address());
            self.client.ask(&["HELLO", "3"]);
            self.client.try_ask(&["CLIENT", "TRACKING", "ON"]).is_ok_and(|it| it == b"+OK\r\n")
        });
        None
    }

    fn fill(&mut self) {
        self.ask(&["PING"]);
        for index in 0..self.values.len() {
            if self.values[index].is_none() {
                self.values[index] = self.ask(&["GET", &format!("k{index}")]);
            }
        }
    }
}

#[test]
fn no_connected_client_keeps_a_stale_value_through_a_failover_r95() {
    let mut cluster = cluster_of(4);
    let (lost, servers) = cluster.servers.split_first_mut().unwrap();
    let servers = &*servers;
    let is_writing = AtomicBool::new(true);
    thread::scope(|scope| {
        for server in servers {
            let mut cache =
                Cache { server, client: tracking(server, "ON"), values: <_>::default() };
            let is_writing = &is_writing;
            scope.spawn(move || {
                while is_writing.load(SeqCst) {
                    cache.fill();
                }
                let reader = &mut Resp::connect(server.address());
                eventually("the cache has the last values", || {
                    cache.fill();
                    (0..).zip(&cache.values).all(|(index, value)| {
                        *value == Some(reader.words(&format!("GET k{index}")))
                    })
                });
            });
        }
        let writer = &mut Resp::connect(servers[0].address());
        for number in 0..4000 {
            if number == 3990 {
                lost.kill();
            }
            eventually("it counts", || writer.number(&format!("INCR k{}", number % 8)).is_some());
        }
        is_writing.store(false, SeqCst);
    });
}
