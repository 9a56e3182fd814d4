//! Tests that an import or a migration never changes another program's function libraries (R86).

use super::{Redis, Running, ask, kvclient, standalone};
use harness::applications::{add, log_in};
use harness::resp::Resp;
use resp::{Reply, read_reply};

/// Stores a library with one function. The function has the library's name and returns `result`.
fn load(client: &mut Resp, name: &str, result: u8) {
    let function = format!("redis.register_function('{name}', function() return {result} end)");
    client.send(&["FUNCTION", "LOAD", "REPLACE", &format!("#!lua name={name}\n{function}")]);
    assert_eq!(client.gist(), name);
}

#[test]
fn a_library_of_the_same_name_is_replaced_only_in_an_application_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    load(&mut redis.connection, "jobs", 1);
    redis.write("SET a 1, SAVE");
    let server = standalone();
    let target = server.address();
    load(&mut Resp::connect(target), "jobs", 2);
    let advice = "send FUNCTION DELETE jobs";
    for words in ["import", "import --map-db 0:1", "import --follow --map-db 0:1"] {
        redis.kvclient(target, words).ends(1, advice);
        assert_eq!([ask(target, "DBSIZE"), ask(target, "SELECT 1,DBSIZE")], [":0", ":0"]);
    }
    let import_dump = |option: &str| {
        let mut import = kvclient(target, &format!("import dump.rdb --map-db 0:1{option}"));
        Running::start(import.current_dir(redis.folder()))
    };
    import_dump("").ends(1, advice);
    assert_eq!(ask(target, "SELECT 1,DBSIZE"), ":0");
    import_dump(" --without functions").ends(0, "stored 1 record");
    redis.kvclient(target, "import --map-db 0:1 --without functions").ends(0, "stored 1 record");
    redis.kvclient(target, "compare --map-db 0:1").ends(1, "library jobs: the code differs");
    assert_eq!(ask(target, "FCALL jobs 0"), ":2");

    // A library with identical code is not a conflict.
    ask(target, "FUNCTION DELETE jobs");
    import_dump("").ends(0, "function libraries stored: 1");
    redis.kvclient(target, "import --map-db 0:1").ends(0, "function libraries stored: 1");

    let shop = &mut log_in(target, &add(&mut Resp::connect(target), "shop", r#"{"kind":"store"}"#));
    load(shop, "jobs", 3);
    redis.kvclient(target, "import --app shop").ends(0, "function libraries stored: 1");
    assert_eq!(shop.last_of("FCALL jobs 0"), ":1");
}

#[test]
fn a_restore_replaces_a_shared_library_only_on_request_r86() {
    let [old, new] = [1, 2].map(|result| {
        let server = standalone();
        load(&mut Resp::connect(server.address()), "jobs", result);
        server
    });
    let home = harness::folder();
    let start = |server: &harness::Server, words: &str| {
        Running::start(kvclient(server.address(), words).current_dir(home.path()))
    };
    start(&old, "backup --to all.backup").ends(0, "saved");
    for (option, code, said, result) in [
        ("", 1, "send FUNCTION DELETE jobs", ":2"),
        (" --keep-existing", 0, "had other code, which stays", ":2"),
        (" --replace", 0, "function libraries stored: 1", ":1"),
    ] {
        start(&new, &format!("restore all.backup{option}")).ends(code, said);
        assert_eq!(ask(new.address(), "FCALL jobs 0"), result);
    }
}

#[test]
fn a_follower_changes_only_the_libraries_that_it_has_copied_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    load(&mut redis.connection, "early", 1);
    let dump = redis.connection.ask(&["FUNCTION", "DUMP"]);
    let Ok(Some((Reply::Bulk(payload), _))) = read_reply(&dump) else { panic!("{dump:?}") };
    let server = standalone();
    let target = server.address();
    load(&mut Resp::connect(target), "other", 2);
    let results = || {
        let replies = ["early", "late", "other"].map(|it| ask(target, &format!("FCALL {it} 0")));
        replies.map(|reply| if reply.starts_with("-ERR Function not") { "-".into() } else { reply })
    };
    drop(redis.follow(target));

    // A follower that starts later also knows which libraries the migration has copied.
    let mut follower = redis.follow(target);
    load(&mut redis.connection, "late", 3);
    redis.write("FUNCTION DELETE early");
    redis.wait_for_follower(&mut follower);
    assert_eq!(results(), ["-", ":3", ":2"]);
    redis.connection.ask(&[b"FUNCTION", &b"RESTORE"[..], payload, b"FLUSH"]);
    redis.wait_for_follower(&mut follower);
    assert_eq!(results(), [":1", "-", ":2"]);
    redis.write("FUNCTION FLUSH");
    redis.wait_for_follower(&mut follower);
    assert_eq!(results(), ["-", "-", ":2"]);

    load(&mut redis.connection, "other", 4);
    follower.ends(1, "cannot store the function library other");
    let _follower = redis.kvclient(target, "import --follow --without functions").says("caught up");
    redis.kvclient(target, "import --finish").ends(1, "the function library other");
    redis.kvclient(target, "import --finish --without functions").ends(0, "finished");
    assert_eq!(results(), ["-", "-", ":2"]);
}

#[test]
fn a_migration_by_events_begun_by_version_0_1_16_still_owns_its_libraries_r86() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
    load(&mut redis.connection, "jobs", 1);
    let server = standalone();
    let target = server.address();
    drop(redis.kvclient(target, "import --follow --by-events").says("caught up"));
    let mut stored: serde_json::Value =
        serde_json::from_str(&ask(target, "GET ringcask:follow")).unwrap();
    stored["events"]["libraries"] = stored.as_object_mut().unwrap().remove("libraries").unwrap();
    Resp::connect(target).ask(&["SET", "ringcask:follow", &stored.to_string()]);
    load(&mut redis.connection, "jobs", 2);
    redis.finish(target);
    assert_eq!(ask(target, "FCALL jobs 0"), ":2");
}
