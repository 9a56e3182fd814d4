//! Tests that a cluster's backup never contains half a transaction, and that votes which stay open
//! are reported.

use harness::line::stated;
use harness::oracle::End;
use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually, eventually_some, figure, folder, kvclient};
use rustix::process::Signal;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

const ACCOUNT_COUNT: usize = 100;
const CLIENT_COUNT: usize = 9;

const TRANSFER: &str = "redis.call('decrby', KEYS[1], ARGV[1]) \
    return {redis.call('incrby', KEYS[2], ARGV[1])}";

/// Clients that move money between accounts, whose balances begin at zero.
#[derive(Debug, Default)]
pub(crate) struct Bank {
    done_count: AtomicU64,
    is_over: AtomicBool,
}

impl Bank {
    /// Moves money by `MULTI` and by script until the bank stops. Returns the error replies.
    fn transfer(&self, address: SocketAddr, seed: usize) -> Vec<String> {
        let (mut client, mut rng) = (Resp::connect(address), fastrand::Rng::with_seed(seed as u64));
        let mut errors = Vec::new();
        while !self.is_over.load(Ordering::Relaxed) {
            let [from, to] = [(); 2].map(|()| format!("account{}", rng.usize(..ACCOUNT_COUNT)));
            let amount = rng.u32(1..1_000_000).to_string();
            let reply = if rng.bool() {
                client.ask(&["EVAL", TRANSFER, "2", &from, &to, &amount])
            } else {
                client.ask(&["MULTI"]);
                client.ask(&["DECRBY", &from, &amount]);
                client.ask(&["INCRBY", &to, &amount]);
                client.ask(&["EXEC"])
            };
            match reply.starts_with(b"*") {
                true => _ = self.done_count.fetch_add(1, Ordering::Relaxed),
                false => errors.push(String::from_utf8_lossy(&reply).into_owned()),
            }
        }
        errors
    }

    pub(crate) fn wait_for_transfers(&self) {
        let enough = self.done_count.load(Ordering::Relaxed) + 50;
        eventually("money moves", || self.done_count.load(Ordering::Relaxed) >= enough);
    }

    /// Runs `work` while clients at these addresses move money. Returns their errors.
    pub(crate) fn serve_while(addresses: &[SocketAddr], work: impl FnOnce(&Self)) -> Vec<String> {
        let bank = &Self::default();
        thread::scope(|scope| {
            let end = End(&bank.is_over);
            let clients = addresses.iter().cycle().zip(0..CLIENT_COUNT);
            let clients: Vec<_> =
                clients.map(|(at, seed)| scope.spawn(move || bank.transfer(*at, seed))).collect();
            work(bank);
            drop(end);
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        })
    }
}

pub(crate) fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster.servers.iter().map(Server::address).collect()
}

/// Restores a backup, and returns the balances in it.
pub(crate) fn balances(backup: &Path) -> Vec<i64> {
    let server = Server::start(&["--sync", "never"]);
    kvclient(&server, &["restore", "--cluster", backup.to_str().unwrap()]).succeeded();
    balances_at(&server)
}

/// Returns the balances at a server. It reads them with `INCRBY`, so it also writes each one.
pub(crate) fn balances_at(server: &Server) -> Vec<i64> {
    let mut client = Resp::connect(server.address());
    (0..ACCOUNT_COUNT).map(|n| client.number(&format!("INCRBY account{n} 0")).unwrap()).collect()
}

#[test]
fn a_backup_pulled_from_a_busy_bank_has_the_same_total_after_all_folders_are_deleted_r75() {
    let mut cluster = Setup::steady(3).with_ecs(&["--replicas", "2"]).start();
    let home = folder();
    let backups = ["first", "second"].map(|name| home.path().join(name));
    Bank::serve_while(&addresses(&cluster), |bank| {
        for backup in &backups {
            bank.wait_for_transfers();
            let words = ["backup", "--to", backup.to_str().unwrap()];
            let said = kvclient(&cluster.servers[0], &words).succeeded().stderr;
            assert!(said.starts_with("saved "), "{said}");
        }
    });
    for server in &mut cluster.servers {
        server.kill();
        std::fs::remove_dir_all(server.dir()).unwrap();
    }
    for backup in &backups {
        let balances = balances(backup);
        assert!(balances.iter().any(|balance| *balance != 0));
        assert_eq!(balances.iter().sum::<i64>(), 0, "{}", backup.display());
    }
}

#[test]
fn a_pause_times_out_and_a_copy_with_a_vote_since_its_mark_is_not_exact_r49() {
    let (mut cluster, home) = (Setup::of(1).with_ecs(&["--replicas", "1"]).start(), folder());
    let (server, path) = (&cluster.servers[0], home.path().join("never"));
    let keys: Vec<_> = (0..ACCOUNT_COUNT).map(|n| format!("account{n} 1")).collect();
    let (mut line, mut redis) = (server.connect(), Resp::connect(server.address()));
    assert_eq!(line.ask(&stated(&format!("cut prepare {path:?}"))), "cut_success null");
    let mut whole_count = |meanwhile: &mut dyn FnMut()| {
        for step in ["cut pause", "cut mark", "cut seal"] {
            assert_eq!(line.ask(step), "cut_success null");
        }
        meanwhile();
        line.ask("cut check").matches(',').count() + 1
    };
    let mut write = || {
        assert_eq!(redis.words(&format!("MSET {}", keys.join(" "))), "+OK\r\n");
        eventually("it is resolved", || figure(&server.ask("info"), "votes_open") == 0);
    };
    assert_eq!(whole_count(&mut write), 4096 / 16, "only the home slot has not voted");
    assert_eq!(whole_count(&mut || {}), 4096);
    assert_eq!(line.ask("cut seal"), "error the next step was link or pause");
    assert!(!path.exists());
    let prepare = stated(&format!("cut prepare {path:?}"));
    assert_eq!(line.ask(&prepare), "cut_success null");
    assert_eq!(server.ask(&prepare), "error another backup of the cluster is under way");
    drop(line);
    let mut line = server.connect();
    eventually("it ends with its connection", || line.ask(&prepare) == "cut_success null");
    assert!(line.ask(&format!("backup {}", path.display())).starts_with("backup_success"));
    eventually("that has ended it", || line.ask(&prepare) == "cut_success null");
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
}

#[test]
fn a_vote_that_stays_open_is_reported_and_no_backup_or_restore_accepts_it_r49() {
    let setup = Setup::of(2).with_ecs(&["--replicas", "1", "--rejoin-grace-ms", "600000"]);
    let (cluster, home) = (setup.start(), folder());
    let [server, other] = &cluster.servers[..] else { unreachable!() };
    let backup = home.path().to_str().unwrap();
    let copy = |server: &Server, name| {
        assert!(server.ask(&format!("backup {backup}/{name}")).starts_with("backup_success"));
    };
    copy(other, "other");
    let (keys, mut line, mut numbers) = (cluster.keys(), server.connect(), 1..);
    let commit_count = || figure(&other.ask("info"), "transactions_committed");
    // Pause the other server while it is the home slot's primary for a transaction. The home is the
    // slot of the first key.
    eventually("a vote stays open", || {
        other.signal(Signal::CONT);
        let before = commit_count();
        let txn = |number| format!("txn id=7:{number} put {} a put {} b\n", keys[1], keys[0]);
        line.send(numbers.by_ref().take(100).map(txn).collect::<String>());
        eventually("transactions commit", || commit_count() > before);
        other.pause();
        eventually_some("the votes end or stay", || {
            let info = server.ask("info");
            let is_stuck = figure(&info, "votes_stuck") > 0;
            (is_stuck || figure(&info, "votes_open") == 0).then_some(is_stuck)
        })
    });
    eventually("the status names it", || {
        cluster.status().hints.iter().any(|hint| hint.contains("votes of transactions stay open"))
    });
    copy(server, "server");
    let restored = kvclient(&Server::start(&[]), &["restore", "--cluster", backup]);
    assert!(restored.code() == 1 && restored.stderr.contains("half a transaction"), "{restored:?}");
    let failed = kvclient(server, &["backup", "--cluster", &format!("{backup}/new")]);
    assert!(failed.code() == 1 && failed.stderr.contains("8 tries"), "{failed:?}");
    assert!(!home.path().join("new").exists());
    other.signal(Signal::CONT);
    eventually("it ends", || figure(&server.ask("info"), "votes_open") == 0);
}
