//! Tests the dedicated Sentinel port, what Sentinels announce, and servers that have no room for
//! more clients (R72).

use std::net::SocketAddr;

use crate::server::memory_limit::try_connect;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually, eventually_some};

const ASK: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";

pub(crate) fn sentinel_address(server: &Server) -> SocketAddr {
    eventually_some("the server names its port for Sentinel clients", || {
        let log = server.log();
        let (_, rest) = log.rsplit_once("listening for Sentinel clients on ")?;
        rest.split_once('\n')?.0.parse().ok()
    })
}

fn port_in(reply: &str) -> Option<u16> {
    reply.strip_prefix("127.0.0.1 ")?.parse().ok()
}

#[test]
fn the_sentinel_port_is_only_a_sentinel_and_needs_no_password_unlike_the_other_ports() {
    let secrets = Secrets::new(&[]);
    let server = secrets.server("USERS --sentinel-port=0");
    let [sentinel, listener] = &mut [sentinel_address(&server); 2].map(Resp::connect);
    assert_eq!(port_in(&sentinel.last_of(ASK)), Some(server.address().port()));
    for (request, start) in [
        ("ROLE", "sentinel mymaster"),
        ("SENTINEL CKQUORUM mymaster", "+OK 1 usable Sentinels"),
        ("CLIENT SETNAME app", "+OK"),
        ("CLIENT TRACKING ON OPTIN", "+OK"),
        ("GET k", "-ERR unknown command"),
        ("CONFIG GET *", "-ERR unknown command"),
        ("PUBLISH news x", "-ERR unknown command"),
        ("CLIENT LIST", "-ERR unknown subcommand"),
    ] {
        let reply = sentinel.last_of(request);
        assert!(reply.starts_with(start), "{request}: {reply}");
    }
    let info = sentinel.last_of("INFO");
    assert!(
        info.contains("redis_mode:sentinel") && info.contains("name=mymaster,status=ok"),
        "{info}"
    );
    assert!(info.contains(&sentinel.last_of("SENTINEL MYID")), "{info}");

    listener.last_of("PSUBSCRIBE *");
    let client = &mut Resp::connect(server.address());
    assert_eq!(client.last_of("AUTH root root-word,PUBLISH secret x"), ":0");
    assert!(client.last_of(ASK).starts_with("-ERR unknown command"));

    let closed = secrets.server("USERS --sentinel-port=0 --sentinel-login");
    let sentinel = &mut Resp::connect(sentinel_address(&closed));
    assert!(sentinel.last_of(ASK).starts_with("-NOAUTH"));
    assert!(port_in(&sentinel.last_of(&format!("AUTH root root-word,{ASK}"))).is_some());
}

#[test]
fn a_master_that_hangs_is_announced_as_down_r72() {
    let cluster = Setup::of(3).with_servers(&["--sentinel-port=0", "--sync=never"]).start();
    let [asker, listener] = &mut [sentinel_address(&cluster.servers[0]); 2].map(Resp::connect);
    let others = asker.last_of("SENTINEL SENTINELS mymaster");
    let second_port = format!("port {}", sentinel_address(&cluster.servers[1]).port());
    assert!(others.contains(&second_port), "{others}");

    let old_port = eventually_some("there is a master", || port_in(&asker.last_of(ASK)));
    let old = cluster.servers.iter().position(|it| it.address().port() == old_port).unwrap();
    *listener = Resp::connect(sentinel_address(&cluster.servers[(old + 1) % 3]));
    listener.last_of("PSUBSCRIBE [-+]sdown");
    // On a busy machine the master may have changed by now.
    *asker = Resp::connect(sentinel_address(&cluster.servers[(old + 1) % 3]));
    if port_in(&asker.last_of(ASK)) == Some(old_port) {
        cluster.servers[old].pause();
        let message = format!("pmessage [-+]sdown +sdown master mymaster 127.0.0.1 {old_port}");
        eventually("it is announced", || listener.gist() == message);
    }
}

#[test]
fn a_user_with_prefixes_may_subscribe_to_sentinel_channels_and_gets_no_client_messages() {
    let secrets = Secrets::new(&["shop read=shop:"]);
    let server = secrets.server("USERS");
    let [listener, root] = &mut [server.address(); 2].map(Resp::connect);
    listener.last_of("AUTH shop shop-word");
    for request in
        ["SUBSCRIBE +switch-master", "SUBSCRIBE +replica-reconf-done", "PSUBSCRIBE [-+]sdown"]
    {
        assert!(listener.last_of(request).contains("subscribe"), "{request}");
    }
    assert_eq!(root.last_of("AUTH root root-word,PUBLISH +sdown secret"), ":0");
    assert_eq!(listener.last_of("PING"), "pong ");
}

#[test]
fn clients_are_sent_to_a_server_that_has_room_r72() {
    let flags = ["--sentinel-port=0", "--redis-port=0", "--max-connections=100", "--sync=never"];
    let cluster = Setup::steady(3).with_servers(&flags).start();
    let sentinel = &mut Resp::connect(sentinel_address(&cluster.servers[0]));
    let mut clients = Vec::new();
    for _ in 0..150 {
        let port = eventually_some("there is a master", || port_in(&sentinel.last_of(ASK)));
        let mut client = Resp::connect(SocketAddr::from(([127, 0, 0, 1], port)));
        assert_eq!(client.last_of("PING"), "+PONG");
        clients.push(client);
    }
}

#[test]
fn a_client_that_listens_for_changes_is_not_redirected_from_a_full_master_r72() {
    let flags = ["--sentinel-port=0", "--redis-port=0", "--max-connections=100", "--sync=never"];
    let cluster = Setup::steady(2).with_servers(&flags).start();
    let [sentinel, listener] = &mut [sentinel_address(&cluster.servers[0]); 2].map(Resp::connect);
    listener.last_of("SUBSCRIBE +switch-master");
    let port = eventually_some("there is a master", || port_in(&sentinel.last_of(ASK)));
    let mut pool = Vec::new();
    for _ in 0..95 {
        let mut client = Resp::connect(SocketAddr::from(([127, 0, 0, 1], port)));
        assert_eq!(client.last_of("PING"), "+PONG");
        pool.push(client);
        assert_eq!(port_in(&sentinel.last_of(ASK)), Some(port));
    }
}

#[test]
fn clients_are_redirected_from_a_server_whose_memory_allows_no_more_connections_r72() {
    let flags = ["--sentinel-port=0", "--max-memory=64MiB", "--sync=never"];
    let cluster = Setup::steady(2).with_servers(&flags).start();
    let sentinel = &mut Resp::connect(sentinel_address(&cluster.servers[0]));
    let first_port = eventually_some("there is a master", || port_in(&sentinel.last_of(ASK)));
    let first = cluster.servers.iter().find(|it| it.address().port() == first_port).unwrap();
    let mut clients = Vec::new();
    eventually("the other server is named", || {
        clients.extend(std::iter::from_fn(|| try_connect(first)));
        port_in(&sentinel.last_of(ASK)).is_some_and(|port| port != first_port)
    });
    assert!((200..300).contains(&clients.len()), "{}", clients.len());
}
