//! Tests who sees which entries of the slow log (R122).

use cluster::coordinator::SlowCommand;
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Cluster, Server};

use super::{gathered, send_slow, stats_of};

const STORE: &str = r#"{"kind":"store","database_count":2}"#;

/// Returns the sorted markers of the slow log entries that a client sees.
fn markers(client: &mut Resp) -> Vec<String> {
    let log = client.words("SLOWLOG GET -1");
    let mut found: Vec<_> = log.lines().filter_map(|line| line.strip_prefix("of-")).collect();
    found.sort_unstable();
    found.dedup();
    found.into_iter().map(str::to_owned).collect()
}

#[test]
fn each_client_sees_counts_and_resets_only_its_own_slow_log_entries() {
    let secrets = Secrets::new(&["four read write admin db=4"]);
    let server = secrets.server("USERS");
    let user = |name: &str, database: u8| {
        let mut client = Resp::connect(server.address());
        assert_eq!(client.last_of(&format!("AUTH {name} {name}-word,SELECT {database}")), "+OK");
        client
    };
    let mut root = user("root", 1);
    let mut four = user("four", 4);
    let mut shop = log_in(server.address(), &add(&mut root, "shop", STORE));
    let mut mail = log_in(server.address(), &add(&mut root, "mail", STORE));
    send_slow(&mut root, "of-one");
    send_slow(&mut user("root", 4), "of-four");
    send_slow(&mut mail, "of-mail");
    shop.words("SELECT 1");
    send_slow(&mut shop, "of-shop");
    shop.words("SELECT 0");

    assert_eq!(markers(&mut root), ["four", "mail", "one", "shop"]);
    assert_eq!(markers(&mut four), ["four"]);
    assert_eq!(markers(&mut shop), ["shop"]);
    // On a busy machine any command may be logged as slow, so only lower bounds are certain.
    assert!(shop.number("SLOWLOG LEN") >= Some(1));
    assert!(root.number("SLOWLOG LEN") >= shop.number("SLOWLOG LEN").map(|own| own + 2));

    assert_eq!(shop.last_of("SLOWLOG RESET"), "+OK");
    assert_eq!(markers(&mut root), ["four", "mail", "one"]);
    assert_eq!(four.last_of("SLOWLOG RESET"), "+OK");
    assert_eq!(markers(&mut root), ["mail", "one"]);
    assert_eq!(markers(&mut mail), ["mail"]);
}

#[test]
fn a_flood_leaves_the_entries_of_others_and_a_removal_leaves_none_to_the_next_owner() {
    let server = Server::start(&[]);
    let mut admin = Resp::connect(server.address());
    let adopted = r#"{"kind":"store","adopted":[3]}"#;
    let mut quiet = log_in(server.address(), &add(&mut admin, "quiet", adopted));
    let mut noisy = log_in(server.address(), &add(&mut admin, "noisy", STORE));
    send_slow(&mut quiet, "of-quiet");
    (0..130).for_each(|_| send_slow(&mut noisy, "of-noisy"));
    assert_eq!(admin.number("SLOWLOG LEN"), Some(128));
    assert_eq!(markers(&mut quiet), ["quiet"]);
    assert!(stats_of(server.address(), "noisy").total.slow_commands >= 130);

    assert!(!admin.words("APP REMOVE quiet").starts_with('-'));
    let password = add(&mut admin, "next", adopted);
    assert_eq!(stats_of(server.address(), "next").total.requests, 0);
    assert_eq!(markers(&mut log_in(server.address(), &password)), [""; 0]);
}

#[test]
fn any_server_lists_an_applications_slow_commands_of_all_servers() {
    let cluster = Cluster::with_past(3);
    let mut admin = Resp::connect(cluster.servers[0].address());
    let shop = add(&mut admin, "shop", STORE);
    let mail = add(&mut admin, "mail", STORE);
    send_slow(&mut log_in(cluster.servers[1].address(), &mail), "of-mail");
    let mut expected = Vec::new();
    for (server, database) in cluster.servers.iter().zip([0, 1, 0]) {
        let mut client = log_in(server.address(), &shop);
        client.last_of(&format!("CLIENT SETNAME worker,SELECT {database}"));
        send_slow(&mut client, "of-shop");
        expected
            .insert(0, (server.address().to_string(), database, client.own_address().to_string()));
    }

    let mut all = gathered::<SlowCommand>(&mut admin, "APP SLOWLOG shop");
    assert_eq!(all.silent_servers, [""; 0]);
    all.items.retain(|it| it.args[0] == "EVAL");
    for entry in &all.items {
        assert_eq!(
            [&entry.user, &entry.client_name, &entry.args[4]],
            ["shop", "worker", "of-shop"]
        );
        assert!(entry.took_us >= 10_000, "{entry:?}");
    }
    let found: Vec<_> =
        all.items.into_iter().map(|it| (it.server, it.database, it.client)).collect();
    assert_eq!(found, expected);
}
