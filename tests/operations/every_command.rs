//! Runs every command of `kvclient` against a cluster with TLS, client certificates and users.

use harness::secrets::{Secrets, until_logged};
use harness::{Cluster, Ended, Setup, figure, run, run_fed};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

/// The commands in order, each with a part of its expected output. `HOME` stands for a folder,
/// `THIRD` for a server, and `REDIS` for the first server used as a Redis.
const SCRIPT: &[(&str, &str)] = &[
    ("ping", "pong from"),
    ("deploy new prod a b c", "Wrote prod"),
    ("cluster compact", "deleted data has left all servers"),
    ("put a:1 one", "stored a:1"),
    ("put a:2 two words --ttl 1h", "stored a:2"),
    ("put a* star", "stored a*"),
    ("get a:2", "two words"),
    ("ttl a:1", "never expires"),
    ("ttl a:2", "3"),
    ("keys a*", "a*\n"),
    ("show a:1", "string, never expires\none\n"),
    ("keyrange", "127.0.0.1"),
    ("keyrange_read", "127.0.0.1"),
    ("info", "certificate_expires_at_s"),
    ("export plain.txt --format put", "exported 3 records"),
    ("export all.csv --with-version --prefix a:", "exported 2 records"),
    ("backup HOME/one", "copied to"),
    ("backup --cluster HOME/all", "all slots were copied"),
    ("verify all", "every slot is in a whole copy"),
    ("backup --to all.backup", "saved 3 keys"),
    ("verify all.backup", "database 0: 3 keys"),
    ("restore --cluster all.backup --prefix a:", "stored 0 records, kept 2 existing keys"),
    ("restore one restored", "restored"),
    ("delete a:1", "deleted"),
    ("delete a:2", "deleted"),
    ("delete a*", "deleted"),
    ("restore --cluster all", "stored 3 records"),
    ("import all.csv", "2 records replaced"),
    (
        "import REDIS --redis-tls-ca certs/ca.pem --redis-tls-cert certs/client.pem --redis-tls-key certs/client.key",
        "stored 3 records",
    ),
    ("ttl a:2", "3"),
    (
        "compare REDIS --redis-tls-ca certs/ca.pem --redis-tls-cert certs/client.pem --redis-tls-key certs/client.key",
        "0 differences",
    ),
    ("bench --keys 10 --load --ops 20 -c 2", "ops/s"),
    ("cache --database 2 --maxmemory 1GiB --policy allkeys-lru", "allkeys-lru"),
    ("cluster status", "have their 3 copies"),
    ("cluster members", "alive"),
    ("cluster nodes", "leads 1 voter"),
    ("cluster ring", "127.0.0.1"),
    // The servers' random ids decide whether anything would move.
    ("cluster plan rebalance", "share now"),
    ("cluster rebalance", "levelled"),
    ("cluster spread", "placed by zones"),
    ("cluster shrink server- 3", "no server is surplus"),
    ("cluster raise-level", "the format level rises"),
    ("cluster close --no-wait", "the site is closed"),
    ("cluster open", "the site is open"),
    ("cluster pin 9", "database 9 is pinned"),
    ("cluster unpin 9", "database 9 is spread"),
    ("app add shop --queue", "rediss://shop:rca_"),
    ("app set shop --maxmemory 2GiB", "at most 2 GiB"),
    ("app apply shop --databases 2", "2 databases"),
    ("app password shop", "rediss://shop:rca_"),
    ("put --app shop a:2 own", "stored a:2"),
    ("app list", "pinned"),
    ("app show shop", "2 passwords"),
    ("app close shop", "shop is closed"),
    ("app open shop", "shop is open"),
    ("app add next --store --databases 2", "next is ready"),
    ("app swap shop next", "have swapped"),
    ("app remove next --yes", "next is removed"),
    ("app remove shop --yes", "shop is removed"),
    ("cluster recover", "slot"),
    ("cluster verify", "all copies are whole and equal"),
    ("cluster discard THIRD", "nothing to discard"),
    ("cluster join THIRD", "joins"),
    ("cluster health --settled --wait 50", "have their 3 copies\n"),
    ("cluster leave THIRD", "leaves the ring"),
];

fn kvclient(secrets: &Secrets, cluster: &Cluster, words: &str) -> Command {
    let words = words
        .replace("HOME/", &secrets.path(""))
        .replace("THIRD", &cluster.servers[2].address().to_string())
        .replace("REDIS", &format!("rediss://root:root%2Dword@{}", cluster.servers[0].address()));
    let tls = "--tls-ca certs/ca.pem --tls-cert certs/client.pem --tls-key certs/client.key";
    let mut command = secrets.command(&format!("kvclient {tls} --user root {words}"));
    command.env("RINGCASK_SERVERS", cluster.addresses().join(","));
    command
}

/// Returns the commands that a `--help` output lists.
fn listed(help: &Ended, before: &str) -> Vec<String> {
    let paragraphs = help.stdout.split("\n\n").filter(|it| it.starts_with("Commands"));
    let lines = paragraphs.flat_map(|paragraph| paragraph.lines().skip(1));
    let names = lines.filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help").map(|name| format!("{before}{name}")).collect()
}

#[test]
fn every_command_of_kvclient_works_with_tls_and_users() {
    let secrets = Secrets::new(&[]);
    let flags = secrets.flags("TLS USERS SECRET --tls-client-certs");
    let cluster = Setup::steady(3).with_all(flags).with_clients(secrets.config()).start();
    let kvclient = |words: &str| kvclient(&secrets, &cluster, words);

    let typed = b"ping\nput p:1 a b --ttl 100s\nput p:2 c\nkeys p:\nttl p:2\nexport p.jsonl --prefix p:1\ndelete p:1\ndelete p:2\n";
    let piped = run_fed(&mut kvclient(""), typed).succeeded();
    assert!(
        piped.stdout.contains("\np:1 p:2\nnever expires\nexported 1 record to p.jsonl\n"),
        "{piped:?}"
    );
    assert!(
        fs::read_to_string(secrets.path("p.jsonl"))
            .unwrap()
            .contains(r#""value":"a b","expires_at""#)
    );

    let watch = "timeout -s INT 50 \"$@\" | grep -m 1 'have their 3 copies'";
    let (inner, mut shell) = (kvclient("cluster watch"), secrets.command("sh -c"));
    shell.args([watch, "sh"]).arg(inner.get_program()).args(inner.get_args());
    shell.env("RINGCASK_PASSWORD", "root-word");
    run(shell.env("RINGCASK_SERVERS", &cluster.addresses()[0])).succeeded();

    let mut left: BTreeSet<String> =
        listed(&run(&mut kvclient("--help")), "").into_iter().collect();
    left.extend(listed(&run(&mut kvclient("cluster --help")), "cluster "));
    left.extend(listed(&run(&mut kvclient("app --help")), "app "));
    // `Secrets` has already run the first two commands, and the `remotes` tests run the third. None
    // of these needs a server.
    left.retain(|name| !["local", "passwd", "fetch", "cluster watch"].contains(&name.as_str()));
    assert!(left.len() > 20, "{left:?}");
    for (words, said) in SCRIPT {
        let ended = run(&mut kvclient(words));
        assert!(
            ended.code() == 0 && (ended.stdout.clone() + &ended.stderr).contains(said),
            "{words}: {ended:?}"
        );
        left.retain(|name| !format!("{words} ").starts_with(&format!("{name} ")));
    }
    // The only node cannot be removed. `cluster_script` removes one of three.
    let refused = run(&mut kvclient("cluster remove-node nobody"));
    assert!(refused.code() == 1 && refused.stderr.contains("refused: nobody: "), "{refused:?}");
    left.remove("cluster remove-node");
    assert!(left.is_empty(), "not tried: {left:?}");
}

#[test]
fn a_user_with_a_prefix_lists_and_exports_its_keys_and_a_file_keeps_its_mode() {
    let secrets = Secrets::new(&["shop read=cart:"]);
    let server = secrets.server("TLS USERS");
    let kvclient = |user: &str, words: &str| {
        let line =
            format!("kvclient -s {} --tls-ca certs/ca.pem --user {user} {words}", server.address());
        run(secrets.command(&line).env("RINGCASK_PASSWORD", format!("{user}-word")))
    };
    kvclient("root", "put secret 1").succeeded();
    kvclient("root", "export plain").succeeded();
    kvclient("root", "put cart:1 apples --ttl 60m").succeeded();
    assert_eq!(kvclient("shop", "keys").succeeded().stdout, "cart:1\n");
    let seconds: u32 = kvclient("shop", "ttl cart:1").succeeded().stdout.trim().parse().unwrap();
    assert!((3000..=3600).contains(&seconds), "{seconds}");
    assert_eq!(
        [kvclient("shop", "ttl secret").code(), kvclient("shop", "ttl cart:2").code()],
        [1, 1]
    );
    let file = secrets.path("plain");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
    kvclient("shop", "export plain --format csv --prefix cart:").succeeded();
    assert_eq!(fs::read_to_string(&file).unwrap().lines().count(), 2);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);

    assert_eq!(kvclient("nobody", "ping").code(), 1);
    let info = kvclient("root", "info").stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(figure(&format!("info_success {info}"), "logins_refused"), 1);
    until_logged(&server, "the quotation marks are part of the prefix", || {
        secrets.edit_users(|text| text.replace("read=cart:", "read=\"cart:\""));
    });
    let refused = run_fed(&mut secrets.command("kvclient passwd users ann write='a'"), b"word\n");
    assert!(refused.code() == 1 && refused.stderr.contains("quotation marks"), "{refused:?}");
}
