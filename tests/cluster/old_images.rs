//! Tests a server that starts from an old image of its folder, as after a virtual machine is
//! restored. Its stale copies must not replace newer ones. `differing_copies` covers the case in
//! which they accept writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use bitcask::{Config, Lsn, SlotId, Store};
use cluster::coordinator::ServerStatus;
use harness::cluster::SLOT_COUNT;
use harness::resp::Resp;
use harness::{
    Cluster, Launch, Server, Setup, copies, eventually, eventually_some, figure, folder, kvclient,
    records, run,
};
use rustix::process::Signal;
use tempfile::TempDir;

use super::damage::slot_of;
use super::known_data::{Data, Round};

/// The index of the server that is restored.
pub(super) const RESTORED: usize = 0;

/// A rejoin timeout that expires during a test.
pub(super) const SHORT_GRACE: [&str; 1] = ["--rejoin-grace-ms=1000"];

/// A rejoin timeout that never expires during a test.
pub(super) const LONG_GRACE: [&str; 1] = ["--rejoin-grace-ms=600000"];

/// A flag that lets a server accept writes alone, and stay the only member after the others have
/// stopped.
pub(super) const ONE_COPY: [&str; 1] = ["--min-copies=1"];

/// Longer than a server with the default timeouts takes to remove two silent members.
const FAILOVER: Duration = Duration::from_secs(3);

/// Returns a copy of a running server's folder.
pub(super) fn take_image(server: &Server) -> TempDir {
    let image = folder();
    server.pause();
    run(Command::new("cp").arg("-a").arg(server.dir()).arg(image.path().join("data"))).succeeded();
    server.signal(Signal::CONT);
    image
}

/// Replaces a stopped server's folder with `image`, and restarts the server.
pub(super) fn start_on_image(server: &mut Server, image: &TempDir) {
    fs::remove_dir_all(server.dir()).unwrap();
    fs::rename(image.path().join("data"), server.dir()).unwrap();
    server.start_again();
}

/// Makes a server store its commit points, by taking a backup. Only stored commit points show after
/// a restart that the server is ahead.
pub(super) fn store_commit_points(server: &Server) {
    let home = folder();
    let reply = server.ask(&format!("backup {}", home.path().join("backup").display()));
    assert!(reply.starts_with("backup_success"), "{reply}");
}

/// Returns the folders in which a server has set its files aside.
fn folders_aside(server: &Server) -> Vec<PathBuf> {
    let entries = fs::read_dir(server.dir()).unwrap().map(Result::unwrap);
    let aside = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("aside-"));
    aside.map(|entry| entry.path()).collect()
}

/// A cluster, and an image of one server's folder that lacks the last round of writes.
pub(super) struct Imaged {
    pub(super) cluster: Cluster,
    image: TempDir,
    /// The data in the image.
    pub(super) old: Data,
    /// The data after all acknowledged writes.
    pub(super) new: Data,
}

impl Imaged {
    pub(super) fn start(setup: Setup) -> Self {
        let cluster = setup.start();
        let server = &cluster.servers[RESTORED];
        let old = Data::default().write(Round::Old, server);
        cluster.wait_until_level();
        let image = take_image(server);
        let new = old.write(Round::New, server);
        cluster.wait_until_level();
        Self { cluster, image, old, new }
    }

    /// Kills all servers at the same time, so that none can ask for another's removal.
    pub(super) fn kill_all(&mut self) {
        self.cluster.servers.iter().for_each(|server| server.signal(Signal::STOP));
        self.cluster.servers.iter_mut().for_each(Server::kill);
    }

    /// Restarts the stopped server on the image of its folder.
    fn restore(&mut self) {
        start_on_image(&mut self.cluster.servers[RESTORED], &self.image);
    }

    /// Kills all servers, restarts one on the image, and waits until it serves its old data alone.
    pub(super) fn serve_image_alone(&mut self) {
        self.cluster.servers.iter().for_each(store_commit_points);
        self.kill_all();
        self.restore();
        let server = &self.cluster.servers[RESTORED];
        eventually("the image serves alone", || {
            self.cluster.status().slots.without_backup == usize::from(SLOT_COUNT)
        });
        self.old.assert_served(server);
    }

    /// Restarts all stopped servers at once.
    pub(super) fn start_others(&mut self) {
        thread::scope(|scope| {
            for server in self.cluster.servers.iter_mut().filter(|server| !server.is_running()) {
                scope.spawn(|| server.start_again());
            }
        });
    }

    /// Restarts one server on the image, and the others `delay` later. Asserts that no old value is
    /// served meanwhile.
    fn restore_before_others(&mut self, delay: Duration) {
        let began_at = Instant::now();
        self.restore();
        let (restored, others) = self.cluster.servers.split_at_mut(RESTORED + 1);
        thread::scope(|scope| {
            let start_later = |server: &mut Server| {
                eventually("the others are due", || began_at.elapsed() >= delay);
                server.start_again();
            };
            let starts: Vec<_> =
                others.iter_mut().map(|server| scope.spawn(move || start_later(server))).collect();
            eventually("the others have started", || {
                self.new.assert_nothing_else_is_served(&restored[RESTORED]);
                starts.iter().all(|start| start.is_finished())
            });
        });
    }

    /// Asserts that no old value is served until the cluster is healthy, and that no copy contains
    /// one afterwards.
    fn assert_image_loses(&mut self) {
        eventually("all slots have their copies", || {
            self.cluster.running().for_each(|it| self.new.assert_nothing_else_is_served(it));
            let status = self.cluster.status();
            let is_back = |server: &Server| {
                let address = server.address().to_string();
                status.servers.iter().any(|it| it.address == address && it.is_seen)
                    && figure(&server.ask("info"), "slots_readable") == u64::from(SLOT_COUNT)
            };
            status.slots.complete == usize::from(SLOT_COUNT) && self.cluster.running().all(is_back)
        });
        self.new.assert_in_all_copies(&mut self.cluster);
    }

    /// Asserts that no server has set its files aside.
    fn assert_nothing_is_aside(&self) {
        for server in &self.cluster.servers {
            assert_eq!(
                folders_aside(server),
                [""; 0].map(PathBuf::from),
                "no history was replaced"
            );
        }
    }

    /// Asserts that the restored server has set the image aside in exactly one folder. The server
    /// must be stopped.
    fn assert_image_is_aside(&self) {
        let folders = folders_aside(&self.cluster.servers[RESTORED]);
        assert_eq!(folders.len(), 1, "{folders:?}");
        self.old.assert_strings_in(&records::open(&folders[0]).unwrap(), |_| true);
    }
}

#[test]
fn an_old_image_that_starts_8_s_before_the_others_serves_nothing_old_r100() {
    let mut imaged = Imaged::start(Setup::of(3));
    imaged.kill_all();
    imaged.restore_before_others(Duration::from_secs(8));
    imaged.assert_image_loses();
}

#[test]
fn an_old_image_of_the_only_member_serves_nothing_old_r101() {
    let mut imaged = Imaged::start(Setup::of(3).with_ecs(&LONG_GRACE).with_ecs(&ONE_COPY));
    for server in imaged.cluster.servers.iter_mut().rev() {
        assert_eq!(server.terminate().code(), Some(0));
    }
    assert_eq!(imaged.cluster.status().slots.without_backup, usize::from(SLOT_COUNT));
    // The ECS must remember across a restart which members the slots have lost.
    imaged.cluster.ecs.kill();
    imaged.cluster.ecs.start_again();
    imaged.restore_before_others(FAILOVER);
    imaged.assert_image_loses();
}

#[test]
fn an_old_image_that_returns_after_its_removal_catches_up_r100() {
    let mut imaged = Imaged::start(Setup::of(3).with_ecs(&LONG_GRACE));
    imaged.cluster.servers[RESTORED].kill();
    eventually("the server is removed", || {
        imaged.cluster.status().slots.short_of_copies == usize::from(SLOT_COUNT)
    });
    imaged.restore();
    imaged.assert_image_loses();
    imaged.assert_nothing_is_aside();
}

#[test]
fn an_old_image_that_returns_as_a_member_catches_up_r100() {
    let mut imaged = Imaged::start(Setup::steady(3).with_ecs(&LONG_GRACE));
    imaged.cluster.servers[RESTORED].kill();
    imaged.restore();
    let server = &imaged.cluster.servers[RESTORED];
    eventually("the member resigns", || {
        imaged.new.assert_nothing_else_is_served(server);
        server.log().contains("this server lacks acknowledged writes")
    });
    imaged.assert_image_loses();
    imaged.assert_nothing_is_aside();
}

#[test]
fn an_old_image_that_has_served_alone_without_a_write_is_replaced_r101() {
    let mut imaged = Imaged::start(Setup::of(3).with_ecs(&SHORT_GRACE));
    imaged.serve_image_alone();
    imaged.start_others();
    imaged.new.assert_in_all_copies(&mut imaged.cluster);
    imaged.assert_image_is_aside();
}

/// Returns two values of `balance` in a stopped server's folder: the one that is known to be
/// committed, and the newest.
fn balances_in(dir: &Path) -> [String; 2] {
    let copy = folder();
    records::copy_files(dir, copy.path()).unwrap();
    let store = records::open(copy.path()).unwrap();
    let slot = SlotId::new(slot_of("balance")).unwrap();
    let committed = store.record(slot, b"balance").unwrap().unwrap().value;
    let (_, newest) = records::read(&store, slot).unwrap().remove(&b"balance"[..]).unwrap();
    [committed.unwrap(), newest].map(|value| String::from_utf8(value).unwrap())
}

fn set_balance(server: &Server, value: &str) {
    let request = format!("SET balance {value}");
    eventually(&request, || Resp::connect(server.address()).last_of(&request) == "+OK");
}

fn wait_for_balance(server: &Server, value: &str) {
    eventually(&format!("the balance is {value}"), || {
        Resp::connect(server.address()).last_of("GET balance") == value
    });
}

/// Returns a cluster whose first server serves alone, on an image with the balance `100`. The other
/// servers are stopped, and hold the acknowledged balance `spent` only as a pending record.
fn serving_image_without_last_write(ecs_flags: &[&str]) -> Cluster {
    // Servers store their commit points once a second, so the kill may come too late. Retry in that
    // case.
    let (mut cluster, image) = eventually_some("no commit point shows the last write", || {
        let mut cluster = Setup::of(3).with_ecs(&SHORT_GRACE).with_ecs(ecs_flags).start();
        cluster.wait_until_settled();
        set_balance(&cluster.servers[RESTORED], "100");
        cluster.wait_until_level();
        cluster.servers.iter().for_each(store_commit_points);
        let image = take_image(&cluster.servers[RESTORED]);
        set_balance(&cluster.servers[RESTORED], "spent");
        cluster.servers.iter().for_each(|server| server.signal(Signal::STOP));
        cluster.servers.iter_mut().for_each(Server::kill);

        // Also retry if, on a busy machine, the cluster has removed the paused server.
        let has_all_copies = cluster.status().slots.complete == usize::from(SLOT_COUNT);
        let is_pending = |server: &Server| balances_in(server.dir()) == ["100", "spent"];
        (has_all_copies && cluster.servers[1..].iter().all(is_pending)).then_some((cluster, image))
    });
    start_on_image(&mut cluster.servers[RESTORED], &image);
    eventually("the image is the only member", || {
        cluster.status().slots.without_backup == usize::from(SLOT_COUNT)
    });
    wait_for_balance(&cluster.servers[RESTORED], "100");
    cluster
}

/// Starts the other servers. Asserts that each sets the last write aside, and that health names
/// their folders.
fn assert_last_write_is_set_aside(cluster: &mut Cluster) {
    cluster.servers[1..].iter_mut().for_each(Server::start_again);
    let health = || {
        let args = ["cluster", "health", "--settled", "--wait", "150"];
        kvclient(&cluster.servers[RESTORED], &args).succeeded().stdout
    };
    health();
    for server in &cluster.servers[1..] {
        let folder = folders_aside(server).into_iter().min().expect("the files are set aside");
        assert_eq!(balances_in(&folder)[1], "spent");
        let name = folder.file_name().unwrap().display();
        let clause = format!("but {} keeps writes in {name}", server.address());
        eventually("health names the folder", || health().contains(&clause));
    }
}

#[test]
fn the_last_write_that_an_image_lacks_is_served_again_when_the_others_return_r181() {
    let mut cluster = serving_image_without_last_write(&[]);
    assert_last_write_is_set_aside(&mut cluster);
    for server in &cluster.servers {
        wait_for_balance(server, "spent");
    }
    copies::assert_equal(&mut cluster);
}

#[test]
fn the_last_write_that_an_image_lacks_stays_set_aside_if_the_slot_has_a_later_write_r180() {
    let mut cluster = serving_image_without_last_write(&ONE_COPY);
    set_balance(&cluster.servers[RESTORED], "later");
    assert_last_write_is_set_aside(&mut cluster);
    for server in &cluster.servers {
        wait_for_balance(server, "later");
    }
    copies::assert_equal(&mut cluster);
}

/// Restarts the first two servers together, with an additional flag.
fn restart_first_two(cluster: &mut Cluster, flag: &str) {
    let launch = cluster.launch().with_flags([flag.to_owned()]);
    cluster.servers[..2].iter().for_each(|server| server.signal(Signal::STOP));
    cluster.servers[..2].iter_mut().for_each(Server::kill);
    cluster.servers[..2].iter_mut().for_each(|server| server.start_again_as(launch.clone()));
    cluster.wait_until_level();
}

#[test]
fn an_image_from_the_middle_of_a_first_copy_replaces_no_whole_copy_r101() {
    let mut cluster = Setup::of(2).with_ecs(&SHORT_GRACE).start();
    let old = Data::default().write(Round::Old, &cluster.servers[RESTORED]);
    let padding = "x".repeat(16 << 10);
    for number in 0..512 {
        let request = format!("put padding{number} {padding}");
        eventually("the padding is stored", || {
            cluster.running().any(|server| server.ask(&request).starts_with("put_"))
        });
    }
    store_commit_points(&cluster.servers[RESTORED]);
    let image = take_image(&cluster.servers[RESTORED]);
    // The slots are copied one after another, which takes a minute at this rate.
    restart_first_two(&mut cluster, "--move-rate=64KiB");
    let joined = cluster.start_server(Launch::new(&[]));
    eventually("the third server has finished some slots, and copies others", || {
        let status = cluster.status();
        let address = cluster.servers[joined].address().to_string();
        let is_midway = |it: &ServerStatus| it.primary + it.backup > 0 && it.learner > 0;
        status.servers.iter().any(|it| it.address == address && is_midway(it))
    });
    let new = old.write(Round::New, &cluster.servers[RESTORED]);
    store_commit_points(&cluster.servers[joined]);
    let unfinished = take_image(&cluster.servers[joined]);
    restart_first_two(&mut cluster, "--move-rate=64MiB");

    let mut imaged = Imaged { cluster, image, old, new };
    imaged.serve_image_alone();
    let server = &mut imaged.cluster.servers[joined];
    start_on_image(server, &unfinished);
    eventually("its copies with holes are ahead, and do not take over", || {
        let has_given_way = imaged.cluster.servers[RESTORED].log().contains("with a better copy");
        has_given_way && !imaged.cluster.status().differences.is_empty()
    });
    imaged.start_others();
    imaged.new.assert_in_all_copies(&mut imaged.cluster);
    imaged.assert_image_is_aside();
}

#[test]
fn a_new_member_has_stored_its_commit_points_before_a_kill_even_with_sync_never_r20() {
    let mut cluster = Setup::steady(1).with_servers(&["--sync", "never"]).start();
    Data::default().write(Round::Old, &cluster.servers[0]);
    let joined = cluster.start_server(Launch::new(&[]));
    cluster.wait_until_level();
    cluster.servers[joined].kill();

    let (store, _) = Store::open(cluster.servers[joined].dir(), Config::default()).unwrap();
    for slot in (0..SLOT_COUNT).map(|index| SlotId::new(index).unwrap()) {
        assert!(store.commit_point(slot) > Some(Lsn(0)), "{slot:?} looks unfinished");
    }
}
