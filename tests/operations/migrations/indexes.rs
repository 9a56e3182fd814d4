//! Tests how a migration handles search indexes: it copies those of a Ringcask, and reports all
//! others (R174).

use super::events::Migration;
use super::relay::Relay;
use super::{Redis, ask, kvclient, standalone};
use harness::resp::Resp;
use harness::{Kvrocks, eventually, run};

#[test]
fn a_followed_ringcask_brings_its_documents_and_indexes() {
    let [source, server] = [(); 2].map(|()| standalone());
    let write = |request| assert_eq!(ask(source.address(), request), "+OK");
    write("CONFIG SET notify-keyspace-events EA");
    write("FT.CREATE early ON JSON SCHEMA $.year AS year NUMERIC");
    write(r#"JSON.SET book $ {"year":1}"#);
    write("FT.CREATE dropped ON JSON SCHEMA $.year AS year NUMERIC");
    write("FT.ALIASADD newest early");
    let way = Migration { nodes: &[source.address()], target: server.address(), options: "" };
    let follower = way.follow();
    assert_eq!(ask(server.address(), "FT.CREATE own SCHEMA a TAG"), "+OK");
    write("FT.DROPINDEX dropped");
    write("JSON.SET book $.year 1815");
    write("FT.CREATE late ON JSON SCHEMA $.year AS year NUMERIC");
    write("FT.ALTER late SCHEMA ADD $.year AS added NUMERIC");
    write("FT.ALIASUPDATE newest late");
    eventually("the change is found", || {
        ask(server.address(), "FT.SEARCH early @year>1800 NOCONTENT") == ":1 book"
    });
    drop(follower);
    way.finish();
    assert_eq!(ask(server.address(), "FT.SEARCH late @year>1800 NOCONTENT"), ":1 book");
    assert_eq!(ask(server.address(), "FT.SEARCH newest @added>1800 NOCONTENT"), ":1 book");
    assert_eq!(ask(server.address(), "FT._LIST"), "early own late");
}

#[test]
fn the_indexes_of_a_redis_are_reported_once_and_block_an_import_until_ringcask_has_them() {
    let [source, server] = [(); 2].map(|()| standalone());
    // Redis lists the indexes of database 0 in every database.
    let client = &mut Resp::connect(source.address());
    client.last_of("FT.CREATE books SCHEMA a TAG,SELECT 1,FT.CREATE books SCHEMA a TAG");
    let relay = Relay::renaming(source.address(), "ringcask_version:", "provider_version:");
    let way = Migration { nodes: &[relay.address], target: server.address(), options: "" };
    way.start("import").ends(1, "the index books of database 0: missing in Ringcask");
    way.start("import --without indexes").ends(0, "stored 0 records");
    way.start("compare").ends(1, ": 1 difference");
    assert_eq!(ask(server.address(), "FT.CREATE books SCHEMA a TAG"), "+OK");
    way.start("import").ends(0, "stored 0 records");
    way.start("compare").ends(0, ": 0 differences");
}

#[test]
fn an_index_of_the_same_name_is_not_replaced_r86() {
    let [source, server] = [(); 2].map(|()| standalone());
    let target = server.address();
    ask(source.address(), "FT.CREATE names SCHEMA a TAG,HSET one a x");
    ask(target, "FT.CREATE names SCHEMA b TAG,HSET two b y");
    let way = Migration { nodes: &[source.address()], target, options: "" };
    way.start("import").ends(1, "another definition under this name");
    assert_eq!(ask(target, "DBSIZE"), ":1");

    let home = harness::folder();
    let file = home.path().join("all.jsonl").display().to_string();
    run(&mut kvclient(source.address(), &format!("export {file}"))).succeeded();
    let ended = run(&mut kvclient(target, &format!("import {file}")));
    assert!(ended.code() == 1 && ended.stderr.contains("another definition"), "{ended:?}");
    assert_eq!(ask(target, "FT.SEARCH names @b:{y} NOCONTENT"), ":1 two");
}

fn load_seven(client: &mut Resp, library: &str) {
    let function = "redis.register_function('seven', function() return 7 end)";
    client.ask(&["FUNCTION", "LOAD", &format!("#!lua name={library}\n{function}")]);
}

#[test]
fn a_migration_within_one_store_copies_indexes_and_gives_an_application_the_functions() {
    for (options, entry) in [(" --map-db 0:1", "SELECT 1"), (" --app shop", "APP USE shop")] {
        let server = standalone();
        let address = server.address();
        run(&mut kvclient(address, "app add shop --store")).succeeded();
        let client = &mut Resp::connect(address);
        load_seven(client, "own");
        client.last_of("CONFIG SET notify-keyspace-events EA,FT.CREATE books SCHEMA a TAG");
        assert_eq!(client.last_of("HSET book a x"), ":1");
        let way = Migration { nodes: &[address], target: address, options };
        drop(way.follow());
        way.finish();
        assert_eq!(client.last_of(&format!("{entry},FT.SEARCH books * NOCONTENT")), ":1 book");
        assert_eq!(client.last_of("FCALL seven 0"), ":7");
    }
}

#[test]
fn what_the_source_drops_is_dropped_even_after_starting_over_and_libraries_can_be_renamed() {
    let [source, server] = [(); 2].map(|()| standalone());
    let client = &mut Resp::connect(source.address());
    load_seven(client, "old");
    client.last_of("CONFIG SET notify-keyspace-events EA,FT.CREATE books SCHEMA a TAG,SET k v");
    let way = Migration { nodes: &[source.address()], target: server.address(), options: "" };
    drop(way.follow());
    client.last_of("FT.DROPINDEX books,FUNCTION DELETE old");
    load_seven(client, "renamed");
    drop(way.start("import --follow --start-over").says("caught up"));
    client.last_of("FUNCTION DELETE renamed");
    load_seven(client, "new");
    way.finish();
    assert_eq!(ask(server.address(), "FT._LIST"), "");
    assert_eq!(ask(server.address(), "FCALL seven 0"), ":7");
    assert!(!ask(server.address(), "FUNCTION LIST").contains("old"));
}

#[test]
fn a_library_that_the_target_already_had_is_not_deleted_when_the_source_deletes_it() {
    let [source, server] = [(); 2].map(|()| standalone());
    for address in [source.address(), server.address()] {
        load_seven(&mut Resp::connect(address), "shared");
    }
    ask(source.address(), "CONFIG SET notify-keyspace-events EA");
    let way = Migration { nodes: &[source.address()], target: server.address(), options: "" };
    drop(way.follow());
    assert_eq!(ask(source.address(), "FUNCTION FLUSH"), "+OK");
    way.finish();
    assert_eq!(ask(server.address(), "FCALL seven 0"), ":7");
}

#[test]
fn a_command_fails_if_the_source_refuses_to_list_its_indexes_unless_it_has_none() {
    let Some(lacking) = Redis::start("") else { return };
    let Some(mut denying) = Redis::start("--rename-command LASTSAVE FT._LIST") else { return };
    denying.write("ACL SETUSER default -@admin");
    let server = standalone();
    let none = "module:name=search,ver=8\r\nsearch_number_of_indexes:0";
    let two = "module:name=search,ver=8\r\nsearch_number_of_indexes:2";
    let uncounted = "module:name=search,ver=8";
    for (redis, section, unlisted) in [
        (&denying, none, None),
        (&denying, two, Some("search indexes (2)")),
        (&denying, uncounted, Some("search indexes, if there are any")),
        (&lacking, two, Some("search indexes (2)")),
        (&lacking, uncounted, None),
    ] {
        let relay = Relay::renaming(redis.address, "# Modules", section);
        let way = Migration { nodes: &[relay.address], target: server.address(), options: "" };
        let Some(indexes) = unlisted else {
            way.start("compare").ends(0, "0 differences");
            continue;
        };
        way.start("compare").ends(1, indexes);
        way.start("import").ends(1, &format!("would not arrive: {indexes}"));
    }
}

#[test]
fn a_ringcask_that_is_still_the_target_of_a_migration_cannot_be_a_source_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET session 1 EX 9000");
    let [middle, last] = [(); 2].map(|()| standalone());
    drop(redis.follow(middle.address()));
    let way = Migration { nodes: &[middle.address()], target: last.address(), options: "" };
    way.start("import").ends(1, "--finish it first");
    assert_eq!(ask(last.address(), "DBSIZE"), ":0");
    redis.kvclient(middle.address(), "import --finish").ends(0, "");
    way.start("import").ends(0, "stored 1 record");
}

#[test]
fn kvrocks_has_one_database_whatever_is_selected() {
    let Some(kvrocks) = Kvrocks::start() else { return };
    let address = kvrocks.address;
    Resp::connect(address).ask(&["SET", "empty", ""]);
    ask(address, "DBSIZE SCAN");
    eventually("it has counted its keys", || ask(address, "SELECT 3,DBSIZE") == ":1");
    let server = standalone();
    let way = Migration { nodes: &[address], target: server.address(), options: "" };
    way.start("import").ends(0, "stored 1 record");
    way.start("compare").ends(0, "compared 1 key of the Redis: 0 differences");
    way.start("import --map-db 3:3").ends(1, "this Kvrocks has no database 3");
}
