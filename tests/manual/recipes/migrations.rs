//! Migrates a busy queue from a Redis: into an application and back, as
//! docs/guide/connect-and-migrate.md describes, and into a shared database.

use std::collections::VecDeque;

use harness::addresses::Address;
use harness::resp::Resp;

use super::neighbours::{Busy, ColdKeys, Queue};
use super::page::Page;
use super::production::Home;
use super::shell::Shell;
use super::site::Site;

const SOURCE: &str = "127.0.0.1:6379";

fn redis(site: &Site, shown_address: &str) -> Resp {
    Resp::connect(site.production.place.address(shown_address))
}

/// Starts a Redis with `keys` and a busy queue, and runs `commands` up to the first comparison.
/// Returns the queue when it has worked for a while on connections that `connect` has made.
fn move_queue(
    site: &Site,
    shell: &mut Shell<'_>,
    commands: &mut VecDeque<String>,
    keys: &ColdKeys,
    connect: impl Fn() -> Resp,
) -> Queue {
    shell.run("redis-server --bind 127.0.0.1 --port 6379 --save '' --repl-diskless-sync-delay 0");
    keys.write(&mut redis(site, SOURCE));
    let queue = Queue::with_backlog(redis(site, SOURCE), redis(site, SOURCE));
    let queue = Busy::start(queue, Queue::turn);

    shell.run_until(commands, "--finish");
    queue.wait_for_progress();
    site.wait_for_evictions();
    let queue = queue.stop();
    shell.run_through(commands, "kvclient compare");
    shell.wait_for_followers();

    let queue = Busy::start(queue.moved_to(connect(), connect()), Queue::turn);
    queue.wait_for_progress();
    site.wait_for_evictions();
    let mut queue = queue.stop();
    queue.assert_kept();
    queue
}

pub(super) fn move_into_an_application_and_back(site: &mut Site) {
    let keys = ColdKeys { home: Home::Application("orders"), count: 300 };
    let mut shell = site.production.shell();
    let commands = &mut Page::of_guide("connect-and-migrate").commands();
    let address = Address::printed_in(&shell.run_through(commands, "app add"));
    let connect = || site.production.connect_by(&address).unwrap();
    let queue = move_queue(site, &mut shell, commands, &keys, connect);

    shell.run_all(commands.drain(..));
    let back = || redis(site, "127.0.0.1:6380");
    keys.assert_kept(&mut back());
    queue.moved_to(back(), back()).assert_kept();
    drop(shell);
    site.protect(keys);
}

pub(super) fn move_into_database_0(site: &mut Site) {
    let keys = ColdKeys { home: Home::Database(0), count: 300 };
    let mut shell = site.production.shell();
    let section = Page::of_reference("shared-databases").section("Migrate a Redis into a database");
    move_queue(site, &mut shell, &mut section.commands(), &keys, || site.client(0));
    drop(shell);
    site.protect(keys);
}
