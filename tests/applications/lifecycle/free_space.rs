//! Tests that no write is refused because a copy of an application does not fit, and that removing
//! an application frees its memory (R186).

use harness::resp::Resp;
use harness::tool::Group;
use harness::{Server, Setup, eventually, run};

use super::{Site, write};
use crate::server::memory_limit::{Load, info};

/// With this limit, keys may use 57.6 MiB, which is enough for about 56,000 long keys.
const MEMORY: &str = "--max-memory=128MiB";

/// Stores long keys until they use `percent` of the memory that `server` allows for keys.
fn fill_until(client: &mut Resp, server: &Server, percent: usize) {
    let mut numbers = 0..;
    while info(server, "key_memory_bytes") * 100 < info(server, "key_memory_max_bytes") * percent {
        for number in numbers.by_ref().take(10) {
            assert_eq!(client.last_of(&Load::LongKeys.request(number)), "+OK");
        }
    }
}

#[test]
fn a_change_of_placement_whose_copy_cannot_fit_is_refused_before_the_closing_r186() {
    for (kind, placement) in [("--queue", "--spread"), ("--store", "--pinned")] {
        let setup = Setup::steady(1).with_servers(&["--sync=never", MEMORY]);
        let site = Site::of(setup.start());
        let server = &site.cluster.as_ref().unwrap().servers[0];
        let password = site.add(&format!("shop {kind}"));
        let shop = &mut harness::applications::log_in(server.address(), &password);
        fill_until(shop, server, 50);
        site.refuses(&format!("app set shop {placement} --yes"), "a copy of shop needs");
        // Closing the application would have ended this connection, so this write shows that it
        // stayed open.
        write(shop, "SET k v");
        assert_eq!(site.names(), ["shop"]);
    }
}

#[test]
fn a_rewind_that_does_not_fit_fails_no_write_of_another_application_r186() {
    let site = Site::standalone_with(&[MEMORY]);
    let server = site.standalone.as_ref().unwrap();
    let jobs = &mut site.log_in(&site.add("jobs --queue"));
    fill_until(jobs, server, 35);
    fill_until(&mut site.log_in(&site.add("shop --store")), server, 65);
    site.run("backup --to file --app shop");

    let words = "restore --cluster file --app shop --rewind --yes";
    let mut rewind = Group::spawn(&mut site.command(words));
    eventually("the copy is stopped", || {
        write(jobs, "SET job v");
        server.log().contains("refusing writes of the application shop-before")
    });
    // The signal arrives either before the rewind gives up by itself, or during its clean-up.
    rewind.signal(rustix::process::Signal::INT);
    eventually("it ends", || {
        write(jobs, "SET job v");
        rewind.ended().is_some()
    });
    assert!(!server.log().contains("refusing writes of the application jobs"));
    assert_eq!(site.names(), ["jobs", "shop"]);
    // Retry, because the server may need a moment to free the memory of the deleted keys.
    let in_place = format!("{words} --set-aside before");
    eventually("it fits in place", || run(&mut site.command(&in_place)).code() == 0);
}

#[test]
fn the_memory_of_an_application_is_free_when_its_removal_returns_r186() {
    let site = Site::of(Setup::steady(1).with_servers(&["--sync=never", MEMORY]).start());
    let server = &site.cluster.as_ref().unwrap().servers[0];
    let password = site.add("pages --cache");
    fill_until(&mut harness::applications::log_in(server.address(), &password), server, 15);
    let full_len = info(server, "key_memory_bytes");
    site.run("app remove pages --yes");
    let len = info(server, "key_memory_bytes");
    assert!(len < full_len / 4, "{len} of {full_len}");
}
