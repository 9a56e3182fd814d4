//! Tests that a migration reports what it omits, and that it does not refuse ordinary sources.

use super::{Redis, Running, ask, kvclient, standalone, versions};
use harness::cluster::free_address;
use harness::{Server, eventually, folder, run, run_fed};
use std::fs;
use std::process::Command;

#[test]
fn a_replica_whose_link_is_down_is_not_accepted_as_a_complete_source() {
    for program in versions() {
        let mut primary = Redis::of(&program, "", folder());
        primary.write("SET a 1");
        let mut replica = primary.replica(&program);
        let server = standalone();
        let commands = ["import --dry-run", "import", "compare"];
        for words in commands {
            replica.kvclient(server.address(), words).ends(0, "a replica, which may lag");
        }
        primary.write("CONFIG SET requirepass new, CLIENT KILL TYPE replica, SET missed 1");
        eventually("the link is down", || {
            replica.connection.words("INFO replication").contains("master_link_status:down")
        });
        for words in commands {
            replica.kvclient(server.address(), words).ends(1, "link to its primary is down");
        }
    }
}

#[test]
fn each_step_of_a_migration_reports_the_databases_that_it_omits() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET a 1, SELECT 3, MSET b 1 c 1, SAVE");
    let server = standalone();
    let start = |words: &str| {
        let words = format!("{words} redis://{}/0", redis.address);
        Running::start(&mut kvclient(server.address(), &words))
    };
    let said = "2 keys in database 3";
    let _follower = start("import --follow").says("caught up").says(said);
    for words in ["import --finish", "compare", "import --dry-run", "import"] {
        start(words).ends(0, said);
    }
    let mut import = kvclient(server.address(), "import dump.rdb --map-db 0:0");
    Running::start(import.current_dir(&redis.home)).ends(0, said);
}

#[test]
fn function_libraries_are_copied_or_reported_if_the_user_may_not_read_them() {
    const LIBRARY: &str = "#!lua name=jobs\nredis.register_function('f', function() end)";
    for program in versions() {
        let mut redis = Redis::of(&program, "", folder());
        if redis.connection.ask(&["FUNCTION", "LOAD", LIBRARY]).starts_with(b"-ERR unknown") {
            continue;
        }
        let server = standalone();
        redis.kvclient(server.address(), "import --dry-run").ends(0, "the function library jobs");
        redis.kvclient(server.address(), "import").ends(0, "function libraries stored: 1");
        redis.write("ACL SETUSER default -function");
        redis.kvclient(server.address(), "import --dry-run").ends(1, "libraries of functions");
    }
}

#[test]
fn no_file_of_an_appendonlydir_is_accepted_as_the_complete_data() {
    for program in versions() {
        let mut redis = Redis::of(&program, "--appendonly yes --appendfsync always", folder());
        redis.write("SET a 1");
        let Ok(files) = fs::read_dir(redis.home.path().join("appendonlydir")) else { continue };
        let paths = files.map(|file| file.unwrap().path());
        let server = standalone();
        for path in paths.chain([redis.home.path().join("appendonlydir")]) {
            let mut import = kvclient(server.address(), "import");
            Running::start(import.arg(path)).says("(AOF)").ends(1, "start a redis-server on");
        }
    }
}

#[test]
fn the_output_of_redis_cli_is_imported_with_and_without_its_mark() {
    for (program, is_diskless) in versions().into_iter().zip(["yes", "yes", "no", "yes", "yes"]) {
        let mut redis =
            Redis::of(&program, &format!("--repl-diskless-sync {is_diskless}"), folder());
        redis.write("RPUSH jobs a b");
        let mut cli = Command::new("redis-cli");
        let dump = cli.args(["-u", &format!("redis://{}", redis.address), "--rdb", "-"]).output();
        let dump = dump.unwrap().stdout;
        let server = standalone();
        let import = |bytes: &[u8]| run_fed(&mut kvclient(server.address(), "import -"), bytes);
        assert!(import(&[&dump[..], b"0"].concat()).stderr.contains("bytes follow the dump's end"));
        assert_eq!(import(&dump).succeeded().stdout, "stored 1 record\n");
    }
}

#[test]
fn a_dump_inside_an_archive_or_another_encoding_is_reported_as_such() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET a 1, SAVE");
    let server = standalone();
    for (wrap, said) in [
        ("tar -c dump.rdb", "a tar archive"),
        ("tar -cz dump.rdb", "a tar archive"),
        ("gzip < dump.rdb | gzip", "compressed with gzip twice"),
        ("base64 dump.rdb", "in Base64"),
        ("iconv -f latin1 -t utf-16 dump.rdb", "converted to UTF-16"),
        ("printf '$9\\r\\n'; cat dump.rdb", "begins after 4 other bytes"),
        ("echo sending REPLCONF capa eof; cat dump.rdb", "begins after 26 other bytes"),
        ("printf Salted__; cat dump.rdb", "encrypted"),
    ] {
        for name in ["wrapped.rdb", "wrapped"] {
            let line = format!("({wrap}) > {name}");
            run(Command::new("sh").args(["-c", &line]).current_dir(&redis.home)).succeeded();
            let mut import = kvclient(server.address(), &format!("import {name}"));
            Running::start(import.current_dir(&redis.home)).ends(1, said);
        }
    }
    assert_eq!(ask(server.address(), "DBSIZE"), ":0");
}

#[test]
fn naming_any_node_of_a_redis_cluster_covers_all_its_primaries_r113() {
    // In Redis 6, the port of the cluster bus cannot be configured.
    for program in versions().into_iter().filter(|it| !it.to_string_lossy().contains("redis6")) {
        let buses = [free_address(), free_address()];
        let mut nodes = buses.map(|bus| {
            let flags = format!("--cluster-enabled yes --cluster-port {}", bus.port());
            Redis::of(&program, &flags, folder())
        });
        let other = nodes[1].address;
        nodes[1].write("CLUSTER ADDSLOTSRANGE 8192 16383");
        nodes[0].write("CLUSTER ADDSLOTSRANGE 0 8191");
        nodes[0].write(&format!(
            "CLUSTER MEET {} {} {}",
            other.ip(),
            other.port(),
            buses[1].port()
        ));
        let server = standalone();
        // These keys have the slots 3300 and 15495.
        for (node, key) in nodes.iter_mut().zip(["b", "a"]) {
            eventually("the cluster serves", || {
                node.connection.ask(&["SET", key, "1", "EX", "9000"]) == b"+OK\r\n"
            });
        }
        nodes[0].kvclient(server.address(), "import").ends(0, "stored 2 records");
        let compare = |node: &Redis| node.kvclient(server.address(), "compare --ttl-tolerance 10m");
        compare(&nodes[1]).ends(0, "compared 2 keys of the Redis: 0 differences");
        ask(server.address(), "SET {a}extra 1,DEL a");
        compare(&nodes[0])
            .says("{a}extra: only in Ringcask")
            .says("a: only in the Redis")
            .ends(1, ": 2 differences");

        let [first, second] = nodes;
        drop(second);
        for words in ["import", "compare"] {
            first.kvclient(server.address(), words).ends(1, "is the Redis running?");
        }
    }
}

#[test]
fn a_restore_reports_the_keys_that_it_skips_with_the_largest_of_each_type_first() {
    let server = standalone();
    let target = server.address();
    let jobs: String = (0..2500).map(|number| format!(" {number}")).collect();
    ask(target, &format!("RPUSH jobs{jobs},SET text old,SELECT 2,SADD tags a b"));
    for number in 0..30 {
        ask(target, &format!("RPUSH short{number} a"));
    }
    let home = folder();
    for (how, name) in [("--to", "file"), ("--cluster", "copies")] {
        let backup = home.path().join(name);
        run(kvclient(target, &format!("backup {how}")).arg(&backup)).succeeded();
        let mut restore = kvclient(target, "restore --cluster --keep-existing");
        let said = run(restore.arg(&backup)).succeeded().stderr;
        for part in [
            "31 keys of type list that exist: jobs (2,500 elements), ",
            ", and 21 more",
            "tags in database 2 (2 elements)",
            "1 key of type string that exists: text\n",
        ] {
            assert!(said.contains(part), "{part}: {said}");
        }
        assert!(said.find("RENAME").unwrap() < said.find("--replace").unwrap(), "{said}");
    }
}

#[test]
fn a_restore_that_keeps_keys_warns_against_continuing_without_its_options() {
    let server = standalone();
    ask(server.address(), "SET a long");
    let backup = kvclient(server.address(), "backup --to -").output().unwrap().stdout;
    let strict = Server::start(&["--sync", "never", "--max-value-bytes", "1"]);
    let mut restore = kvclient(strict.address(), "restore --cluster --keep-existing -");
    let said = run_fed(&mut restore, &backup).stderr;
    assert!(said.contains("continues there with the same options, and overwrites"), "{said}");
}
