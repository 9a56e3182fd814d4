//! docs/reference/plain-databases.md: a new program gets its database, and those with keys are pinned.

use std::collections::VecDeque;

use cluster::coordinator::Status;
use harness::eventually;

use super::neighbours::{Busy, ColdKeys, Queue};
use super::page::Page;
use super::production::Home;
use super::shell::{Shell, password_of};
use super::site::{CACHE, DATA_LEN_MAX, Site};

fn page() -> Page {
    Page::of_reference("plain-databases")
}

fn assert_pinned(shell: &mut Shell<'_>, database: u8) {
    let status: Status =
        serde_json::from_str(&shell.run("kvclient cluster status --json")).unwrap();
    assert!(status.pinned.iter().any(|it| it.database == database), "{:?}", status.pinned);
}

/// Runs the page from behind its move. Database 0 has the queue that has come from Redis.
pub(super) fn give_and_pin_databases(site: &mut Site) {
    let mut shell = site.production.shell();
    let commands = &mut page().commands();
    commands.drain(..page().section("Move a Redis into a database").commands().len());
    shell.run_until(commands, "old=2 new=3");
    let added = use_new_database(site, &mut shell);
    let moved = pin_queue(site, &mut shell, commands);

    let backlog = Queue::backlog_in(&mut site.client(0));
    let copying_out = commands[0].clone();
    shell.run_through(commands, "flushdb");
    assert_eq!(shell.try_run(&copying_out).code(), 1, "the only copy is not replaced");
    shell.run_all(commands.drain(..));
    assert_eq!(Queue::backlog_in(&mut site.client(0)), backlog);
    for database in [0, 1, 3] {
        assert_pinned(&mut shell, database);
    }
    drop(shell);
    site.protect(added);
    site.protect(moved);
}

/// Connects by the page's address, and returns the keys that the program has stored.
fn use_new_database(site: &Site, shell: &mut Shell<'_>) -> ColdKeys {
    let address = page().inline("rediss://shop:", "/1").replace("PASSWORD", &password_of("shop"));
    let client = format!("redis-cli -e -u {address} --cacert /etc/ringcask/ca.pem");
    eventually("the servers have read the new permissions", || {
        shell.try_run(&format!("{client} set order 1")).code() == 0
    });
    assert_eq!(site.client(1).last_of("GET order"), "1");
    assert_eq!(shell.try_run(&format!("{client} flushall")).code(), 1);
    assert!(site.admin().last_of("CONFIG GET own-channels-databases").contains(" 1,"));
    let keys = ColdKeys { home: Home::Database(1), count: 100 };
    keys.write(&mut site.client(1));
    keys
}

/// Moves a queue with `noeviction`, while it runs, from database 2 to database 3.
fn pin_queue(site: &Site, shell: &mut Shell<'_>, commands: &mut VecDeque<String>) -> ColdKeys {
    assert_eq!(site.admin().last_of("CACHE SET 2 0 noeviction"), "+OK");
    let keys = ColdKeys { home: Home::Database(2), count: 300 };
    keys.write(&mut site.client(2));
    let queue = Busy::start(Queue::with_backlog(site.client(2), site.client(2)), Queue::turn);
    shell.run_until(commands, "--finish");
    queue.wait_for_progress();
    let queue = queue.stop();

    // Nothing is flushed unless the comparison succeeds.
    let failing =
        commands[0].replace("kvclient import", "true").replace("kvclient compare", "false");
    assert_eq!(shell.try_run(&failing).code(), 1);
    keys.assert_kept(&mut site.client(2));

    shell.run_through(commands, "--finish");
    shell.wait_for_followers();
    assert_eq!(site.client(2).number("DBSIZE"), Some(0));
    site.wait_for_evictions();
    let queue = Busy::start(queue.moved_to(site.client(3), site.client(3)), Queue::turn);
    queue.wait_for_progress();
    queue.stop().assert_kept();
    ColdKeys { home: Home::Database(3), ..keys }
}

/// Moves sessions that have 64 % of the cluster's limit, under its `allkeys-lru`, so that two copies
/// do not fit.
pub(super) fn pin_sessions_that_fill_most_of_the_limit(site: &mut Site) {
    // Under the same limit the busy cache would displace them before the move.
    let own_limit = format!("CACHE SET {CACHE} {DATA_LEN_MAX} allkeys-lru");
    assert_eq!(site.admin().last_of(&own_limit), "+OK");
    site.wait_for_evictions();
    let keys =
        ColdKeys { home: Home::Database(4), count: DATA_LEN_MAX * 64 / 100 / ColdKeys::VALUE_LEN };
    keys.write(&mut site.client(4));

    let mut shell = site.production.shell();
    shell.run_all(page().section("A shell for the steps").commands());
    let commands = &mut page().section("Pin a database that has keys").commands();
    shell.run_through(commands, "old=2 new=3");
    shell.run("old=4 new=5");
    shell.run_until(commands, "--finish");
    site.wait_for_evictions();
    shell.run_all(commands.drain(..));
    shell.wait_for_followers();
    assert_pinned(&mut shell, 5);

    assert_eq!(site.admin().last_of(&format!("CACHE RESET {CACHE}")), "+OK");
    drop(shell);
    site.protect(ColdKeys { home: Home::Database(5), ..keys });
}
