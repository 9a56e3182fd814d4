//! Runs the recipes of docs/guide/back-up.md: backups of the busy cluster are restored into it, and
//! into a new one.

use super::neighbours::Queue;
use super::page::Page;
use super::production::{Home, Production};
use super::site::{QUEUE, Site};

/// Asserts that a cluster contains all protected keys, and a consistent snapshot of the busy queue.
pub(super) fn assert_restored(site: &Site, cluster: &Production) {
    for keys in site.protected() {
        keys.assert_kept(&mut cluster.connect_to(keys.home));
    }
    Queue::backlog_in(&mut cluster.connect(1, "jobs", QUEUE));
}

pub(super) fn back_up_and_restore(site: &mut Site) {
    let page = Page::of_guide("back-up");
    let restore = |end| page.inline("kvclient restore", end);
    let mut shell = site.production.shell();
    let commands = &mut page.section("Make a backup").commands();
    commands.extend(page.section("Back up to object storage").commands());
    shell.run_until(commands, "kvclient restore");
    site.wait_for_neighbours();

    for keys in site.protected() {
        assert_eq!(site.production.connect_to(keys.home).number("DEL cold:0 cold:1"), Some(2));
    }
    shell.run(restore("--keep-existing"));

    // The guide's reader continues in the same folder, with the variables of a new cluster.
    let new = Production::start();
    new.log_in(&mut shell);
    shell.run_all(commands.drain(..));
    assert_restored(site, &new);

    let admin = &mut new.connect(0, "alice", 0);
    assert_eq!(admin.last_of("FLUSHALL"), "+OK");
    for name in ["billing", "orders", "pages", "shop"] {
        assert_eq!(new.connect_to(Home::Application(name)).last_of("FLUSHALL"), "+OK");
    }
    shell.run(restore("all.backup"));
    assert_restored(site, &new);

    assert_eq!(admin.last_of("SET cold:0 changed"), "+OK");
    shell.run(restore("--replace"));
    assert_restored(site, &new);
}
