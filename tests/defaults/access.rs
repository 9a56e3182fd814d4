//! Tests that by default other machines, other local users and clients with mangled passwords get
//! no access.

use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use client::{Config, Coordinator};
use harness::binaries::binary;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Ended, Launch, Server, applications, folder, run};

/// A command prefix that sets the most permissive umask.
const WITHOUT_UMASK: [&str; 4] = ["sh", "-c", "umask 0 && exec \"$@\"", "sh"];

fn on_all_addresses(program: &'static str, flags: Vec<String>) -> Launch {
    Launch::new(&[]).of(program).at((Ipv4Addr::UNSPECIFIED, 0).into()).with_flags(flags)
}

fn on_loopback(process: &Server) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, process.address().port()).into()
}

fn kvclient(server: &Server, words: &str) -> Command {
    let mut command = Command::new(WITHOUT_UMASK[0]);
    command.args(&WITHOUT_UMASK[1..]).arg(binary("kvclient"));
    command.args(["-s", &server.address().to_string()]).args(words.split(' '));
    command
}

/// Returns every path below `folder`, with its permission bits for the group and for others.
fn shared_modes(folder: &Path) -> Vec<(String, u32)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        found.push((
            path.display().to_string(),
            path.metadata().unwrap().permissions().mode() & 0o77,
        ));
        if path.is_dir() {
            found.extend(shared_modes(&path));
        }
    }
    found
}

#[test]
fn a_process_on_a_public_address_starts_only_with_logins_or_with_insecure() {
    let secrets = Secrets::new(&[]);
    let member = "--bootstrap=127.0.0.1:1 --advertise=127.0.0.1:2";
    for (program, flags, missing) in [
        ("kvserver", "", "--users"),
        ("kvserver", "TLS", "--users"),
        ("kvserver", "TLS --tls-client-certs --tls-mode=allow", "--users"),
        ("kvserver", &format!("{member} SECRET"), "--users"),
        ("ecs", "SECRET", "--users"),
        ("ecs", "TLS --tls-client-certs", "--secret-file"),
    ] {
        let mut refused = on_all_addresses(program, secrets.flags(flags)).start_refused();
        assert_eq!(refused.ended().code(), Some(1), "{program} {flags}");
        let said = refused.log();
        assert!(said.contains(missing) && said.contains("--insecure"), "{flags}: {said}");
    }
    for (program, flags) in [
        ("kvserver", "USERS"),
        ("kvserver", "TLS --tls-client-certs"),
        ("kvserver", "--insecure"),
        ("ecs", "SECRET USERS --slots=2"),
        ("ecs", "--insecure --slots=2"),
    ] {
        on_all_addresses(program, secrets.flags(flags)).start();
    }
}

#[test]
fn insecure_disables_neither_the_secret_nor_users() {
    let secrets = Secrets::new(&[]);
    let ecs = on_all_addresses("ecs", secrets.flags("SECRET --insecure --slots=2")).start();
    let greeting = "follow 1 00000000000000000000000000000001";
    let refusal = Coordinator::new(on_loopback(&ecs).to_string(), Config::default()).ask(greeting);
    assert_eq!(refusal.unwrap(), "error wrong secret");
    let server = on_all_addresses("kvserver", secrets.flags("USERS --insecure")).start();
    assert!(Resp::connect(on_loopback(&server)).last_of("GET k").starts_with("-NOAUTH"));
}

#[test]
fn new_files_are_private_to_their_owner_even_in_a_world_readable_folder() {
    let home = folder();
    let start = |program, name: &str, flags: &[&str]| {
        let dir = home.path().join(name);
        fs::create_dir(&dir).unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        let log = format!("--log-file={}", dir.join("process.log").display());
        Launch::new(flags).of(program).with_flags([log]).on(&dir).wrapped_by(&WITHOUT_UMASK).start()
    };
    let mut ecs = start("ecs", "ecs", &["--slots=2"]);
    let mut server = start("kvserver", "data", &[]);
    let files = home.path().join("files");
    fs::create_dir(&files).unwrap();
    let copy = format!("backup {}", files.join("copy").display());
    for words in ["put k v", "export all.jsonl", "export dump.rdb", "backup --to file", &copy] {
        run(kvclient(&server, words).current_dir(&files)).succeeded();
    }
    ecs.kill();
    server.kill();
    for name in ["ecs", "data", "files"] {
        let modes = shared_modes(&home.path().join(name));
        assert!(modes.len() >= 3 && modes.iter().all(|(_, mode)| *mode == 0), "{modes:?}");
    }
}

#[test]
fn kvclient_refuses_a_password_that_it_cannot_use() {
    let server = Server::start(&["--sync=never"]);
    let mut plain = Resp::connect(server.address());
    let password = applications::add(&mut plain, "shop", r#"{"kind":"store"}"#);
    let put = |password: &str| -> Ended {
        run(kvclient(&server, "put k v").env("RINGCASK_PASSWORD", password))
    };
    for mangled in [
        &format!("\"{password}\""),
        &format!("{password}\r"),
        &password.to_uppercase(),
        &password[..20],
        "another",
        "",
    ] {
        let refused = put(mangled);
        assert!(refused.code() == 1 && refused.stderr.contains("RINGCASK_PASSWORD"), "{refused:?}");
        assert!(!refused.stderr.contains(&password[4..20]), "{refused:?}");
    }
    let address = format!("redis://shop:{password}@{}", server.address());
    let dropped = run(kvclient(&server, "put k v").env("RINGCASK_SERVERS", address));
    assert!(dropped.code() == 2 && dropped.stderr.contains("would drop"), "{dropped:?}");
    put(&password).succeeded();
    assert_eq!(plain.number("DBSIZE"), Some(0));
    assert_eq!(applications::log_in(server.address(), &password).number("DBSIZE"), Some(1));
}

#[test]
fn an_app_flag_after_the_value_still_selects_the_application() {
    let server = Server::start(&["--sync=never"]);
    let mut plain = Resp::connect(server.address());
    applications::add(&mut plain, "shop", r#"{"kind":"store"}"#);
    run(&mut kvclient(&server, "put k v --app shop")).succeeded();
    assert_eq!(run(&mut kvclient(&server, "get k --app shop")).succeeded().stdout, "v");
    assert_eq!(plain.number("DBSIZE"), Some(0));
}
