//! Tests that `kvclient` reads and writes an application's keys.

use std::process::Command;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::{Cluster, Ended, Server, folder, run_fed};

use super::{FIRST, add, assert_fails, log_in, run};

/// Runs `kvclient` with these environment variables and this standard input.
fn run_with(variables: &[(&str, &str)], line: &str, input: &str) -> Ended {
    let mut command = Command::new(binary("kvclient"));
    command.args(line.split_whitespace()).envs(variables.iter().copied());
    run_fed(&mut command, input.as_bytes())
}

#[test]
fn access_by_administrator_or_password_or_url_reaches_only_the_applications_keys() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    let password = add(server, "shop --queue --databases 2");
    run(server, "put k plain").succeeded();
    let shop = &mut log_in(cluster.servers[1].address(), &password);
    assert_eq!(shop.last_of("RPUSH jobs a b,SELECT 1,SET other 1,SELECT 0"), "+OK");
    let at = server.address();
    let address = format!("redis://shop:{password}@{at}");
    let by_password = [("RINGCASK_PASSWORD", password.as_str())];
    for (variables, flags) in [
        (&[][..], format!("-s {at} --app shop")),
        (&[][..], format!("-s {address}")),
        (&[("RINGCASK_SERVERS", address.as_str())][..], String::new()),
        (&by_password[..], format!("-s {at}")),
        (&by_password[..], format!("-s {at} --user shop --app shop")),
    ] {
        let run = |line: &str, input: &str| run_with(variables, &format!("{flags} {line}"), input);
        for (line, input, expected) in [
            ("put k two words --ttl 1h", "", "stored k\n"),
            ("get k", "", "two words"),
            ("put k --stdin", "a\0\n", "replaced k\n"),
            ("get k", "", "a\0\n"),
            ("ttl k", "", "never expires\n"),
            ("show jobs", "", "list, never expires\na\nb\n"),
            ("keys --database 1", "", "other\n"),
            ("", "put n 1\nget n\nkeys\ndelete n\n", "stored n\n1\njobs k n\ndeleted n\n"),
            ("delete k", "", "deleted k\n"),
        ] {
            assert_eq!(run(line, input).succeeded().stdout, expected, "{line}");
        }
        assert!(run("ping", "").succeeded().stdout.starts_with(&format!("pong from {at}")));
        assert_fails(&run("get k", ""), 1, "not found");
        assert_fails(&run("get jobs", ""), 1, "`show` shows it");
        assert_fails(&run("keys --database 2", ""), 1, "out of range");
    }
    run(server, "put --app shop --ttl 1h k v").succeeded();
    assert!(shop.number("TTL k").is_some_and(|left| (1..=3600).contains(&left)));
    assert_eq!(run(server, "get k").succeeded().stdout, "plain");
}

#[test]
fn a_transaction_inside_an_application_makes_all_its_changes_or_none() {
    let server = Server::start(&[]);
    let shop = &mut log_in(server.address(), &add(&server, "shop --store"));
    let flags = format!("-s {} --app shop", server.address());
    for (lines, last, values) in [
        ("get a\nput a 1\nput b 2\nexpect b absent", "committed 2 changes", "1 2"),
        ("get a\ndelete a\nexpect b present", "committed 1 change", "$-1 2"),
        ("put a 3\nexpect b absent", "error: b: it is not as expected; nothing was done", "$-1 2"),
        ("put a 3\ninfo", "error: nothing was done", "$-1 2"),
    ] {
        let said = run_with(&[], &flags, &format!("begin\n{lines}\ncommit\n")).stdout;
        assert!(said.lines().last().unwrap().starts_with(last), "{said}");
        assert_eq!(shop.last_of("MGET a b"), values);
    }
    assert_eq!(Resp::connect(server.address()).number("DBSIZE"), Some(0));
}

#[test]
fn a_commit_fails_if_a_read_value_changed_and_a_server_restart_loses_no_input_line() {
    use std::io::{BufRead as _, BufReader, Write as _};
    let mut server = harness::Launch::new(&[]).at(harness::cluster::free_address()).start();
    let password = add(&server, "shop --store");
    let (input, mut typed) = std::io::pipe().unwrap();
    let (answers, output) = std::io::pipe().unwrap();
    let address = format!("redis://shop:{password}@{}", server.address());
    let _client = harness::tool::Group::spawn(
        Command::new(binary("kvclient")).args(["-s", &address]).stdin(input).stdout(output),
    );
    let mut answers = BufReader::new(answers).lines();
    let mut ask = |line: &str| {
        writeln!(typed, "{line}").unwrap();
        answers.next().unwrap().unwrap()
    };
    assert_eq!(ask("put a 1"), "stored a");
    // The client checks a connection only after it has been idle for 100 ms. A restart can be
    // quicker, so wait for that time to pass.
    let idle_at = std::time::Instant::now() + std::time::Duration::from_millis(150);
    server.kill();
    server.start_again();
    harness::eventually("the connection is idle", || std::time::Instant::now() >= idle_at);
    assert_eq!(ask("put a 2"), "replaced a");
    assert_eq!(["begin", "get a", "put a 3"].map(&mut ask), ["transaction begun", "2", "queued a"]);
    assert_eq!(log_in(server.address(), &password).last_of("SET a 9"), "+OK");
    assert!(ask("commit").ends_with("nothing was done"));
    assert_eq!(ask("get a"), "9");
}

#[test]
fn commands_that_cannot_stay_inside_an_application_are_refused_and_never_use_database_0() {
    let server = Server::start(&[]);
    let at = server.address();
    let address = format!("redis://shop:{}@{at}", add(&server, "shop --store"));
    let folder = folder();
    let path = folder.path().join("made").display().to_string();
    let backup = format!("backup {path}");
    for line in ["info", "keyrange", "cache", "cluster status", "app list", "bench", &backup] {
        assert_fails(&run(&server, &format!("--app shop {line}")), 2, "takes no --app");
        assert_fails(&run_with(&[], &format!("-s {address} {line}"), ""), 2, "administrator");
    }
    assert_fails(&run_with(&[], &format!("-s {address} export {path}"), ""), 2, "administrator");
    let piped = run_with(&[], &format!("-s {address}"), &format!("info\nbench\nexport {path}\n"));
    assert_eq!(piped.stdout.matches("error: an application's password").count(), 3, "{piped:?}");
    assert_fails(&run(&server, "--app other put k v"), 1, "no application");
    let wrong = run_with(&[("RINGCASK_PASSWORD", FIRST)], &format!("-s {at} put k v"), "");
    assert_fails(&wrong, 1, "no password of any application");
    assert_eq!(Resp::connect(at).number("DBSIZE"), Some(0));
    assert!(!std::path::Path::new(&path).exists());
}
