//! Tests sources and keys that a migration cannot handle in the usual way. It must report them, and
//! must always be able to continue (R86, R111).

use super::events::{HOSTED, Migration};
use super::relay::Relay;
use super::{Redis, Running, ask, kvclient, standalone};
use harness::applications::add;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, eventually};

fn hosted(flags: &str) -> Option<Redis> {
    Redis::start(&format!("{HOSTED} --notify-keyspace-events EA {flags}"))
}

fn without_run_id(redis: &Redis) -> Relay {
    Relay::renaming(redis.address, "run_id:", "hidden:")
}

#[test]
fn a_source_without_a_run_id_is_followed_across_reconnects_and_deletes_only_on_request_r86() {
    let (Some(mut redis), Some(empty)) = (hosted(""), hosted("")) else { return };
    redis.write("SET changed 1, SET deleted 1");
    let server = standalone();
    let target = server.address();
    let relay = without_run_id(&redis);
    let way = Migration { nodes: &[relay.address], target, options: "" };
    let follower = way.follow().says("has no run_id");
    for (kind, value) in [("normal", "2"), ("pubsub", "3")] {
        redis.write(&format!("CLIENT KILL TYPE {kind}, SET changed {value}"));
        eventually("the change is copied", || ask(target, "GET changed") == value);
    }
    drop(follower);

    for address in [empty.address, without_run_id(&empty).address] {
        Migration { nodes: &[address], target, options: "" }
            .start("import --finish")
            .ends(1, "--trust-source");
        assert_eq!(ask(target, "EXISTS changed deleted"), ":2");
    }
    redis.write("DEL deleted");
    way.start("import --finish").ends(1, "cannot be recognized, and lacks the key deleted");
    way.start("import --finish --trust-source").ends(0, "deleted 1;");
}

#[test]
fn a_source_without_a_run_id_needs_trust_source_only_if_it_has_lost_keys_r86() {
    let Some(mut redis) = hosted("") else { return };
    redis.fill(200, 1);
    let server = standalone();
    let relay = without_run_id(&redis);
    let way = Migration { nodes: &[relay.address], target: server.address(), options: "" };
    drop(way.follow());
    redis.write("SET 1 late");
    way.finish();

    ask(server.address(), "FLUSHALL");
    drop(way.follow());
    redis.write("FLUSHALL, SET 1 new");
    let _follower = way.start("import --follow").says("lag: not known, because the source may");
    assert_eq!(ask(server.address(), "GET 1"), "late");
}

#[test]
fn keys_that_expire_during_the_comparison_do_not_fail_the_finishing_step_r111() {
    let mut flags = "--enable-debug-command yes --active-expire-effort 10".to_owned();
    flags += " --client-output-buffer-limit pubsub 1mb 0 0";
    let Some(mut redis) = hosted(&flags) else { return };
    redis.write("SET stays 1");
    let server = standalone();
    let relay = Relay::to(server.address());
    let way = Migration { nodes: &[redis.address], target: relay.address, options: "" };
    drop(way.follow());
    // The events of these keys exceed what the socket buffers and the output buffer limit hold.
    let script = "for n = 1, 20000 do redis.call('SET', n .. ('k'):rep(800), 1, 'PX', 1) end";
    redis.write("DEBUG SET-ACTIVE-EXPIRE 0");
    redis.connection.ask(&["EVAL", script, "0"]);
    let (held, finish) = relay.hold("ABORTONERROR", "EXEC", || way.start("import --finish"));
    redis.write("DEBUG SET-ACTIVE-EXPIRE 1");
    eventually("the keys have expired", || redis.connection.number("DBSIZE") == Some(1));
    held.release();
    finish.ends(0, "finished");
}

#[test]
fn finishing_detects_a_write_after_losing_its_subscription_and_the_follower_continues_r111() {
    let Some(mut redis) = hosted("") else { return };
    redis.write("SET changed 1");
    let server = standalone();
    let relay = Relay::to(server.address());
    let way = Migration { nodes: &[redis.address], target: relay.address, options: "" };
    drop(way.follow());
    let (held, finish) = relay.hold("ABORTONERROR", "EXEC", || way.start("import --finish"));
    redis.write("CLIENT KILL TYPE pubsub, SET changed 2");
    held.release();
    finish.ends(1, "a client still writes");

    let follower = way.follow();
    redis.write("SET changed 3");
    way.wait_until_equal();
    way.finish();
    follower.ends(0, "stopped");
}

#[test]
fn a_key_that_cannot_be_copied_counts_in_the_lag_and_blocks_no_other_key_r111() {
    let long = "x".repeat(70_000);
    for (flags, write, mend) in [
        ("", "SETRANGE bad 2000 v", "SET bad short"),
        ("--rename-command DUMP hidden", "SETRANGE bad 2000 v", "DEL bad"),
        ("", &format!("SET {long} 1"), &*format!("DEL {long}")),
    ] {
        let Some(mut redis) = hosted(flags) else { return };
        let server = Server::start(&["--sync", "never", "--max-value-bytes", "1024"]);
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        let follower = way.follow();
        redis.write(&format!("{write}, SET other 1"));
        let follower = follower.says("cannot copy key").says("1 key, of which 1 cannot be copied");
        eventually("the other key is copied", || ask(server.address(), "GET other") == "1");
        drop(follower);

        way.start("import --finish").ends(1, "not finished");
        let follower = way.start("import --follow").says("of which 1 cannot be copied");
        redis.write(mend);
        let _follower = follower.says("caught up").says("lag: 0 keys");
        way.finish();
    }
}

#[test]
fn a_key_that_the_target_refuses_blocks_no_other_key_r111() {
    let Some(mut redis) = hosted("") else { return };
    let secrets = Secrets::new(&["mover read write deny=rpush"]);
    let server = secrets.server("USERS");
    redis.write("SET a 1, RPUSH jobs a, SET z 1");
    let line = format!(
        "kvclient -s {} --timeout 180 --user mover import --follow redis://{}",
        server.address(),
        redis.address
    );
    let follower = Running::start(secrets.command(&line).env("RINGCASK_PASSWORD", "mover-word"));
    let follower = follower.says("cannot apply RPUSH jobs").says("1 key, of which 1 cannot be");
    assert_eq!(ask(server.address(), "AUTH root root-word,EXISTS a jobs z"), ":2");
    assert!(!follower.output().contains("caught up"));
    redis.write("DEL jobs");
    drop(follower.says("caught up"));
}

#[test]
fn a_migration_by_replication_that_one_key_has_stopped_can_continue_by_events_r111() {
    for is_in_snapshot in [false, true] {
        let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
        let server = standalone();
        let target = server.address();
        ask(target, "CONFIG SET notify-keyspace-events EA");
        redis.write("SET session 1 EX 9000, SET deleted 1");
        let unfit = "SET far 1 EXAT 40000000000";
        if is_in_snapshot {
            redis.write(unfit);
            redis.kvclient(target, "import --follow").ends(1, "--follow --by-events");
        } else {
            let follower = redis.follow(target);
            redis.write(unfit);
            follower.ends(1, "--follow --by-events");
        }
        redis.write("DEL deleted, SET later 1");
        let _follower = redis.kvclient(target, "import --follow --by-events").says("caught up");
        redis.finish(target);
    }
}

#[test]
fn switching_events_off_or_on_during_a_migration_never_shows_a_false_lag_of_0_r111() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    let follower = way.start("import --follow --by-events").says("lag: 0 keys");
    redis.write("CONFIG SET notify-keyspace-events Ex");
    follower.says("lag: not known").ends(1, "set notify-keyspace-events to xEA");

    redis.write("ACL SETUSER default -config|get");
    let follower = way.follow();
    redis.write("SET unheard 1");
    let follower = follower.says("lag: not known, because the source takes writes");
    redis.write("CONFIG SET notify-keyspace-events EA, SET heard 1");
    way.wait_until_equal();
    follower.wait_for_lag("0 keys");
}

#[test]
fn events_of_some_classes_do_not_hide_writes_without_events_r111() {
    for (letters, announced) in [("Egx", "DEL old"), ("KEgx", "DEL old"), ("Eg$", "SET old 2")] {
        let flags = format!("{HOSTED} --notify-keyspace-events {letters}");
        let Some(mut redis) = Redis::start(&flags) else { return };
        redis.write("SET old 1");
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        let follower = way.follow();
        redis.write(announced);
        eventually("the change is copied", || ask(server.address(), "GET old") != "1");
        redis.write("RPUSH unheard a");
        follower.wait_for_lag("not known, because the source takes writes");
        way.finish();
    }
}

#[test]
fn a_first_replica_of_the_source_changes_nothing_and_a_failover_shows_in_the_lag_r86() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.write("SET changed 1");
    let follower = way.start("import --follow --by-events").says("caught up");
    let _replica = redis.replica("redis-server".as_ref());
    let history = ask(redis.address, "INFO replication");
    let history = history.split(' ').find_map(|it| it.strip_prefix("master_replid:")).unwrap();
    eventually("the follower has seen the new id", || {
        ask(server.address(), "GET ringcask:follow").contains(history)
    });
    redis.write("SET changed 2");
    way.wait_until_equal();
    redis.write("FAILOVER");
    drop(follower.says("lag: not known, because the source is a replica now"));
}

#[test]
fn another_login_at_the_same_ringcask_neither_continues_nor_finishes_a_migration_r86() {
    let [source, server] = [(); 2].map(|()| standalone());
    let password = add(&mut Resp::connect(source.address()), "shop", r#"{"kind":"store"}"#);
    let events = "CONFIG SET notify-keyspace-events EA";
    ask(source.address(), events);
    assert_eq!(ask(source.address(), &format!("AUTH {password},{events},SET order 1")), "+OK");
    let import = |flags: &str, login: &str| {
        let words = format!("import{flags} redis://{login}{}", source.address());
        Running::start(&mut kvclient(server.address(), &words))
    };
    import("", "").ends(1, "would not arrive: the application shop");
    let shop = format!("shop:{password}@");
    drop(import(" --follow", &shop).says("caught up"));
    for flag in [" --finish", " --follow"] {
        import(flag, "").ends(1, "this migration reads its source as shop");
    }
    assert_eq!(ask(server.address(), "GET order"), "1");
    import(" --finish", &shop).ends(0, "deleted 0;");
}
