//! Runs the guide's recipes, taken from its pages, on a cluster that is set up as in production.
//!
//! A recipe can work on an empty server, and still lose data on one with a limit or with other
//! clients. So the cluster has TLS, users and a memory limit, and other programs (the *neighbours*)
//! keep it busy.
//!
//! | file | what it has |
//! |---|---|
//! | `page` | the commands of a page |
//! | `production` | the cluster of the guide |
//! | `shell` | a terminal in which a reader types the commands |
//! | `neighbours` | keys, a queue, a cache and a subscriber, which expect no loss and no error |
//! | `site` | that cluster with those neighbours |
//! | `applications`, `migrations`, `pinning`, `backups`, `histories` | the recipes |
//! | `monitoring`, `sizing` | recipes with tests of their own, which need no neighbours |
//!
//! **A new command on one of these pages is run automatically. A new page needs a function in
//! [`RECIPES`].** That function runs the page's commands, and between them does what the text asks
//! of the reader. It passes the keys that must survive all later recipes to `Site::protect`.
//!
//! The test replaces only the addresses, `/etc/ringcask` and the passwords, and gives `kvclient` a
//! longer `--timeout`. It answers questions with `--yes`, and repeats a command whose error says to
//! try again. After each recipe, it waits until eviction has replaced the cache's whole contents.

mod applications;
mod backups;
mod histories;
mod migrations;
mod monitoring;
mod neighbours;
mod page;
mod pinning;
mod production;
mod rewinding;
mod shell;
mod site;
mod sizing;

use harness::{has_command, skip};

use site::Site;

/// The external programs that the recipes call.
const PROGRAMS: [&str; 6] = ["age", "rclone", "redis-cli", "redis-server", "sidekiq", "zstd"];

type Recipe = fn(&mut Site);

/// The recipes in order. Each starts from the state that the earlier ones have left.
const RECIPES: [(&str, Recipe); 8] = [
    ("several applications", applications::add_change_adopt_and_remove),
    ("a cache", applications::add_a_cache),
    ("migrate from Redis", migrations::move_into_an_application_and_back),
    ("migrate into a shared database", migrations::move_into_database_0),
    ("shared databases", pinning::give_and_pin_databases),
    ("rewind", rewinding::rewind_reshape_and_swap),
    ("back up and restore", backups::back_up_and_restore),
    ("a flush and a lost site", histories::undo_a_flush_and_restore_a_lost_site),
];

#[test]
#[ignore = "heavy: two clusters, and needs rclone, age, zstd and Sidekiq"]
fn the_guides_recipes_lose_no_protected_key_and_disturb_no_other_client() {
    if !PROGRAMS.into_iter().all(has_command) {
        return skip(&format!("the recipes need {}", PROGRAMS.join(", ")));
    }
    let mut site = Site::start();
    for (name, recipe) in RECIPES {
        eprintln!("recipe: {name}");
        recipe(&mut site);
        site.assert_unharmed();
    }
    site.finish();
}
