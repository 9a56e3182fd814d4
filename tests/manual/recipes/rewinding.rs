//! Runs the recipes of docs/guide/restore.md and docs/guide/rewind.md: an application is rewound,
//! changed and swapped.

use harness::addresses::Address;

use super::page::Page;
use super::site::Site;

pub(super) fn rewind_reshape_and_swap(site: &mut Site) {
    let mut shell = site.production.shell();
    let address = Address::printed_in(&shell.run("kvclient app add books --queue"));
    let catalog = || site.production.connect_by(&address).unwrap().last_of("GET catalog");
    shell.run("kvclient --app books put catalog good");
    shell.run("kvclient backup --to books.backup --app books");
    shell.run("kvclient --app books put catalog bad");

    // The value that clients must find after each command. It is empty where the application is
    // closed, because a read would wait.
    let found = ["good", "good", "bad", "bad", "bad", "bad", "bad", "new", "", "new"];
    let release = Page::of_guide("restore").section("A release spoilt the data");
    let mut commands = release.commands();
    commands.insert(2, release.inline("kvclient app swap", "").to_owned());
    commands.extend(Page::of_guide("rewind").commands());
    assert_eq!(commands.len(), found.len());
    for (command, expected) in commands.into_iter().zip(found) {
        let command = command
            .replace("shop", "books")
            .replace("$HISTORY --identity prod/backup.key --at 14:02", "books.backup");
        let asks = ["--rewind", "app remove", "--spread"].iter().any(|it| command.contains(it));
        shell.run(&if asks { format!("{command} --yes") } else { command.clone() });
        assert!(expected.is_empty() || catalog() == expected, "{command}");
    }
    shell.run("kvclient app remove books --yes && kvclient app remove books-next --yes");
}
