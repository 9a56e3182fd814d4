//! Tests the audit lines in the log, which say who did what (R190).

use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually, run};

/// Returns the audited actions in a process's log, each with its user and without the client's
/// address.
fn acts_of(process: &Server) -> Vec<String> {
    let act_in = |line: &str| {
        let (_, rest) = line.split_once("] 127.0.0.1:")?;
        let (port, act) = rest.split_once(": ")?;
        (port.parse::<u16>().is_ok() && act.contains(" by user ")).then(|| act.to_owned())
    };
    process.log().lines().filter_map(act_in).collect()
}

fn count_of(process: &Server, act: &str) -> usize {
    acts_of(process).iter().filter(|logged| *logged == act).count()
}

#[track_caller]
fn await_act(process: &Server, act: &str) {
    eventually(act, || count_of(process, act) > 0);
}

/// Returns a server with the application `shop`, which contains one key, and the application's
/// password.
fn with_shop(secrets: &Secrets) -> (Server, String) {
    let server = secrets.server("USERS");
    let mut admin = Resp::connect(server.address());
    assert_eq!(admin.last_of("AUTH root root-word,SET plain-key plain-value"), "+OK");
    let password = add(&mut admin, "shop", r#"{"kind":"store"}"#);
    assert_eq!(log_in(server.address(), &password).last_of("SET own-key own-value"), "+OK");
    (server, password)
}

#[test]
fn each_command_of_an_operator_leaves_a_line_with_user_and_address_and_no_key_r190() {
    let secrets = Secrets::new(&[]);
    let (server, _) = with_shop(&secrets);
    let copy = secrets.path("copy");
    let inside = "by user root in the application shop";
    for (words, act) in [
        ("--app shop get own-key", format!("APP USE {inside}")),
        ("--app shop export a.jsonl", "export of the application shop by user root".into()),
        ("export --without applications b.jsonl", "export by user root".into()),
        (
            "export --format put --without snapshot c",
            "scan of the values of database 0 by user root".into(),
        ),
        ("--app shop backup --to d", "backup pulled of the application shop by user root".into()),
        (
            "backup --to e",
            "backup pulled of the shared databases and those of applications by user root".into(),
        ),
        ("backup --confirm", "backup confirmed as saved by user root".into()),
        (&format!("backup {copy}"), format!("backup requested in \"{copy}\" by user root")),
        ("backup --end-history", "end of the history by user root".into()),
        (
            "--app shop restore --cluster d --keep-existing",
            "restore of the application shop by user root".into(),
        ),
        ("app close shop", "the application shop is closed, by user root".into()),
    ] {
        let count = count_of(&server, &act);
        let line = format!("kvclient -s {} --user root {words}", server.address());
        run(&mut secrets.command(&line)).succeeded();
        eventually(&act, || count_of(&server, &act) > count);
    }
    await_act(&server, "the application shop is being added, by user root");
    let log = server.log();
    assert!(!log.contains("-key") && !log.contains("-value"), "{log}");
}

#[test]
fn the_log_names_an_administrator_inside_an_application_and_an_index_name_forges_no_line_r190() {
    let secrets = Secrets::new(&[]);
    let (server, password) = with_shop(&secrets);
    let mut admin = Resp::connect(server.address());
    assert_eq!(admin.last_of("AUTH root root-word,APP USE shop"), "+OK");
    for (mut client, actor) in [
        (admin, "root in the application shop"),
        (log_in(server.address(), &password), "shop with the application's password"),
    ] {
        let name = "a\nforged";
        assert_eq!(client.ask(&["FT.CREATE", name, "SCHEMA", "n", "NUMERIC"]), b"+OK\r\n");
        assert_eq!(client.ask(&["FT.DROPINDEX", name, "DD"]), b"+OK\r\n");
        assert_eq!(client.last_of("FUNCTION FLUSH,SCRIPT FLUSH,FLUSHALL,MONITOR"), "+OK");
        for act in ["FUNCTION FLUSH", "SCRIPT FLUSH", "FLUSHALL", "MONITOR"] {
            await_act(&server, &format!("{act} by user {actor}"));
        }
        let start =
            format!(r#"{}: FT.DROPINDEX "a\nforged" DD in database "#, client.own_address());
        let is_it = |line: &str| line.contains(&start) && line.ends_with(actor);
        assert!(server.log().lines().any(|line| is_it(line) && line.contains("WARN")));
    }
    assert!(!server.log().contains("\nforged"));
}

#[test]
fn a_client_in_a_loop_gets_twenty_log_lines_and_cannot_hide_other_actions_r190() {
    let server = Server::start(&["--sync=never"]);
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&["SCRIPT FLUSH"; 100].join(",")), "+OK");
    assert_eq!(client.last_of("FLUSHALL"), "+OK");
    await_act(&server, "FLUSHALL by user default");
    let acts = acts_of(&server);
    assert_eq!(acts.len(), 21, "{acts:?}");
    assert!(acts[19].ends_with("(more such lines are left out for up to a minute)"), "{acts:?}");
}

#[test]
fn only_a_permitted_user_can_announce_an_export_or_a_restore() {
    let secrets = Secrets::new(&["reader read"]);
    let server = secrets.server("USERS");
    let mut line = server.connect();
    assert!(line.ask("announce export").starts_with("error "));
    assert_eq!(line.ask("auth reader reader-word"), "auth_success");
    for request in ["announce restore", "announce export shop", "announce anything"] {
        assert!(line.ask(request).starts_with("error "), "{request}");
    }
    assert_eq!(line.ask("announce export"), "announce_success");
    await_act(&server, "export by user reader");
    assert_eq!(acts_of(&server).len(), 1);
}

#[test]
fn the_ecs_logs_who_gave_each_command_but_logs_no_queries_r190() {
    let cluster = Setup::steady(1).with_ecs(&["--replicas=1"]).start();
    eventually("it is pinned", || cluster.ask(&cluster.ecs, "pin 3").starts_with("pin_success"));
    await_act(&cluster.ecs, "order pin \"3\" by user default");
    assert!(acts_of(&cluster.ecs).iter().all(|act| act.starts_with("order pin")));
}
