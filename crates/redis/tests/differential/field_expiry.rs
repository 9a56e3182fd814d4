//! Tests hash fields that expire while the test advances the clock.

use std::collections::{BTreeMap, BTreeSet};

use redis::pieces::{Part, write_commands};
use redis::{FieldExpiry, Request};

use super::compare::Side as _;
use super::local::Local;

fn with_stopped_clock(leaf_len_max: usize) -> Local {
    Local { is_clock_stopped: true, ..Local::new(leaf_len_max) }
}

impl Local {
    /// Returns the texts in a reply, in ascending order.
    fn sorted(&mut self, line: &str) -> Vec<Vec<u8>> {
        let reply = self.say(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_ne!(reply.kind, b'-', "{line}: {reply:?}");
        let mut texts: Vec<_> = reply.texts().into_iter().map(Vec::from).collect();
        texts.sort();
        texts
    }

    /// Fills the hash `h` with `count` fields that expire at time 100, and one field that never
    /// expires.
    fn fill(&mut self, count: usize, value: &str) {
        let fields: Vec<_> = (0..count).map(|number| format!("f{number}")).collect();
        self.ask(&format!("HSET h {} {value} stays 1", fields.join(&format!(" {value} "))));
        self.ask(&format!("HPEXPIREAT h 100 FIELDS {count} {}", fields.join(" ")));
    }

    fn remove_expired(&mut self, count_max: u16) -> String {
        self.reply_to(Request::remove_expired_fields(b"h", count_max, self.cx))
    }
}

/// Compares a hash with expiring fields against a model without deadlines. The test deletes the
/// model's fields when they are due to expire.
#[test]
fn every_command_sees_an_expired_field_as_deleted_r73() {
    for (seed, field_count) in [(0, 2), (1, 5), (2, 20), (3, 40)] {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut local = with_stopped_clock(64);
        let mut model = with_stopped_clock(1024);
        let mut deadlines = BTreeMap::new();
        for step in 0..1000 {
            let field = format!("f{}", random.u8(..field_count));
            let line = match random.u8(..20) {
                0..=6 => {
                    let at_ms = local.cx.now_ms + random.u64(1..9);
                    if local.ask(&format!("HPEXPIREAT h {at_ms} FIELDS 1 {field}")) == "*[:1]" {
                        deadlines.insert(field, at_ms);
                    }
                    "HLEN h".into()
                }
                7 => {
                    local.cx.now_ms += random.u64(..9);
                    for (field, _) in deadlines.iter().filter(|it| *it.1 <= local.cx.now_ms) {
                        model.ask(&format!("HDEL h {field}"));
                    }
                    deadlines.retain(|_, at_ms| *at_ms > local.cx.now_ms);
                    let drawn = BTreeSet::from_iter(local.sorted("HRANDFIELD h -2000"));
                    assert_eq!(Vec::from_iter(drawn), model.sorted("HKEYS h"));
                    assert_eq!(
                        local.sorted("HRANDFIELD h 2").len(),
                        model.sorted("HRANDFIELD h 2").len()
                    );
                    "COPY h copy REPLACE".into()
                }
                8 => {
                    let reply = local.ask(&format!("HPERSIST h FIELDS 1 {field}"));
                    assert_eq!(reply == "*[:1]", deadlines.remove(&field).is_some());
                    "EXISTS h".into()
                }
                choice @ (9 | 10) => {
                    deadlines.remove(&field);
                    if choice == 9 {
                        format!("HDEL h {field}")
                    } else {
                        format!("HSET h {field} 1")
                    }
                }
                // A long field name converts the hash from its compact encoding.
                11 if step > 500 => format!("HSET h {} 1", "f".repeat(65)),
                11..=14 => format!("HSETNX h {field} 7"),
                _ => format!("HINCRBY h {field} 1"),
            };
            let reads = ["HGETALL h", "HKEYS h", "HSCAN h 0 COUNT 99", "HMGET h f0 f1", "TTL h"];
            for line in [&line, random.choice(reads).unwrap()] {
                assert_eq!(local.sorted(line), model.sorted(line), "{seed}, step {step}: {line}");
            }
        }
        local.check_pages().unwrap();
    }
}

#[test]
fn a_hash_expires_with_its_last_field_and_keeps_its_own_expiry_r73() {
    // Each case lists the commands that run at time 10, when `a` has expired, then the expected
    // expiry of the key, and the expected expiry of its record.
    for (lines, own, end_ms) in [
        ("HLEN h", ":-1", Some(20)),
        ("PEXPIREAT h 50 NX", ":50", Some(20)),
        ("PEXPIREAT h 50 XX", ":-1", Some(20)),
        ("PEXPIREAT h 15", ":15", Some(15)),
        ("PEXPIREAT h 15, PERSIST h", ":-1", Some(20)),
        ("PEXPIREAT h 50, HSET h c 1", ":50", Some(50)),
        ("PEXPIREAT h 50, HPERSIST h FIELDS 1 b", ":50", Some(50)),
        ("PEXPIREAT h 50, RENAME h g, COPY g h", ":50", Some(20)),
        ("MOVE h 1, SELECT 1", ":-1", Some(20)),
        ("HSET h c 1, HDEL h c", ":-1", Some(20)),
        ("HINCRBY h a 1", ":-1", None),
        ("HINCRBYFLOAT h b 1", ":-1", Some(20)),
        ("HSET h b 1", ":-1", None),
        ("SET h v KEEPTTL", ":-1", None),
    ] {
        let mut local = with_stopped_clock(1024);
        for line in ["HSET h a 1 b 2", "HPEXPIRE h 10 FIELDS 1 a", "HPEXPIRE h 20 FIELDS 1 b"] {
            local.ask(line);
        }
        local.cx.now_ms = 10;
        local.ask("RPUSH l h");
        assert_eq!(local.ask("SORT l BY none GET *->a GET *->b"), "*[$null, $2]");
        assert_eq!(local.ask("HTTL h FIELDS 2 a b"), "*[:-2, :1]");
        assert_eq!(local.ask("OBJECT ENCODING h"), "$listpackex");
        lines.split(", ").for_each(|line| _ = local.sorted(line));
        assert_eq!(local.ask("PEXPIRETIME h"), own, "{lines}");
        assert_eq!(
            local.records[&*record_names::of_key(local.cx.database, b"h")].1,
            end_ms,
            "{lines}"
        );
    }
}

#[test]
fn removing_a_hashs_deadlines_restores_its_original_bytes() {
    let mut local = with_stopped_clock(1024);
    local.ask("HSET h a 1");
    let before = local.records.clone();
    local.ask("HPEXPIRE h 10 FIELDS 1 a");
    assert_eq!(FieldExpiry::in_head(&local.records[&b"h"[..]].0).unwrap().first_ms, 10);
    local.ask("HPERSIST h FIELDS 1 a");
    assert_eq!(local.records, before);
}

#[test]
fn a_commands_cost_does_not_grow_with_the_number_of_expired_fields_r73() {
    let mut local = with_stopped_clock(1024);
    local.fill(5000, "a-value-of-some-length");
    local.cx.now_ms = 100;
    for (line, reply, write_count_max) in [
        ("HLEN h", ":1", 0),
        ("HGET h f7", "$null", 0),
        ("HGET h stays", "$1", 0),
        ("HDEL h f7", ":0", 0),
        ("HSET h f7 v", ":1", 20),
        ("HDEL h stays", ":1", 1),
    ] {
        let mut local = local.clone();
        assert_eq!(local.ask(line), reply);
        let costs = local.costs;
        assert!(
            costs.read_count <= 24 && costs.write_count <= write_count_max,
            "{line}: {costs:?}"
        );
    }
    // A write removes four expired fields, plus one for each deadline that it sets.
    local.ask("HPEXPIRE h 5 FIELDS 1 stays");
    assert_eq!(local.remove_expired(95), ":4900\r\n");
    assert!(local.costs.write_count <= 40, "{:?}", local.costs);
    assert_eq!(local.remove_expired(u16::MAX), ":0\r\n");
    let id = record_names::PagesId::in_head(&local.records[&b"h"[..]].0).unwrap();
    assert!(local.records.keys().all(|name| !name.starts_with(&id.page(0))), "it needs no pages");
    assert_eq!(FieldExpiry::in_head(&local.records[&b"h"[..]].0).unwrap().first_ms, 105);
}

#[test]
fn a_removal_of_expired_fields_ends_after_256_kib() {
    for (len, left) in [(256 << 10, ":2\r\n"), ((256 << 10) - 1, ":1\r\n")] {
        let mut local = with_stopped_clock(1024);
        local.fill(3, &"v".repeat(len - "f0".len()));
        local.cx.now_ms = 100;
        assert_eq!(local.remove_expired(9), left);
    }
}

#[test]
fn a_scan_and_the_check_of_deadlines_notice_any_missing_page() {
    let mut whole = with_stopped_clock(64);
    whole.fill(20, "v");
    let id = record_names::PagesId::in_head(&whole.records[&b"h"[..]].0).unwrap();
    for page in whole.records.keys().filter(|it| record_names::is_page(it) && **it != id.anchor()) {
        let mut local = whole.clone();
        local.records.remove(page);
        let checked = local.reply_to(Request::check_field_deadlines(b"h", local.cx));
        assert_ne!(checked.starts_with('-'), local.ask("HSCAN h 0").starts_with('-'));
    }
}

#[test]
fn a_piece_gives_each_field_the_deadline_of_its_last_row() {
    let mut local = with_stopped_clock(1024);
    local.cx.now_ms = 10;
    let rows = ["a 1 50", "b 1 50", "c 1 5", "d 1 5", "d 2", "e 1 "];
    let rows = rows.map(|row| row.split(' ').map(Vec::from).collect());
    write_commands((b"h", Part::Hash, &rows), (true, None), &mut |words| _ = local.say(words));
    assert_eq!(local.ask("HPEXPIRETIME h FIELDS 5 a b c d e"), "*[:50, :50, :-2, :-1, :-1]");
}

#[test]
fn a_script_sees_a_redis_version_that_supports_field_expiry() {
    assert!(with_stopped_clock(1024).eval("return redis.REDIS_VERSION").contains("7.4."));
}

#[test]
fn conditional_deletes_emit_events_only_for_what_they_delete() {
    let mut local = with_stopped_clock(1024);
    for (line, events) in [
        ("SET k v IFNE w", "set"),
        ("DELEX k IFNE v", ""),
        ("DELEX k IFEQ v", "del"),
        ("SET k v", "set"),
        ("DELIFEQ k v", "del"),
        ("XADD s 1 a b", "xadd"),
        ("XGROUP CREATE s g 0", "xgroup-create"),
        ("XGROUP CREATE s h 0", "xgroup-create"),
        ("XREADGROUP GROUP g c STREAMS s >", "xgroup-createconsumer"),
        ("XACKDEL s g ACKED IDS 1 1", ""),
        ("XDELEX s IDS 1 1", "xdel"),
    ] {
        assert_eq!(local.events_of(line).join(" "), events, "{line}");
    }
}

#[test]
fn commands_that_set_deadlines_announce_what_they_have_done() {
    let mut local = with_stopped_clock(1024);
    local.cx.now_ms = 10;
    for (line, events) in [
        ("HSETEX h FIELDS 4 a 1 b 2 c 3 d 4", "hset"),
        ("HSETEX h PX 9 FIELDS 1 a 2", "hset hexpire"),
        ("HSETEX h FNX FIELDS 1 a 2", ""),
        ("HGETEX h FIELDS 1 a", ""),
        ("HGETEX h PERSIST FIELDS 1 a", "hpersist"),
        ("HGETEX h PX 9 FIELDS 1 a", "hexpire"),
        ("HGETEX h PXAT 9 FIELDS 1 a", "hdel"),
        ("HSETEX h PXAT 9 FIELDS 1 b 1", "hdel"),
        ("HGETDEL h FIELDS 2 c d", "hdel del"),
        ("MSETEX 1 k v PX 9", "set expire"),
        ("MSETEX 1 k v KEEPTTL", "set"),
        ("MSETEX 1 k v PXAT 9", "del"),
    ] {
        assert_eq!(local.events_of(line).join(" "), events, "{line}");
    }
}
