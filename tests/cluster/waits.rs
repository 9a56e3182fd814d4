//! Tests that a restarted server waits for the others, and that operators can see the wait (R114).

use harness::browser::Browser;
use harness::cluster::SLOT_COUNT;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Ended, Launch, Server, Setup, eventually, figure, kvclient};
use rustix::process::Signal;

use super::known_data::{Data, Round};
use super::old_images::{LONG_GRACE, SHORT_GRACE, start_on_image, take_image};

/// The index of the server that starts alone.
const SURVIVOR: usize = 2;

const SITES: [&str; 2] = ["--metrics-port=0", "--page-port=0"];

fn command(cluster: &Cluster, words: &[&str]) -> Ended {
    kvclient(&cluster.servers[SURVIVOR], &[&["cluster"], words].concat())
}

/// Kills all servers at the same time, and returns the addresses of all but the survivor.
fn kill_all(cluster: &mut Cluster) -> [String; 2] {
    let lost = [0, 1].map(|index| cluster.servers[index].address().to_string());
    cluster.servers.iter().for_each(|server| server.signal(Signal::STOP));
    cluster.servers.iter_mut().for_each(Server::kill);
    lost
}

/// Kills all servers, and restarts the survivor on an image from the middle of its first copy.
/// Returns the cluster and the lost servers' addresses.
fn start_unfinished_image(grace: &[&str]) -> (Cluster, [String; 2]) {
    // The copy takes half a minute at this rate.
    let slow = || Launch::new(&["--move-rate=64KiB"]);
    let setup = Setup::of(2).with_ecs(grace).with_ecs(&SITES);
    let mut cluster = setup.with_launch(0, slow()).with_launch(1, slow()).start();
    Data::default().write(Round::Old, &cluster.servers[0]);
    let mut client = cluster.client(DEADLINE);
    for number in 0..256 {
        assert!(client.put(format!("padding{number}").as_bytes(), &[b'v'; 16 << 10]).is_done());
    }
    cluster.start_server(Launch::new(&[]));
    let server = &cluster.servers[SURVIVOR];
    eventually("the copy has begun", || figure(&server.ask("info"), "keys") > 0);
    let image = take_image(server);

    for index in 0..SURVIVOR {
        let launch = cluster.launch();
        assert_eq!(cluster.servers[index].terminate().code(), Some(0));
        cluster.servers[index].start_again_as(launch);
    }
    cluster.wait_until_level();
    let lost = kill_all(&mut cluster);
    start_on_image(&mut cluster.servers[SURVIVOR], &image);
    (cluster, lost)
}

/// Waits until the survivor is the only member of all slots, and reports that some wait for a
/// complete copy.
fn await_lone_wait(cluster: &Cluster) {
    eventually("the survivor has taken all slots, and waits", || {
        let status = cluster.status();
        status.slots.without_backup == usize::from(SLOT_COUNT)
            && status.waits.iter().map(|wait| &wait.reason).eq(["whole_copy"])
    });
}

fn await_service(cluster: &Cluster) {
    let survivor = &cluster.servers[SURVIVOR];
    eventually("all slots are served", || {
        figure(&survivor.ask("info"), "slots_writable") == u64::from(SLOT_COUNT)
            && command(cluster, &["health"]).code() == 1
    });
    assert_eq!(Resp::connect(survivor.address()).last_of("SET key1 new"), "+OK");
}

#[test]
fn slots_that_wait_for_a_whole_copy_are_unserved_and_the_last_leave_needs_confirmation_r114() {
    let (cluster, [first, last]) = start_unfinished_image(&SHORT_GRACE);
    await_lone_wait(&cluster);
    let monitors = site_of(&cluster.ecs, "monitors");
    eventually("health, the metric and `recover` count the slots that take no writes", || {
        let count = figure(&cluster.servers[SURVIVOR].ask("info"), "slots_unavailable");
        let [health, recover] = ["health", "recover"].map(|verb| command(&cluster, &[verb]));
        let sample = format!("\nringcask_cluster_slots_unserved {count}\n");
        (health.code(), recover.code()) == (2, 1)
            && format!("{health:?}").contains(&format!("{count} of 16 slots can be neither"))
            && recover.stderr.contains(&format!("{count} slots are not served"))
            && get(monitors, "/metrics").1.contains(&sample)
    });
    let hints = cluster.status().hints.join("\n");
    assert!(hints.contains("has unfinished copies of"), "{hints}");
    let page = format!("http://{}/", site_of(&cluster.ecs, "browsers"));
    if let Some(mut browser) = Browser::open(&page) {
        browser.wait_until("document.title.startsWith('Some data is not served now')");
    }

    command(&cluster, &["leave", &first]).succeeded();
    let asked = command(&cluster, &["leave", &last]);
    assert_eq!(asked.code(), 1);
    for words in ["last whole copy", "served from what is left", "--yes", &last] {
        assert!(asked.stderr.contains(words), "{asked:?}");
    }
    assert_eq!(command(&cluster, &["health"]).code(), 2);
    command(&cluster, &["leave", "--yes", &last]).succeeded();
    await_service(&cluster);
}

#[test]
fn recover_serves_the_unfinished_copies_even_within_the_rejoin_timeout_r114() {
    let (cluster, [first, last]) = start_unfinished_image(&LONG_GRACE);
    eventually("the survivor waits in all slots", || {
        let waits = cluster.status().waits;
        waits.iter().map(|wait| wait.slot_count).sum::<usize>() == usize::from(SLOT_COUNT)
    });
    let asked = command(&cluster, &["recover", &first, &last]);
    assert_eq!(asked.code(), 1);
    assert!(asked.stderr.contains("16 slots are served from what is left"), "{asked:?}");
    command(&cluster, &["recover", "--yes", &first, &last]).succeeded();
    await_service(&cluster);
}

#[test]
fn the_status_shows_the_rejoin_wait_which_ends_when_the_others_are_told_to_leave_r114() {
    let mut cluster = Setup::of(3).with_ecs(&LONG_GRACE).start();
    let data = Data::default().write(Round::Old, &cluster.servers[0]);
    cluster.wait_until_level();
    let lost = kill_all(&mut cluster);
    cluster.servers[SURVIVOR].start_again();
    let await_hint = |cluster: &Cluster| {
        eventually("the status names the wait", || {
            cluster.status().hints.iter().any(|hint| {
                hint.contains("does not serve 16 slots yet: it waits up to 600000 ms")
                    && lost.iter().all(|address| hint.contains(address))
            })
        });
    };
    await_hint(&cluster);
    // The server must report its wait again to a restarted ECS, although nothing has changed.
    cluster.ecs.kill();
    cluster.ecs.start_again();
    await_hint(&cluster);
    assert_eq!(command(&cluster, &["health"]).code(), 2);

    for address in &lost {
        command(&cluster, &["leave", address]).succeeded();
    }
    data.assert_served(&cluster.servers[SURVIVOR]);
    await_service(&cluster);
    assert_eq!(cluster.status().waits, []);
}
