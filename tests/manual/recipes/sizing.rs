//! Tests the measurement in docs/guide/size.md, and the memory that its example states.

use harness::resp::Resp;
use harness::{Server, eventually, figure};

use super::page::Page;
use super::production::Production;
use crate::manual::read;

#[test]
fn the_guides_measurement_leaves_database_0_empty_for_a_pin() {
    let production = Production::start();
    let mut shell = production.shell();
    let commands = Page::of_guide("size").commands();
    let report: String = commands.iter().map(|command| shell.run(command)).collect();
    assert!(report.contains("loaded 100,000 keys"), "{report}");
    assert_eq!(production.connect(0, "alice", 0).number("DBSIZE"), Some(0));
    // Retry, because the ECS uses key counts that may be a few seconds old.
    eventually("the database is pinned", || shell.try_run("kvclient cluster pin 0").code() == 0);
}

#[test]
fn a_key_of_the_example_takes_the_memory_that_the_guide_says() {
    const KEY_COUNT: u64 = 2000;
    let page = read("docs/guide/size.md");
    let number_after = |start: &str, mark: &str| -> u64 {
        let line = page.lines().find(|line| line.starts_with(start)).unwrap();
        line.split_once(mark).unwrap().1.split(' ').next().unwrap().parse().unwrap()
    };
    let in_database_1 = number_after("| memory |", "= ");
    let in_database_0 = in_database_1 - number_after("| a key of databases 1 to 15", " | ");

    for (database, expected) in [(0, in_database_0), (1, in_database_1)] {
        let server = Server::start(&["--sync", "never"]);
        // The keys have 40 bytes. They share one tag, so that a database's overhead per slot counts
        // only once.
        let sets = (0..KEY_COUNT).map(|number| format!(",SET {{a}}{number:037} value EX 86400"));
        let requests = format!("SELECT {database}{}", sets.collect::<String>());
        assert_eq!(Resp::connect(server.address()).last_of(&requests), "+OK");
        eventually(&format!("a key of database {database} takes {expected} bytes"), || {
            figure(&server.ask("info"), "key_memory_bytes") / KEY_COUNT == expected
        });
    }
}
