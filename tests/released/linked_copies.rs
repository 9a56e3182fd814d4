//! Tests today's `backup --cluster` against servers of the last release, which refuse `cut discard`
//! (R154).

use std::path::Path;

use cluster::Level;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Server, Setup, folder};

use super::LAST_RELEASE;
use super::upgrades::programs_of;
use crate::defaults::backups::damage::zero_within;

/// Restores a backup into a new server, and asserts that it has the key `victim` with this value.
fn assert_restores(backup: &str, value: &str) {
    let target = Server::start(&["--sync=never"]);
    kvclient_succeeds(&target, &["restore", backup]);
    assert_eq!(Resp::connect(target.address()).last_of("GET victim"), value);
}

#[test]
#[ignore = "heavy: builds the released version"]
fn released_servers_make_their_copies_and_an_undeletable_damaged_one_is_reported_r154() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let cluster = Setup::steady(3).of_version(&old).start();
    assert_eq!(cluster.status().level, Some(Level::OLDEST));
    let server = &cluster.servers[0];
    // Nobody reads this value, so only a backup will notice its damage.
    let value = "x".repeat(1_000);
    assert_eq!(Resp::connect(server.address()).last_of(&format!("SET victim {value}")), "+OK");
    let home = folder();
    let [monday, tuesday] =
        ["monday", "tuesday"].map(|day| format!("{}/{day}", home.path().display()));

    let made = kvclient_succeeds(server, &["backup", "--cluster", &monday]);
    assert_eq!(made.stderr, "");
    assert_eq!(
        kvclient_succeeds(server, &["verify", &monday]).stdout.matches("no damage").count(),
        3
    );
    assert_restores(&monday, &value);

    zero_within(server.dir(), &value);
    let made = kvclient_succeeds(server, &["backup", "--cluster", &tuesday]);
    let damaged = format!("{tuesday}/{}", server.address().to_string().replace(':', "-"));
    let advice = format!("delete {damaged} on the machine of {}", server.address());
    assert!(made.stderr.contains(&advice) && Path::new(&damaged).is_dir(), "{made:?}");
    assert!(!made.stdout.contains(&damaged), "{made:?}");
    assert_restores(&tuesday, &value);
}
