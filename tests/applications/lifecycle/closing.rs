//! Tests `app close`, `app open` and `app swap` (R157, R158).

use std::thread;

use harness::{Server, Setup, eventually};

use super::{Site, load_library, push_during, pushed, write};
use crate::applications::assert_closed;
use crate::applications::cli::crashes::is_killed_after;

#[test]
fn a_closed_application_has_no_clients_and_a_new_login_waits_until_it_is_opened_r157() {
    for site in [Site::cluster(), Site::standalone()] {
        let password = site.add("shop --queue --databases 2");
        let neighbour = &mut site.log_in(&site.add("mail --store"));
        let [idle, blocked, subscriber] = &mut [(); 3].map(|()| site.log_in(&password));
        let sha = idle.last_of("SCRIPT LOAD return(7)");
        write(subscriber, "SUBSCRIBE room");
        blocked.send(&["BLPOP", "jobs", "0"]);
        eventually("it waits", || idle.last_of("CLIENT LIST").contains("flags=b"));

        site.run("app close shop");
        [idle, blocked, subscriber].into_iter().for_each(assert_closed);
        write(&mut site.plain(), "APP USE shop, RPUSH jobs one, SELECT 1, SET k second");
        let waiting = &mut site.log_in(&password);
        waiting.send_together(&["SELECT 1".to_owned(), "GET k".to_owned()]);
        assert_eq!(site.entry("shop")["is_closed"], true);
        site.run("app open shop");

        assert_eq!([waiting.gist(), waiting.gist()], ["+OK", "second"]);
        assert_eq!(waiting.last_of("SELECT 0,LLEN jobs"), ":1");
        assert_eq!(waiting.last_of(&format!("EVALSHA {sha} 0")), ":7");
        assert_eq!(neighbour.last_of("PING"), "+PONG");
    }
}

#[test]
fn a_worker_pops_no_job_after_the_closing_and_receives_every_job_that_it_popped_r157() {
    const JOB_COUNT: i64 = 20_000;
    let site = Site::cluster();
    let worker = &mut site.log_in(&site.add("shop --queue"));
    write(worker, &format!("RPUSH jobs{}", " job".repeat(JOB_COUNT.try_into().unwrap())));
    let mut popped_count = 0;
    thread::scope(|scope| {
        scope.spawn(|| site.run("app close shop"));
        while let Ok(reply) = worker.try_ask(&["BLPOP", "jobs", "0"]) {
            assert!(reply.starts_with(b"*2"), "{}", reply.escape_ascii());
            popped_count += 1;
        }
    });
    let admin = &mut site.plain();
    write(admin, "APP USE shop");
    assert_eq!(admin.number("LLEN jobs"), Some(JOB_COUNT - popped_count));
}

#[test]
fn a_command_gets_loading_after_four_seconds_and_the_rest_of_its_pipeline_never_runs_r157() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    site.run("app close shop");
    let client = &mut site.log_in(&password);
    client.send_together(&["MULTI", "SET k v", "EXEC"].map(str::to_owned));
    assert!(client.gist().starts_with("-LOADING the application shop is closed"));
    site.run("app open shop");
    assert_closed(client);
    assert_eq!(
        [site.log_in(&password).last_of("DBSIZE"), site.plain().last_of("DBSIZE")],
        [":0"; 2]
    );
}

#[test]
fn a_swap_exchanges_keys_and_functions_and_answers_each_write_that_it_executes_r158() {
    for site in [Site::cluster(), Site::standalone()] {
        let shop = site.add("shop --queue");
        let next = site.add("next --store");
        load_library(&mut site.log_in(&shop), "old");
        load_library(&mut site.log_in(&next), "new");
        let counts = push_during(&site, &shop, || drop(site.run("app swap shop next")));

        let [shop, next] = &mut [shop, next].map(|password| site.log_in(&password));
        assert_eq!([shop.last_of("FCALL who 0"), next.last_of("FCALL who 0")], ["new", "old"]);
        for (index, count) in counts.into_iter().enumerate() {
            let [before, after] = [pushed(next, index), pushed(shop, index)];
            assert!(!before.is_empty() && !after.is_empty());
            assert_eq!([before, after].concat(), Vec::from_iter(0..count));
        }

        // The function libraries stay with their keys in a backup, and survive the removal of the
        // application that first had them.
        site.run("app remove next --yes");
        site.run("backup --to file");
        site.run("restore --cluster file --app shop --as next");
        assert_eq!(site.plain().last_of("APP USE next,FUNCTION FLUSH"), "+OK");
        assert_eq!(shop.last_of("FCALL who 0"), "new");
        site.run("restore --cluster file --app shop --as copy");
        assert_eq!(site.plain().last_of("APP USE copy,FCALL who 0"), "new");
    }
}

#[test]
fn a_swap_asks_before_it_strands_clients_without_an_application_or_lets_keys_be_evicted_r158() {
    let site = Site::standalone();
    site.add("old --adopt 3");
    site.add("jobs --store");
    site.add("pages --cache");
    site.refuses("app swap old jobs", "Clients without its password go on using that");
    site.refuses("app swap pages jobs", "may evict keys that jobs keeps");
    site.refuses("app swap jobs jobs", "a swap needs two applications");
    site.run("app swap old jobs --yes");
    assert_eq!(site.entry("jobs")["databases"][0], 3);
}

#[test]
fn a_swap_that_is_killed_at_any_step_and_repeated_swaps_once_r160() {
    let site = Site::cluster();
    let [shop, next] = ["shop", "next"].map(|name| site.add(&format!("{name} --store")));
    for step in 0.. {
        write(&mut site.log_in(&shop), "SET k old");
        write(&mut site.log_in(&next), "SET k new");
        let before = site.entry("shop")["databases"].clone();
        let is_killed = is_killed_after(step, site.address(0), "app swap shop next");
        // Repeat the command unless the swap has completely ended. `kvclient` prints the result
        // before it marks its work as ended.
        let entry = site.entry("shop");
        if !entry["work"].is_null() || entry["databases"] == before {
            site.run("app swap shop next");
        }
        assert_eq!([&shop, &next].map(|it| site.log_in(it).last_of("GET k")), ["new", "old"]);
        if !is_killed {
            assert!(step >= 6, "{step}");
            break;
        }
    }
}

#[test]
fn a_dead_server_prevents_no_rewind_of_a_pinned_application_r157() {
    let mut site = Site::of(Setup::of(3).with_servers(&["--sync=never"]).start_with_past());
    let password = site.add("shop --queue");
    write(&mut site.log_in(&password), "RPUSH jobs a b");
    site.run("backup --to file");
    site.cluster.as_mut().unwrap().servers[2].kill();
    eventually("it is flushed", || site.log_in(&password).last_of("FLUSHALL") == "+OK");

    site.run("restore --cluster file --app shop --rewind --yes");
    assert_eq!(site.log_in(&password).last_of("LLEN jobs"), ":2");
    site.run("app remove shop-before --yes");
}

#[test]
fn an_application_can_be_opened_even_if_the_memory_is_too_full_for_other_writes_r160() {
    let server = Server::start(&["--sync=never", "--max-memory=64MiB"]);
    let site = Site { standalone: Some(server), cluster: None, folder: harness::folder() };
    let password = site.add("shop --store");
    site.run("app close shop");
    // A script that begins with a delete counts as freeing space, so it may add keys even when the
    // memory is full.
    let script = "redis.call('del', 'none') for i = 1, 200 do \
                  redis.call('set', string.rep('k', 900) .. ARGV[1] .. i, 1) end";
    let plain = &mut site.plain();
    let mut numbers = (0..).map(|number| format!("{number}:"));
    assert!(numbers.any(|number| plain.ask(&["EVAL", script, "0", &number]).starts_with(b"-OOM")));
    site.run("app open shop");
    assert_eq!(site.log_in(&password).last_of("DBSIZE"), ":0");
}
