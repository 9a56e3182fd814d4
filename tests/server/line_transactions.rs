//! Tests `txn` and `snapshot` in the line protocol, in the library and in `kvclient`.

#[path = "../../crates/client/examples/transfer.rs"]
#[allow(dead_code, reason = "`main` is for people")]
mod transfer;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use client::{Client, Error, Outcome};

use harness::binaries::binary;
use harness::secrets::Secrets;
use harness::wait::DEADLINE;
use harness::{Cluster, Line, Server, Setup, eventually, figure, has_command, run, run_fed, skip};

/// Starts a cluster, and waits until all its servers accept transactions.
pub(crate) fn cluster(setup: Setup) -> Cluster {
    let cluster = setup.start();
    for server in cluster.running() {
        eventually("it takes transactions", || server.ask("txn delete k") == "txn_success");
    }
    cluster
}

/// Runs a test with a standalone server, and with a server of a cluster.
fn everywhere(test: impl Fn(SocketAddr)) {
    test(Server::start(&[]).address());
    test(cluster(Setup::steady(3)).servers[0].address());
}

/// Returns a request with a clause for each of `count` keys.
pub(crate) fn many(verb: &str, count: usize, clause: impl Fn(usize) -> String) -> String {
    (0..count).fold(verb.to_owned(), |line, n| line + " " + &clause(n))
}

fn values(client: &mut Client, keys: &[&str]) -> Vec<Option<String>> {
    let found = client.snapshot(keys).unwrap().into_iter();
    found.map(|found| found.map(|it| String::from_utf8(it.value).unwrap())).collect()
}

#[test]
fn the_example_of_the_document_runs_with_nc() {
    if !has_command("nc") {
        return skip("there is no nc");
    }
    let server = Server::start(&[]);
    let page = include_str!("../../docs/reference/line-protocol.md");
    let (_, part) = page.split_once("\n### txn\n").unwrap();
    for step in part.split("```").nth(1).unwrap().split("\n$ ").skip(1) {
        let (command, expected) = step.split_once('\n').unwrap();
        let command = command.replace("5153", &server.address().port().to_string());
        let shown = run(Command::new("sh").args(["-c", &command])).succeeded().stdout;
        assert_eq!(shown, format!("{}\r\n", expected.trim_end().replace('\n', "\r\n")));
    }
}

#[test]
fn a_transaction_applies_all_changes_or_none_according_to_its_conditions() {
    everywhere(|address| {
        let client = &mut Client::at(address.to_string());
        let mut transaction = client.transaction();
        transaction.put(b"a", b"lost").put(b"a", b"x y\n").expect_absent(b"a").put(b"b", b"");
        transaction.delete(b"c").put_with_ttl(b"d", b"1", Duration::from_millis(1));
        transaction.commit().into_result().unwrap();
        eventually("d expires", || client.transaction().expect_absent(b"d").commit().is_done());
        let state = [Some("x y\n"), Some(""), None, None, Some("")].map(|it| it.map(String::from));
        let version = client.read(b"a").unwrap().unwrap().version;
        assert_eq!(client.snapshot(["a"]).unwrap()[0].as_ref().unwrap().version, version);

        let mut transaction = client.transaction();
        let outcome = transaction.expect(b"a", version).expect_present(b"c").delete(b"b").commit();
        assert!(
            matches!(outcome, Outcome::Refused(Error::Conflict { found: None })),
            "{outcome:?}"
        );
        assert_eq!(transaction.failed_key(), Some(&b"c"[..]));
        let outcome = client.transaction().expect(b"a", version + 1).delete(b"b").commit();
        assert!(
            matches!(outcome.error(), Some(Error::Conflict { found }) if *found == Some(version))
        );
        assert_eq!(values(client, &["a", "b", "c", "d", "b"]), state);

        let mut transaction = client.transaction();
        transaction.expect(b"a", version).expect_present(b"b").delete(b"a").delete(b"b");
        transaction.commit().into_result().unwrap();
        assert_eq!(values(client, &["a", "b"]), [None, None]);
    });
}

#[test]
fn the_transfer_example_works_with_concurrent_clients() {
    everywhere(|address| {
        let client = || Client::at(address.to_string());
        thread::scope(|scope| {
            (0..10).for_each(|_| drop(scope.spawn(|| transfer::run(&mut client()).unwrap())));
        });
        assert_eq!(transfer::run(&mut client()).unwrap_err().to_string(), "not enough money");
        assert_eq!(
            values(&mut client(), &["alice", "bob"]),
            [Some("0".into()), Some("100".into())]
        );
    });
}

#[test]
fn a_transaction_keeps_its_place_among_the_requests_of_its_connection() {
    let (alone, cluster) = (Server::start(&[]), cluster(Setup::steady(3)));
    for server in [&alone, &cluster.servers[cluster.primary("k")]] {
        let mut line = server.connect();
        let round = "put k 1\nget k\ntxn if k present put k 2 put other 2\nget k\ndelete k\n\
                     snapshot k\ntxn put k 3 oops\n";
        line.send(round.repeat(20));
        let replies = [
            "put_success k",
            "get_success k 1",
            "txn_success",
            "get_success k 2",
            "delete_success k",
            "snapshot_item k absent",
            "snapshot_success 1",
            "error unexpected text at column 13",
        ];
        replies.repeat(20).into_iter().for_each(|reply| assert_eq!(line.line(), reply));
    }
    let counts = ["gets", "puts", "others"].map(|name| figure(&alone.ask("info"), name));
    assert_eq!(counts, [40, 20, 63]);
}

#[test]
fn a_retry_gets_the_first_reply_at_any_server_and_after_a_crash_r47() {
    let (done, failed) =
        ("txn id=5:1 if a absent put a 1 put b 1", "txn id=6:1 if c present put b 2");
    let first = |server: &Server| {
        assert_eq!(server.ask(done), "txn_success");
        assert_eq!(server.ask(failed), "txn_error condition failed c absent");
        assert_eq!(server.ask("txn delete a delete b put c 1"), "txn_success");
    };
    let again = |server: &Server| {
        eventually("it is answered", || server.ask(done) == "txn_success");
        eventually("it is answered", || {
            server.ask(failed) == "txn_error condition failed c absent"
        });
        assert_eq!(server.ask("txn if a absent if b absent"), "txn_success");
    };
    let (mut alone, mut cluster) = (Server::start(&[]), cluster(Setup::of(3)));
    first(&alone);
    alone.kill();
    alone.start_again();
    again(&alone);
    let home = cluster.primary("a");
    first(&cluster.servers[home]);
    cluster.servers[home].kill();
    cluster.running().for_each(again);
}

#[test]
fn the_library_fails_over_to_a_server_that_it_was_not_given() {
    let mut cluster = cluster(Setup::of(3));
    let mut client = Client::at(cluster.servers[0].address().to_string());
    transfer::run(&mut client).unwrap();
    cluster.servers[0].kill();
    transfer::run(&mut client).unwrap();
    assert_eq!(values(&mut cluster.client(DEADLINE), &["bob"]), [Some("20".into())]);
}

#[test]
fn the_value_limit_applies_to_each_value_and_not_to_the_whole_transaction() {
    let cluster = Setup::of(3).with_servers(&["--max-value-bytes", "10"]).start();
    let request = many("txn id=1:1", 400, |n| format!("put k{n} 0123456789"));
    eventually("it commits", || cluster.servers[0].ask(&request) == "txn_success");
    let refusal = "txn_error value too long: 11 bytes, the limit is 10";
    assert_eq!(cluster.servers[0].ask("txn delete k0 put k1 0123456789a"), refusal);
    assert!(values(&mut cluster.client(DEADLINE), &["k0", "k399"]).iter().all(Option::is_some));
}

#[test]
fn a_standalone_server_takes_more_keys_and_limits_the_values_of_a_snapshot() {
    let server = Server::start(&[]);
    let mut line = server.connect();
    assert_eq!(line.ask(&many("txn", 16_384, |n| format!("put k{n} 1"))), "txn_success");
    let large = "v".repeat(13 << 20);
    (0..5).for_each(|n| assert_eq!(line.ask(&format!("txn put k{n} {large}")), "txn_success"));
    let refusal = "snapshot_error the values have too many bytes together: the limit is 64 MiB";
    assert_eq!(line.ask("snapshot k0 k1 k2 k3 k4"), refusal);
    assert!(line.ask(&many("snapshot", 16_384, |_| "k0".into())).ends_with(&large));
    assert_eq!(line.line(), "snapshot_success 1");
}

#[test]
fn permissions_reserved_keys_and_dialects_refuse_the_whole_request() {
    let secrets = Secrets::new(&["shop read=price: write=cart:"]);
    let server = secrets.server("USERS");
    let mut line = Line::connect(server.address());
    let reserved = r"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6";
    for (request, reply) in [
        ("txn put cart:1 a", "error authentication required"),
        ("snapshot price:1", "error authentication required"),
        ("auth shop shop-word", "auth_success"),
        ("txn put cart:1 a put price:1 0", "txn_error permission denied"),
        ("txn put cart:1 a if secret absent", "txn_error permission denied"),
        ("snapshot price:1 cart:1", "snapshot_error permission denied"),
        ("txn if price:1 absent if cart:1 absent put cart:2 a", "txn_success"),
        ("auth root root-word", "auth_success"),
        (&format!("txn put cart:1 a delete {reserved}v"), "txn_error the key is reserved"),
        (&format!("snapshot cart:1 {reserved}v"), "snapshot_error the key is reserved"),
        ("txn if cart:1 absent if cart:2 present", "txn_success"),
    ] {
        let found = line.ask(request);
        assert!(found.starts_with(reply), "{request}: {found}");
    }
    let toronto = Server::start(&["--dialect", "toronto"]);
    for request in ["txn put k v", "snapshot k"] {
        assert_eq!(toronto.ask(request), "FAILED request not spoken in this dialect at column 1");
    }
    let outcome = Client::at(toronto.address().to_string()).transaction().put(b"k", b"v").commit();
    assert!(matches!(outcome, Outcome::Refused(Error::Complaint { .. })), "{outcome:?}");
}

#[test]
fn a_pipe_commits_all_lines_of_a_transaction_or_none() {
    let server = Server::start(&[]);
    let pipe = |typed: &str| {
        let mut command = Command::new(binary("kvclient"));
        run_fed(command.args(["-s", &server.address().to_string()]), typed.as_bytes())
    };
    for (typed, code, last) in [
        ("begin\nput a 1\nrollback\n", 0, "rolled back"),
        ("begin\nput a 1\n", 1, "error: the transaction was not committed"),
        ("begin\nput a 1\nquit\ncommit\n", 1, "error: the transaction was not committed"),
        ("begin\nput a 1\npt b 1\nput c 1\ncommit\n", 2, "error: nothing was done, because"),
        ("begin;\nput a 1\ncommit\n", 2, "error: nothing was done, because"),
        ("begin\nput a 1\nbegin\nput b 1\ncommit\n", 2, "error: nothing was done, because"),
        ("begin\nexpect b present\nput a 1\ncommit\n", 1, "error: b: the condition does not"),
        ("commit\n", 2, "error: no transaction"),
    ] {
        let ended = pipe(typed);
        assert!(ended.stdout.lines().last().unwrap().starts_with(last), "{typed}: {ended:?}");
        assert_eq!((ended.code(), &*server.ask("scan - 9")), (code, "scan_success end 0"));
    }
    let typed =
        "put c 3\nbegin\nget c\nput a 1 2\nput b 2 --ttl 1h\ndelete c\nget a\ncommit\nkeys\n";
    let expected = "stored c\ntransaction begun\n3\nqueued a\nqueued b\nqueued c\n1 2\n\
                    committed 3 changes\na b\n";
    assert_eq!(pipe(typed).succeeded().stdout, expected);
}

#[test]
fn a_commit_is_refused_if_a_key_that_get_has_shown_has_changed() {
    let server = Server::start(&[]);
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &server.address().to_string()]).stdin(Stdio::piped());
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    input.write_all(b"begin\nget a\n").unwrap();
    assert_eq!(lines.nth(1).unwrap(), "not found: a");
    assert_eq!(server.ask("put a 1"), "put_success a");
    input.write_all(b"put b 1\ncommit\n").unwrap();
    drop(input);
    assert!(lines.last().unwrap().starts_with("error: a: the condition does not hold"));
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(server.ask("get b"), "get_error b not found");
}
