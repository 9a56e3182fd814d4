//! Tests that each application's requests, errors, connections, evictions and collections are
//! counted exactly.

use cluster::coordinator::{ApplicationStatus, LargeCollection};
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::{Server, Setup, eventually, eventually_some, kvclient};

use super::{METRICS, gathered, metrics, stats_of, sum_of};

const STORE: &str = r#"{"kind":"store","database_count":2}"#;

/// Sends 12 commands in one write, of which 4 fail.
fn send_mixture(client: &mut Resp) {
    let requests =
        "SET a x,GET a,INCR a,NONSENSE,GET,SELECT 1,SET b 1,MULTI,INCR b,EXEC,LPOP b,PUBLISH c m";
    let requests: Vec<_> = requests.split(',').map(str::to_owned).collect();
    client.send_together(&requests);
    let error_count = requests.iter().filter(|_| client.reply().starts_with(b"-")).count();
    assert_eq!(error_count, 4);
}

fn figures(status: &ApplicationStatus) -> [u64; 4] {
    [status.total.requests, status.total.errors, status.connections, status.keys]
}

#[test]
fn every_command_counts_once_for_its_application_wherever_it_is_sent_or_forwarded() {
    let mut cluster = Setup::steady(3).with_ecs(&METRICS).with_servers(&METRICS).start_with_past();
    let addresses: Vec<_> = cluster.servers.iter().map(Server::address).collect();
    let mut admin = Resp::connect(addresses[0]);
    let shop = add(&mut admin, "shop", STORE);
    add(&mut admin, "idle", STORE);
    let mut clients: Vec<_> = addresses.iter().map(|address| log_in(*address, &shop)).collect();
    clients.iter_mut().for_each(send_mixture);
    send_mixture(&mut Resp::connect(addresses[1]));

    // An `AUTH` counts for the database in which it is sent, so the logins do not count for the
    // application.
    let expected = [36, 12, 3, 2];
    for address in &addresses {
        eventually("a server has all counts", || figures(&stats_of(*address, "shop")) == expected);
    }
    assert_eq!(figures(&stats_of(addresses[2], "idle")), [0; 4]);
    let status = eventually_some("the status has all counts", || {
        Some(cluster.status()).filter(|it| it.applications.get(1).map(figures) == Some(expected))
    });
    assert!(status.applications[1].total.request_us > 0);
    for (name, count) in [("requests_total", 36.0), ("errors_total", 12.0), ("connections", 3.0)] {
        let sample = format!("ringcask_application_{name}{{application=\"shop\"}}");
        assert_eq!(sum_of(&cluster.servers, &sample), count, "{name}");
    }
    let sample = r#"ringcask_cluster_application_keys{application="shop"}"#;
    assert_eq!(sum_of([&cluster.ecs], sample), 2.0);
    let shown = kvclient(&cluster.servers[0], &["cluster", "status"]).succeeded().stdout;
    let row = shown.lines().find(|line| line.starts_with("shop")).unwrap();
    assert!(row.contains(" of 1") && row.contains("noeviction"), "{shown}");

    // The client without an application has sent six commands after its `SELECT`.
    for (name, count) in [("requests", 6.0), ("errors", 1.0)] {
        let sample = format!("ringcask_database_{name}_total{{database=\"1\"}}");
        assert_eq!(sum_of(&cluster.servers, &sample), count, "{name}");
    }
    eventually("the status has the shared database", || {
        let databases = cluster.status().databases;
        databases.iter().any(|it| (it.database, it.total.requests) == (1, 6))
    });

    // The servers report statistics even without the ECS, and name any server whose counts are
    // missing.
    cluster.ecs.kill();
    assert_eq!(figures(&stats_of(addresses[1], "shop")), expected);
    cluster.servers[2].kill();
    let all = gathered::<ApplicationStatus>(&mut admin, "APP STATS");
    assert_eq!(all.silent_servers, [addresses[2].to_string()]);
    assert_eq!(all.items[1].total.requests, 24);
}

#[test]
fn a_standalone_server_counts_evictions_and_refusals_per_application() {
    let server = Server::start(&[&METRICS[..], &["--sync=never"]].concat());
    let mut admin = Resp::connect(server.address());
    let pages = add(&mut admin, "pages", r#"{"kind":"cache","database_count":2,"len_max":100000}"#);
    let jobs = add(&mut admin, "jobs", r#"{"kind":"queue","len_max":100000}"#);
    let value = "v".repeat(1000);
    let mut cache = log_in(server.address(), &pages);
    for number in 0..400 {
        assert_eq!(cache.last_of(&format!("SELECT {},SET {number} {value}", number % 2)), "+OK");
    }
    let mut queue = log_in(server.address(), &jobs);
    let mut number = 0;
    eventually("the queue is refused", || {
        number += 1;
        queue.last_of(&format!("SET {number} {value}")).starts_with("-OOM")
    });

    let cached = eventually_some("each key is there or counted as evicted", || {
        let pages = stats_of(server.address(), "pages");
        (pages.bytes <= pages.max_bytes && pages.keys + pages.total.evictions == 400)
            .then_some(pages)
    });
    assert!(cached.total.evictions >= 300 && cached.total.refusals == 0, "{cached:?}");
    assert!(!cached.warnings.iter().any(|it| it.contains("limit")), "{cached:?}");
    let queued = stats_of(server.address(), "jobs");
    assert_eq!([queued.total.evictions, queued.total.refusals, queued.total.errors], [0, 1, 1]);
    assert!(queued.warnings[0].contains("of its limit of data"), "{queued:?}");

    let sum = |sample: &str| sum_of([&server], &format!("ringcask_application_{sample}"));
    assert!(sum(r#"evicted_keys_total{application="pages"}"#) >= 300.0);
    assert_eq!(sum(r#"refusals_total{application="jobs"}"#), 1.0);
    assert_eq!(sum(r#"max_bytes{application="jobs"}"#), 100_000.0);
    assert!(sum(r#"limit_used_ratio{application="jobs",policy="noeviction"}"#) > 1.0);
    assert!(!metrics(&server).contains(r#"{database="16"}"#));
}

#[test]
fn the_ten_largest_collections_come_from_all_servers_and_databases() {
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start_with_past();
    let address = cluster.servers[0].address();
    let mut admin = Resp::connect(address);
    let mut shop = log_in(address, &add(&mut admin, "shop", STORE));
    let mut other = log_in(address, &add(&mut admin, "other", STORE));
    let element = "e".repeat(1000);
    let push = |client: &mut Resp, key: &[u8], count: usize| {
        let elements = std::iter::repeat_n(element.as_bytes(), count);
        let request: Vec<&[u8]> = [&b"RPUSH"[..], key].into_iter().chain(elements).collect();
        assert_eq!(client.ask(&request), format!(":{count}\r\n").as_bytes());
    };
    push(&mut other, b"foreign", 3000);
    (0..12).for_each(|number| push(&mut shop, format!("small{number}").as_bytes(), 100));
    push(&mut shop, b"second", 1000);
    shop.words("SELECT 1");
    push(&mut shop, b"first\xff", 2000);

    let largest = eventually_some("the sweepers have seen all", || {
        let items = gathered::<LargeCollection>(&mut admin, "APP LARGEST shop").items;
        let keys: Vec<_> = items.iter().map(|it| (it.database, &*it.key)).collect();
        (keys.len() == 10 && keys[..2] == [(1, "first\\xff"), (0, "second")]).then_some(items)
    });
    assert!((1_600_000..2_400_000).contains(&largest[0].bytes), "{largest:?}");
    assert!(largest[2..].iter().all(|it| it.key.starts_with("small")), "{largest:?}");
    assert!(stats_of(address, "shop").largest_bytes >= 1_600_000);
    assert!(admin.words("APP LARGEST nobody").contains("nobody"));
    assert!(shop.words("APP LARGEST shop").starts_with("-NOPERM"));
}
