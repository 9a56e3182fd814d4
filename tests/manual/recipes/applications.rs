//! Runs the recipes of docs/guide/several-applications.md and docs/guide/cache.md, which add,
//! change and remove applications.

use std::collections::VecDeque;

use harness::addresses::Address;
use harness::eventually;

use super::neighbours::{Busy, Cache, ColdKeys, Queue};
use super::page::Page;
use super::production::Home;
use super::shell::Shell;
use super::site::Site;

/// The shared database that the page adopts.
const ADOPTED: u8 = 6;

/// Returns a page's commands, with `--yes` added to those that would ask for confirmation.
fn commands_of(page: &str) -> VecDeque<String> {
    let answered = |command: String| {
        let asks = command.ends_with("--drop-old") || command.contains("app remove");
        if asks { command + " --yes" } else { command }
    };
    Page::of_guide(page).commands().into_iter().map(answered).collect()
}

pub(super) fn add_change_adopt_and_remove(site: &mut Site) {
    let mut shell = site.production.shell();
    let commands = &mut commands_of("several-applications");
    let shop = Address::printed_in(&shell.run_through(commands, "app add shop"));
    let pages = Address::printed_in(&shell.run_through(commands, "app add pages"));
    let connect = |address| site.production.connect_by(address).unwrap();
    let added = ColdKeys { home: Home::Application("shop"), count: 100 };
    added.write(&mut connect(&shop));
    assert_eq!(connect(&pages).last_of("SET cold:0 cached,FLUSHALL,SET page 1,DBSIZE"), ":1");

    let queue = Busy::start(Queue::with_backlog(connect(&shop), connect(&shop)), Queue::turn);
    let list = shell.run_through(commands, "app list");
    assert!(["shop", "pages", "4 GiB"].iter().all(|it| list.contains(it)), "{list}");
    assert_eq!(connect(&shop).last_of("SELECT 1,DBSIZE"), ":0");
    change_password(site, &mut shell, commands, &shop, queue);
    let adopted = adopt_database(site, &mut shell, commands);

    shell.run_all(commands.drain(..));
    assert!(site.production.connect_by(&pages).is_err(), "a removed application lets nobody in");
    drop(shell);
    site.protect(added);
    site.protect(adopted);
}

/// Makes a busy queue switch to a new password between the page's two commands.
fn change_password(
    site: &Site,
    shell: &mut Shell<'_>,
    commands: &mut VecDeque<String>,
    old: &Address,
    queue: Busy<Queue>,
) {
    let new = Address::printed_in(&shell.run_through(commands, "app password"));
    queue.wait_for_progress();
    let connect = || site.production.connect_by(&new).unwrap();
    let queue = Busy::start(queue.stop().moved_to(connect(), connect()), Queue::turn);
    shell.run_through(commands, "--drop-old");
    assert!(site.production.connect_by(old).is_err(), "the old password has ended");
    queue.wait_for_progress();
    queue.stop().assert_kept();
}

/// Adopts a database while its queue runs. Then the worker switches to the application, and the
/// producer keeps its old connection.
fn adopt_database(site: &Site, shell: &mut Shell<'_>, commands: &mut VecDeque<String>) -> ColdKeys {
    assert_eq!(site.admin().last_of(&format!("CACHE SET {ADOPTED} 0 noeviction")), "+OK");
    let keys = ColdKeys { home: Home::Application("billing"), count: 100 };
    keys.write(&mut site.client(ADOPTED));
    let queue = Queue::with_backlog(site.client(ADOPTED), site.client(ADOPTED));
    let queue = Busy::start(queue, Queue::turn);
    let address = Address::printed_in(&shell.run_through(commands, "--adopt"));
    queue.wait_for_progress();

    let worker = site.production.connect_by(&address).unwrap();
    let queue = Busy::start(queue.stop().moved_to(site.client(ADOPTED), worker), Queue::turn);
    queue.wait_for_progress();
    queue.stop().assert_kept();
    keys
}

/// Runs the page about caches, and then fills that cache beyond a small limit.
pub(super) fn add_a_cache(site: &mut Site) {
    let mut shell = site.production.shell();
    let commands = &mut commands_of("cache");
    let address = Address::printed_in(&shell.run_through(commands, "app add pages"));
    shell.run_all(commands.drain(..));
    let page = Page::of_guide("cache");
    shell.run(&page.inline("kvclient app set", "40GiB").replace("40GiB", "1MiB"));

    let connect = || site.production.connect_by(&address).unwrap();
    let cache = Busy::start(Cache::new(connect()), Cache::turn);
    cache.wait_for_progress();
    let client = &mut connect();
    eventually("the first key is evicted", || client.number("EXISTS cached:0") == Some(0));
    cache.stop();
    shell.run(page.inline("kvclient app show", "pages"));
}
