//! Tests migrations from a real Redis into an application.

use harness::resp::Resp;
use harness::{Launch, Server, Setup, cluster::free_address, eventually};

use super::{FLAGS, Operator, get, key_counts, load_library, log_in, who, write};
use crate::operations::migrations::Redis;

/// Stores a key with a name that the migrations also use, both in a shared database and in another
/// application. Returns a connection to each.
fn add_neighbours(operator: &Operator, server: &Server) -> [Resp; 2] {
    let password = operator.add(server, "other --store");
    let mut neighbours = [Resp::connect(server.address()), log_in(server, &password)];
    neighbours.iter_mut().for_each(|it| write(it, "SET text theirs"));
    neighbours
}

fn assert_untouched(neighbours: &mut [Resp]) {
    for neighbour in neighbours {
        assert_eq!(get(neighbour, 0, "text").as_deref(), Some("theirs"));
        assert_eq!((key_counts(neighbour, 1), who(neighbour)), (vec![1], None));
    }
}

#[test]
fn a_redis_is_migrated_with_its_functions_in_two_commands_r127() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET text mine, SET code 1 EX 9000, RPUSH jobs a b, SELECT 1, SET text second");
    load_library(&mut Resp::connect(redis.address), "redis");
    let cluster = Setup::steady(2).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let operator = Operator::new();
    let mut neighbours = add_neighbours(&operator, server);
    let source = format!("redis://{}", redis.address);

    let password = operator.add(server, "shop --queue --databases 2");
    let shop = &mut log_in(&cluster.servers[1], &password);
    let shown = operator.run(server, &format!("import {source} --app shop --dry-run")).stdout;
    assert!(shown.contains("would store 4 records"), "{shown}");
    assert_eq!(key_counts(shop, 2), [0, 0]);
    let imported = operator.run(server, &format!("import {source} --app shop"));
    assert_eq!(imported.stdout, "stored 4 records\n");
    assert_eq!(get(shop, 1, "text").as_deref(), Some("second"));
    assert_eq!(get(shop, 0, "text").as_deref(), Some("mine"));
    assert!(shop.number("TTL code") > Some(8_000));
    assert_eq!(who(shop).as_deref(), Some("redis"));
    assert_untouched(&mut neighbours);

    let compare = format!("compare {source} --app shop");
    assert!(operator.run(server, &compare).stdout.ends_with(": 0 differences\n"));
    write(shop, "SET extra 1");
    assert!(operator.fails(server, &compare, 1, "1 difference").stdout.starts_with("extra: "));
    operator.fails(server, &format!("import {source} --app shp"), 1, "no application shp");
}

#[test]
fn an_import_from_more_databases_prints_the_command_that_adds_them() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET text mine, SELECT 2, SET text third, SAVE");
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let shop = &mut log_in(server, &operator.add(server, "shop --store"));
    let source = format!("redis://{} --app shop", redis.address);
    let advice = "`kvclient app set shop --databases 3`";
    for (words, code) in [
        ("import --follow", 1),
        ("import --follow --by-events", 1),
        ("import --follow --map-db 0:2", 2),
        ("import --dry-run", 1),
        ("compare", 1),
    ] {
        operator.fails(server, &format!("{words} {source}"), code, advice);
        assert_eq!(key_counts(shop, 1), [0], "{words}");
    }
    let dump = redis.folder().join("dump.rdb");
    operator.fails(server, &format!("import {} --app shop", dump.display()), 1, advice);
    operator.fails(server, &format!("import {source}"), 1, advice);
    operator.run(server, "app set shop --databases 3");
    operator.run(server, &format!("import {source}"));
    operator.run(server, &format!("compare {source}"));
    assert_eq!(key_counts(&mut Resp::connect(server.address()), 3), [0, 0, 0]);
}

#[test]
#[ignore = "heavy: follows twice through a restart of the server"]
fn a_migration_stays_in_its_application_when_the_server_restarts_r127() {
    for way in ["", " --by-events"] {
        let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
        redis.write("SET text mine EX 9000");
        load_library(&mut Resp::connect(redis.address), "redis");
        let mut server = Launch::new(&[]).at(free_address()).start();
        let operator = Operator::new();
        drop(add_neighbours(&operator, &server));
        let password = operator.add(&server, "shop --queue");
        let follow = format!("import --follow --app shop{way}");
        let follower = redis.kvclient(server.address(), &follow).says("caught up");

        server.kill();
        redis.write("SET later 1");
        server.start_again();
        let shop = &mut log_in(&server, &password);
        eventually("the change arrives", || get(shop, 0, "later").is_some());
        let noted = operator.run(&server, "backup --to all").stderr;
        assert!(noted.contains("a migration from a Redis into shop is not finished"), "{noted}");
        redis.kvclient(server.address(), "import --finish --app shop").ends(0, "finished");
        follower.ends(0, "stopped");
        redis.kvclient(server.address(), "compare --app shop").ends(0, ": 0 differences");
        assert!((8_000..=9_000).contains(&shop.number("TTL text").unwrap()));
        assert_eq!((key_counts(shop, 1), who(shop).as_deref()), (vec![2], Some("redis")));
        assert_untouched(&mut [Resp::connect(server.address())]);
    }
}

#[test]
fn a_write_to_a_database_that_the_application_lacks_stops_the_migration() {
    for way in ["", " --by-events"] {
        let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
        let server = &Server::start(&FLAGS);
        let operator = Operator::new();
        let password = operator.add(server, "shop --store");
        let follow = format!("import --follow --app shop{way}");
        let follower = redis.kvclient(server.address(), &follow).says("caught up");
        redis.write("SELECT 1, SET text second");
        follower.ends(1, "`kvclient app set shop --databases 2`");
        operator.run(server, "app set shop --databases 2");
        let _follower = redis.kvclient(server.address(), &follow).says("caught up");
        let shop = &mut log_in(server, &password);
        eventually("the key arrives", || get(shop, 1, "text").is_some());
    }
}

#[test]
fn the_checks_of_a_migration_use_the_policy_and_limit_of_the_application_r113() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.fill(300, 10_000);
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    // This limit of the shared databases would refuse the migration, but must not affect it.
    operator.run(server, "cache --maxmemory 1MiB --policy allkeys-lru");
    let shop = &mut log_in(server, &operator.add(server, "shop --cache --maxmemory 1MiB"));
    let follow = format!("import --follow redis://{} --app shop", redis.address);
    let refused = operator.fails(server, &follow, 1, "`kvclient app set shop --policy noeviction`");
    assert!(refused.stderr.contains("`kvclient app set shop --maxmemory "), "{refused:?}");
    assert!(!refused.stderr.contains("kvclient cache"), "{refused:?}");
    assert_eq!(key_counts(shop, 1), [0]);
    operator.run(server, "app set shop --policy noeviction --maxmemory 8MiB");
    let _follower =
        redis.kvclient(server.address(), "import --follow --app shop").says("caught up");
    redis.kvclient(server.address(), "import --finish --app shop").ends(0, "finished");
    assert_eq!(key_counts(shop, 1), [300]);
}

#[test]
fn a_database_can_be_migrated_into_an_application_of_the_same_store_but_not_into_itself() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let plain = &mut Resp::connect(server.address());
    write(plain, "CONFIG SET notify-keyspace-events EA, SET text mine");
    let password = operator.add(server, "shop --store");
    operator.add(server, "old --adopt 3");
    let address = server.address();
    for source in
        [format!("{address}/3 --app old"), format!("shop:{password}@{address} --app shop")]
    {
        let follow = format!("import --follow --by-events redis://{source}");
        operator.fails(server, &follow, 1, "both source and target");
    }
    let follow = format!("import --follow --by-events redis://{address}/0 --app shop");
    let _follower =
        crate::operations::migrations::Running::start(&mut operator.command(server, &follow))
            .says("caught up");
    assert_eq!(get(&mut log_in(server, &password), 0, "text").as_deref(), Some("mine"));
}
