//! Runs the recipes of docs/reference/shared-databases.md: a new program gets a database, and
//! databases with keys are pinned.

use std::collections::VecDeque;

use cluster::coordinator::Status;
use harness::addresses::Address;
use harness::eventually;

use super::neighbours::{ColdKeys, Queue};
use super::page::Page;
use super::production::Home;
use super::shell::{Shell, password_of};
use super::site::Site;

fn page() -> Page {
    Page::of_reference("shared-databases")
}

fn assert_pinned(shell: &mut Shell<'_>, database: u8) {
    let status: Status =
        serde_json::from_str(&shell.run("kvclient cluster status --json")).unwrap();
    assert!(status.pinned.iter().any(|it| it.database == database), "{:?}", status.pinned);
}

/// Runs the rest of the page after its migration. Database 0 holds the queue that was migrated from
/// Redis.
pub(super) fn give_and_pin_databases(site: &mut Site) {
    let mut shell = site.production.shell();
    let commands = &mut page().commands();
    commands.drain(..page().section("Migrate a Redis into a database").commands().len());
    shell.run_until(commands, "--adopt 2");
    let added = use_new_database(site, &mut shell);
    pin_queue(site, &mut shell, commands);

    let backlog = Queue::backlog_in(&mut site.client(0));
    let copying_out = commands[0].clone();
    shell.run_through(commands, "flushdb");
    assert_eq!(shell.try_run(&copying_out).code(), 1, "the only copy is not replaced");
    shell.run_all(commands.drain(..));
    assert_eq!(Queue::backlog_in(&mut site.client(0)), backlog);
    for database in [0, 1] {
        assert_pinned(&mut shell, database);
    }
    drop(shell);
    site.protect(added);
}

/// Connects with the page's address, stores some keys, and returns them.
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

/// Pins a queue in database 2, whose program has switched to the printed address.
fn pin_queue(site: &Site, shell: &mut Shell<'_>, commands: &mut VecDeque<String>) {
    assert_eq!(site.admin().last_of("CACHE SET 2 0 noeviction"), "+OK");
    let mut queue = Queue::with_backlog(site.client(2), site.client(2));
    queue.turn();
    let address = Address::printed_in(&shell.run_through(commands, "--adopt 2"));
    let asking: Vec<_> = commands.drain(..2).collect();
    shell.run_all(asking.into_iter().map(|command| command + " --yes"));
    assert!(shell.run("kvclient app show invoices --json").contains(r#""form":"pinned""#));
    assert_eq!(site.client(2).number("DBSIZE"), Some(0));
    let connect = || site.production.connect_by(&address).unwrap();
    queue.moved_to(connect(), connect()).assert_kept();
    shell.run("kvclient app remove invoices --yes");
}
