//! Tests writes to JSON documents that behave differently in a followed source than in Ringcask.
//!
//! None of the Redis builds here has the JSON module. But Redis replicates a command under the name
//! that its client used, so list commands renamed to JSON commands can put any write into the
//! replication stream.

use super::{Redis, ask, standalone};
use harness::{folder, peer};

const RENAMED: &str = "--rename-command RPUSH JSON.SET --rename-command LPUSH JSON.DEL
    --rename-command RPUSHX JSON.NUMINCRBY";

#[test]
fn a_document_survives_deleting_its_last_member_unless_the_source_is_redis_8() {
    for (name, is_kept) in [("redis74", true), ("valkey9", true), ("redis8", false)] {
        let Some(program) = peer(name) else { continue };
        let mut redis = Redis::of(&program, RENAMED, folder());
        let server = standalone();
        let target = server.address();
        let mut follower = redis.follow(target);
        redis.write(
            r#"JSON.SET cart $ {"a":1}, EXPIRE cart 9000, JSON.DEL cart $.a,
            JSON.SET list $ [1], JSON.DEL list [0], JSON.SET gone $ [1], JSON.DEL gone $"#,
        );
        redis.wait_for_follower(&mut follower);
        assert_eq!(ask(target, "EXISTS gone"), ":0");
        if !is_kept {
            assert_eq!(ask(target, "EXISTS cart list"), ":0");
            continue;
        }
        assert_eq!([ask(target, "JSON.GET cart"), ask(target, "JSON.GET list")], ["{}", "[]"]);
        redis.write("JSON.SET cart $.b 2");
        redis.kvclient(target, "import --finish").ends(0, "restored 1 expiry time");
        assert_eq!(ask(target, "JSON.GET cart"), r#"{"b":2}"#);
    }
}

#[test]
fn an_index_before_the_start_of_an_array_stops_the_migration() {
    for write in ["JSON.DEL doc $.a[-5]", "JSON.NUMINCRBY doc $..[-3] 1", "JSON.SET doc a[-3] 0"] {
        let Some(mut redis) = Redis::start(RENAMED) else { return };
        let server = standalone();
        let follower = redis.follow(server.address());
        redis.connection.words(r#"JSON.SET doc $ {"a":[1,2]}"#);
        redis.write(&format!("JSON.NUMINCRBY doc $.a[-2] 6, {write}"));
        follower.says("lies before the start of an array").ends(1, "--follow --by-events");
        assert_eq!(ask(server.address(), "JSON.GET doc"), r#"{"a":[7,2]}"#);
    }
}
