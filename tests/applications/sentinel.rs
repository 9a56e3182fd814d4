//! Tests that Sentinel clients can use each application's name as the name of a master (R125).

use std::net::SocketAddr;

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{
    Cluster, Server, Setup, applications, eventually, eventually_some, has_command, skip,
};

use super::quotas::{add, log_in, try_log_in};
use crate::redis::clients::install_clients;
use crate::redis::failover::{Client, run_jobs};
use crate::redis::sentinel_port::sentinel_address;

const UNKNOWN: &str = "-ERR No such master with that name";

/// Returns the port of the master called `name`, if the Sentinel knows one.
fn master_port(sentinel: &mut Resp, name: &str) -> Option<u16> {
    let reply = sentinel.last_of(&format!("SENTINEL GET-MASTER-ADDR-BY-NAME {name}"));
    reply.strip_prefix("127.0.0.1 ")?.parse().ok()
}

/// Returns the names in `SENTINEL MASTERS`.
fn listed_names(sentinel: &mut Resp) -> Vec<String> {
    let reply = sentinel.last_of("SENTINEL MASTERS");
    let words: Vec<_> = reply.split(' ').collect();
    words.windows(2).filter(|pair| pair[0] == "name").map(|pair| pair[1].to_owned()).collect()
}

fn connect(address: SocketAddr, login: &str) -> Resp {
    let mut client = Resp::connect(address);
    assert_eq!(client.last_of(login), "+OK");
    client
}

#[test]
fn an_application_logs_in_to_sentinel_and_learns_no_other_applications_name_r125() {
    let secrets = Secrets::new(&[]);
    for flags in ["USERS", "USERS --sentinel-port=0", "USERS --sentinel-port=0 --sentinel-login"] {
        let server = secrets.server(flags);
        let root = &mut connect(server.address(), "AUTH root root-word");
        let [shop, _] =
            ["shop", "hidden"].map(|it| applications::add(root, it, r#"{"kind":"queue"}"#));
        let has_port = flags.contains("--sentinel-port");
        let address = if has_port { sentinel_address(&server) } else { server.address() };
        let own_port = Some(server.address().port());

        for login in [format!("AUTH {shop}"), format!("AUTH shop {shop}")] {
            let sentinel = &mut connect(address, &login);
            assert_eq!(master_port(sentinel, "shop"), own_port, "{flags}");
            assert_eq!(master_port(sentinel, "mymaster"), own_port);
            assert_eq!(master_port(sentinel, "hidden"), None);
            assert_eq!(listed_names(sentinel), ["mymaster", "shop"]);
            for command in ["MASTER", "REPLICAS", "SENTINELS", "CKQUORUM"] {
                assert_eq!(sentinel.last_of(&format!("SENTINEL {command} hidden")), UNKNOWN);
                assert!(!sentinel.last_of(&format!("SENTINEL {command} shop")).starts_with('-'));
            }
            let role = if has_port { "sentinel mymaster shop" } else { "master :0" };
            assert_eq!(sentinel.last_of("ROLE"), role);
            let info = sentinel.last_of("INFO");
            assert_eq!(info.contains("master1:name=shop,status=ok"), has_port, "{info}");
            assert!(!info.contains("hidden"), "{info}");
            assert_eq!(sentinel.last_of("GET k").starts_with("-ERR unknown command"), has_port);
        }
        let wrong = Resp::connect(address).last_of(&format!("AUTH rca_{}", "a".repeat(30)));
        assert!(wrong.starts_with("-WRONGPASS"), "{flags}: {wrong}");

        // A client without a password is treated as it is when it asks for `mymaster`.
        let mut plain = Resp::connect(address);
        if !flags.ends_with("--sentinel-port=0") {
            assert!(plain.last_of("SENTINEL MASTER shop").starts_with("-NOAUTH"));
            assert_eq!(plain.last_of("AUTH root root-word"), "+OK");
        }
        assert_eq!(master_port(&mut plain, "shop"), own_port);
        assert_eq!(listed_names(&mut plain), ["mymaster", "hidden", "shop"]);
        assert_eq!(root.last_of("APP REMOVE hidden"), "+OK");
        assert_eq!(listed_names(&mut plain), ["mymaster", "shop"]);
    }
}

#[test]
fn no_client_can_publish_a_change_of_an_applications_master_r125() {
    let server = Server::start(&[]);
    let [shop, _] = ["shop", "hidden"].map(|name| add(&server, name, "queue"));
    let publish = |client: &mut Resp, name: &str| {
        client.ask(&["PUBLISH", "+switch-master", &format!("{name} 127.0.0.1 1 127.0.0.1 2")])
    };
    let [listener, plain] = &mut [server.address(); 2].map(Resp::connect);
    listener.last_of("SUBSCRIBE +switch-master");
    assert_eq!(publish(plain, "shop"), b":0\r\n");
    assert_eq!(publish(plain, "unknown"), b":1\r\n");

    let [listener, own] = &mut [(); 2].map(|()| log_in(&server, &shop));
    listener.last_of("SUBSCRIBE +switch-master");
    assert_eq!(publish(own, "shop"), b":0\r\n");
    assert_eq!(publish(own, "hidden"), b":1\r\n", "a refusal would give the name away");
}

/// An application whose database is pinned.
struct Queue {
    name: String,
    password: String,
    /// The index of the server that is the database's primary.
    primary: usize,
}

/// Returns the index of a pinned database's primary.
fn primary_of(cluster: &Cluster, database: u8) -> usize {
    eventually_some("the database has a primary", || {
        let status = cluster.status();
        let id = *status.pinned.iter().find(|it| it.database == database)?.members.first()?;
        let address = &status.servers.iter().find(|it| it.id == id)?.address;
        cluster
            .servers
            .iter()
            .position(|it| it.is_running() && it.address().to_string() == *address)
    })
}

/// Adds pinned applications until `is_wanted` accepts the primary of one, and returns that
/// application.
fn add_queue(
    cluster: &Cluster,
    prefix: &str,
    address_of: fn(&Server) -> SocketAddr,
    is_wanted: impl Fn(usize) -> bool,
) -> Queue {
    let server = &cluster.servers[0];
    let add_one = |number| {
        let name = format!("{prefix}{number}");
        let password = add(server, &name, "queue");
        let database = stored_database(server, &name);
        super::pin(cluster, database);
        Queue { name, password, primary: primary_of(cluster, database) }
    };
    // Also require that Sentinel names the primary. It may not, because a server that has just
    // started is no candidate, and the first choice of a master is kept. Ask with the password, or
    // else subscribers without an application would learn of this one.
    let is_named = |queue: &Queue| {
        let sentinel = &mut connect(address_of(server), &format!("AUTH {}", queue.password));
        let port = eventually_some("a master is named", || master_port(sentinel, &queue.name));
        port == cluster.servers[queue.primary].address().port()
    };
    (0..).map(add_one).find(|queue| is_wanted(queue.primary) && is_named(queue)).unwrap()
}

fn stored_database(server: &Server, name: &str) -> u8 {
    let list = Resp::connect(server.address()).last_of("APP LIST");
    let list: Vec<serde_json::Value> = serde_json::from_str(&list).unwrap();
    let entry = list.iter().find(|entry| entry["name"] == name).unwrap();
    entry["databases"][0].as_u64().unwrap().try_into().unwrap()
}

/// Waits until all running servers name the same running server, and returns its index.
fn agreed_master(cluster: &Cluster, name: &str, address_of: fn(&Server) -> SocketAddr) -> usize {
    eventually_some("all name one master", || {
        let ask = |server| master_port(&mut Resp::connect(address_of(server)), name);
        let ports: Vec<_> = cluster.running().map(ask).collect();
        let is_named = |it: &Server| ports.iter().all(|port| *port == Some(it.address().port()));
        cluster.servers.iter().position(|it| it.is_running() && is_named(it))
    })
}

#[test]
fn sentinel_names_an_applications_primary_even_if_its_connections_are_at_the_quota_r125() {
    let flags = ["--sentinel-port=0", "--max-connections=100", "--sync=never"];
    let cluster = Setup::steady(3).with_servers(&flags).start_with_past();
    let oldest = agreed_master(&cluster, "mymaster", sentinel_address);
    let queue = add_queue(&cluster, "shop", sentinel_address, |primary| primary != oldest);
    add(&cluster.servers[0], "spread", "store");
    let await_master = |name, index| {
        eventually(&format!("server {index} is the master of {name}"), || {
            agreed_master(&cluster, name, sentinel_address) == index
        });
    };
    await_master(&queue.name, queue.primary);
    let common = agreed_master(&cluster, "mymaster", sentinel_address);
    await_master("spread", common);

    let primary = &cluster.servers[queue.primary];
    let leaked: Vec<_> = std::iter::from_fn(|| try_log_in(primary, &queue.password)).collect();
    // The dedicated Sentinel port has its own limit of connections, so it still answers.
    let sentinel = &mut connect(sentinel_address(primary), &format!("AUTH {}", queue.password));
    assert_eq!(master_port(sentinel, &queue.name), Some(primary.address().port()));
    drop(leaked);
    await_master(&queue.name, queue.primary);
}

#[test]
fn all_servers_keep_naming_the_same_master_when_the_old_primary_returns_r125() {
    let mut cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    let shop = add_queue(&cluster, "shop", Server::address, |_| true);
    let database = stored_database(&cluster.servers[0], &shop.name);
    cluster.wait_until_level();
    let first = agreed_master(&cluster, &shop.name, Server::address);
    assert_eq!(first, shop.primary);
    assert!(cluster.servers[first].terminate().success());
    let master = agreed_master(&cluster, &shop.name, Server::address);
    let port = cluster.servers[master].address().port();

    // A server that is starting may name no master, which makes clients ask the next server.
    let assert_no_other_is_named = |cluster: &Cluster| {
        for server in cluster.running() {
            let named = master_port(&mut Resp::connect(server.address()), &shop.name);
            assert_eq!(named.unwrap_or(port), port);
        }
    };
    let third = 3 - first - master;
    for restarted in [first, third] {
        if cluster.servers[restarted].is_running() {
            assert!(cluster.servers[restarted].terminate().success());
        }
        cluster.servers[restarted].start_again();
        eventually("the first server is the primary again", || {
            assert_no_other_is_named(&cluster);
            primary_of(&cluster, database) == first
        });
        cluster.wait_until_level();
        assert_no_other_is_named(&cluster);
        assert_eq!(agreed_master(&cluster, &shop.name, Server::address), master);
    }
}

/// Returns the messages that a subscriber has received so far.
fn heard(listener: &mut Resp) -> Vec<String> {
    listener.send(&["PING"]);
    std::iter::repeat_with(|| listener.gist()).take_while(|it| !it.starts_with("pong")).collect()
}

#[test]
fn an_application_hears_only_of_its_own_masters_failure_r125() {
    let mut cluster = Setup::of(3).with_servers(&["--sync=never"]).start_with_past();
    let shop = add_queue(&cluster, "shop", Server::address, |_| true);
    let blog = add_queue(&cluster, "blog", Server::address, |primary| primary == shop.primary);
    // No client asks for this application's master without its password.
    let unasked = add(&cluster.servers[0], "unasked", "store");
    eventually("it is named", || {
        agreed_master(&cluster, &shop.name, Server::address) == shop.primary
    });
    let survivor = &cluster.servers[(shop.primary + 1) % 3];
    let old_port = cluster.servers[shop.primary].address().port();
    let mut listeners = [&shop.password, &blog.password, &unasked].map(|it| log_in(survivor, it));
    let mut plain = Resp::connect(survivor.address());
    eventually("the survivor knows both", || {
        let is_named =
            |(it, sentinel): (&Queue, _)| master_port(sentinel, &it.name) == Some(old_port);
        [&shop, &blog].into_iter().zip(&mut listeners).all(is_named)
    });
    for listener in listeners.iter_mut().chain([&mut plain]) {
        listener.last_of("SUBSCRIBE +switch-master");
    }

    cluster.servers[shop.primary].kill();
    let name_in = |message: &String| message.split(' ').nth(2).unwrap().to_owned();
    let await_change = |listener: &mut Resp, name: &str| {
        let change = format!("message +switch-master {name} 127.0.0.1 {old_port} 127.0.0.1 ");
        let mut messages = Vec::new();
        eventually("the change is announced", || {
            messages.extend(heard(listener));
            messages.iter().any(|message| message.starts_with(&change))
        });
        messages.extend(heard(listener));
        messages.iter().map(name_in).collect::<Vec<_>>()
    };
    for (queue, listener) in [&shop, &blog].into_iter().zip(&mut listeners) {
        let names = await_change(listener, &queue.name);
        assert!(names.iter().all(|name| *name == queue.name), "{names:?}");
    }
    let names = await_change(&mut plain, &shop.name);
    assert!(names.iter().all(|name| *name == shop.name || name == "mymaster"), "{names:?}");
    let messages = heard(&mut listeners[2]);
    assert!(messages.iter().all(|it| name_in(it) == "unasked"), "{messages:?}");

    assert_ne!(agreed_master(&cluster, &shop.name, Server::address), shop.primary);
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn sentinel_clients_of_an_application_use_its_primary_and_survive_its_failure_r125() {
    if !["python3", "npm"].into_iter().all(has_command) {
        return skip("Sentinel clients need python3 and npm");
    }
    if !install_clients() {
        return;
    }
    let mut cluster =
        Setup::of(3).with_servers(&["--sentinel-port=0", "--sync=never"]).start_with_past();
    let oldest = agreed_master(&cluster, "mymaster", sentinel_address);
    let shop = add_queue(&cluster, "shop", sentinel_address, |primary| primary != oldest);
    eventually("it is named", || {
        agreed_master(&cluster, &shop.name, sentinel_address) == shop.primary
    });

    // ioredis sends the password to Sentinel too, and redis-py does not.
    let sentinels: Vec<_> = cluster.running().map(|it| sentinel_address(it).to_string()).collect();
    let variables = [("MASTER_NAME", &*shop.name), ("APPLICATION_PASSWORD", &*shop.password)];
    let mut clients =
        ["ioredis", "redis_py"].map(|name| Client::start_with(name, &sentinels, &variables));
    run_jobs(&mut clients);
    let list = log_in(&cluster.servers[shop.primary], &shop.password).words("CLIENT LIST");
    let at_primary = format!(" laddr={} ", cluster.servers[shop.primary].address());
    let writers = list.lines().filter(|line| line.contains(" cmd=sadd "));
    assert_eq!(writers.filter(|line| line.contains(&at_primary)).count(), 2, "{list}");

    cluster.servers[shop.primary].kill();
    run_jobs(&mut clients);
    let survivor = cluster.running().next().unwrap();
    let mut reader = log_in(survivor, &shop.password);
    eventually("all writes are there", || reader.last_of("SINTERCARD 2 ioredis redis_py") == ":20");
    assert_eq!(Resp::connect(survivor.address()).last_of("EXISTS ioredis redis_py"), ":0");
}
