//! Tests that a backup is either a consistent snapshot (R128) or fails (R154).

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use cluster::Level;
use harness::line::stated;
use harness::oracle::End;
use harness::resp::Resp;
use harness::{Cluster, Launch, Server, Setup, eventually, run};

use super::site::{FLAGS, Site, execute};

/// How long a pause and its release are delayed on the way to a late server. The first attempt does
/// not wait that long.
const DELAY: Duration = Duration::from_millis(70);

/// The bytes that follow the length at the start of a pause frame or a release frame.
const RESTORE_POINT_TAG: &[u8] = b"\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";

/// The number of writes that are acknowledged before a late server receives a step of the backup.
const WRITES_PER_STEP: usize = 20;

const NO_SNAPSHOT: &str = "8 tries found no snapshot";

/// A relay in front of a server. It records the steps of a backup, and can delay them.
struct Relay {
    address: SocketAddr,
    target: OnceLock<SocketAddr>,
    /// The first words of the steps, such as `cut hold`.
    steps: Mutex<Vec<String>>,
    is_late: AtomicBool,
    /// Whether the relay corrupts the requests for restore points, so that a backup gets none.
    spoils_restore_points: AtomicBool,
    /// How many writes the test's client has made.
    write_count: Arc<AtomicUsize>,
}

impl Relay {
    fn start(write_count: &Arc<AtomicUsize>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Arc::new(Self {
            address: listener.local_addr().unwrap(),
            target: OnceLock::new(),
            steps: Mutex::default(),
            is_late: AtomicBool::new(false),
            spoils_restore_points: AtomicBool::new(false),
            write_count: Arc::clone(write_count),
        });
        let own = Arc::clone(&relay);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(own.target.wait()) else { continue };
                let ends = [near.try_clone().unwrap(), far.try_clone().unwrap()];
                let own = Arc::clone(&own);
                thread::spawn(move || pass(ends, |bytes| own.hear(bytes)));
                thread::spawn(move || pass([far, near], |_| {}));
            }
        });
        relay
    }

    /// Inspects, and may change or delay, bytes on their way to the server.
    fn hear(&self, bytes: &mut [u8]) {
        let is_late = self.is_late.load(Ordering::Relaxed);
        let statement_len = bytes.len() - Level::split_statement(bytes).1.len();
        let bytes = &mut bytes[statement_len..];
        if bytes.starts_with(b"history ") && self.spoils_restore_points.load(Ordering::Relaxed) {
            bytes[0] = b'm';
        }
        if bytes.starts_with(b"cut ") || bytes.starts_with(b"history ") {
            let line = String::from_utf8_lossy(bytes);
            let words: Vec<_> = line.split_whitespace().take(2).collect();
            self.steps.lock().unwrap().push(words.join(" "));
            if is_late {
                await_writes(&self.write_count);
            }
        } else if is_late
            && bytes.windows(RESTORE_POINT_TAG.len()).any(|it| it == RESTORE_POINT_TAG)
        {
            wait_out(DELAY);
        }
    }

    fn count(&self, step: &str) -> usize {
        self.steps.lock().unwrap().iter().filter(|it| it.starts_with(step)).count()
    }
}

fn pass([mut from, mut to]: [TcpStream; 2], hear: impl Fn(&mut [u8])) {
    to.set_nodelay(true).unwrap_or_default();
    let mut bytes = vec![0; 64 << 10];
    while let Ok(len @ 1..) = from.read(&mut bytes) {
        hear(&mut bytes[..len]);
        if to.write_all(&bytes[..len]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).unwrap_or_default();
}

fn wait_out(delay: Duration) {
    thread::sleep(delay);
}

fn await_writes(write_count: &AtomicUsize) {
    let enough = write_count.load(Ordering::Relaxed) + WRITES_PER_STEP;
    eventually("the client writes", || write_count.load(Ordering::Relaxed) >= enough);
}

/// Starts a cluster whose servers are all behind relays, which the harness does not know.
fn start_relayed(setup: Setup, relays: &[Arc<Relay>]) -> Cluster {
    let mut cluster = setup.with_servers(&FLAGS).start_only();
    for relay in relays {
        let index = cluster.start_server(Launch::new(&["--advertise", &relay.address.to_string()]));
        relay.target.set(cluster.servers[index].address()).unwrap();
    }
    eventually("all servers lead slots", || {
        let status = cluster.status();
        let primary_count = status.servers.iter().filter(|server| server.primary > 0).count();
        primary_count == relays.len() && status.slots.complete == 16 && status.moves.is_empty()
    });
    cluster
}

/// Makes a backup with the option `how` while a client writes keys one after another, and one
/// server receives each step late. Checks that the backup contains a prefix of these writes, and
/// returns the servers' relays.
fn back_up_with_late_server(setup: Setup, server_count: usize, how: &str) -> Vec<Arc<Relay>> {
    back_up_while_writing(setup, server_count, how, |_| ())
}

/// Like `back_up_with_late_server`, but first calls `prepare` with the cluster. Its result is kept
/// until the end.
fn back_up_while_writing<T>(
    setup: Setup,
    server_count: usize,
    how: &str,
    prepare: impl FnOnce(&Cluster) -> T,
) -> Vec<Arc<Relay>> {
    let write_count = Arc::new(AtomicUsize::new(0));
    let relays: Vec<_> = (0..server_count).map(|_| Relay::start(&write_count)).collect();
    let cluster = start_relayed(setup, &relays);
    let server = &cluster.servers[0];
    let _prepared = prepare(&cluster);
    // The first restore point is requested from the server with the lowest address.
    let late = relays.iter().max_by_key(|relay| relay.address.to_string()).unwrap();
    late.is_late.store(true, Ordering::Relaxed);

    let site = Site::new();
    let is_over = AtomicBool::new(false);
    let earlier_count = thread::scope(|scope| {
        let _end = End(&is_over);
        scope.spawn(|| {
            let mut redis = Resp::connect(server.address());
            for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                assert_eq!(redis.last_of(&format!("SET k{number} v")), "+OK");
                write_count.fetch_add(1, Ordering::Relaxed);
            }
        });
        await_writes(&write_count);
        let earlier_count = write_count.load(Ordering::Relaxed);
        site.run(server, &format!("backup {how} {}", site.path("file").display()));
        earlier_count
    });
    drop(cluster);

    let target = &Server::start(&FLAGS);
    site.run(target, "restore --cluster file");
    let keys = Resp::connect(target.address()).words("KEYS *");
    let numbers = keys.lines().filter_map(|line| line.strip_prefix('k')?.parse().ok());
    let mut numbers: Vec<usize> = numbers.collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..numbers.len()), "{numbers:?}");
    assert!((earlier_count..write_count.load(Ordering::Relaxed)).contains(&numbers.len()));
    relays
}

fn assert_all_are_read_at_one_moment(server_count: usize) {
    let relays = back_up_with_late_server(Setup::steady(0), server_count, "--to");
    assert!(relays.iter().all(|it| it.count("cut values") > 0));
    let try_count: usize = relays.iter().map(|relay| relay.count("history ")).sum();
    assert!(try_count > 1, "the first pause is too short for the late server");
}

#[test]
fn a_backup_of_three_servers_is_consistent_and_reads_from_all_although_one_is_late_r128() {
    assert_all_are_read_at_one_moment(3);
}

#[test]
fn a_backup_of_six_servers_is_consistent_and_reads_from_all_although_one_is_late_r128() {
    assert_all_are_read_at_one_moment(6);
}

#[test]
fn a_folder_backup_of_five_servers_is_consistent_although_one_is_late_r154() {
    let relays = back_up_with_late_server(Setup::steady(0), 5, "--cluster");
    assert!(relays.iter().all(|it| it.count("cut link") == 1));
}

#[test]
fn a_backup_of_five_servers_is_consistent_although_one_does_not_take_part_r154() {
    let relays = back_up_while_writing(Setup::steady(0), 5, "--to", |cluster| {
        let mut other_backup = cluster.servers[1].connect();
        assert_eq!(other_backup.ask(&stated("cut pull")), "cut_success null");
        other_backup
    });
    assert_eq!(relays[1].count("cut values"), 0);
}

#[test]
#[ignore = "heavy: waits for all tries"]
fn without_a_snapshot_backups_and_exports_fail_are_not_recorded_and_leave_no_file_r154() {
    let relays: Vec<_> = (0..3).map(|_| Relay::start(&Arc::default())).collect();
    let cluster = start_relayed(Setup::steady(0), &relays);
    relays.iter().for_each(|relay| relay.spoils_restore_points.store(true, Ordering::Relaxed));
    let server = &cluster.servers[0];
    execute(server, "SET k v");
    let site = Site::new();
    fs::write(site.path("all"), "good").unwrap();
    let folder = site.path("monday");
    for words in [
        "backup --to all",
        "backup --to -",
        &format!("backup --cluster {}", folder.display()),
        "export all --format rdb",
        "export all --format jsonl",
    ] {
        let ended = run(&mut site.command(server, words));
        assert!(ended.code() == 1 && ended.stderr.contains(NO_SNAPSHOT), "{words}: {ended:?}");
        assert_eq!(ended.stdout, "", "{words}");
        assert_eq!(fs::read(site.path("all")).unwrap(), b"good", "{words}");
        assert_eq!(fs::read_dir(site.path("")).unwrap().count(), 1, "{words}");
    }
    assert!(cluster.running().all(|server| server.ask("info").contains("last_backup_at_s none")));
}
