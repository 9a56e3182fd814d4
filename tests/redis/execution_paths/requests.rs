//! Generates random pipelines whose replies Redis defines exactly.

use fastrand::Rng;

/// The types of keys. Each type has a few keys, two of which share a slot in every database but 0.
pub(super) const TYPES: [&str; 6] = ["string", "list", "hash", "set", "zset", "stream"];
pub(super) const SUFFIXES: [&str; 3] = ["", "{t}1", "{t}2"];

/// Command templates. `$type` stands for a key of that type, `$n` for a digit, `$word` for a text,
/// and `$pairs` for pairs of a number and a text.
const COMMANDS: [&str; 52] = [
    "SET $string $word",
    "SET $string $n NX GET",
    "SET $string $n PXAT $time",
    "GET $string",
    "INCRBY $string $n",
    "APPEND $string $word",
    "SETRANGE $string $n $word",
    // This moves the string into pages (R91).
    "SETRANGE $string 16000 $word",
    "GETDEL $string",
    "MSET $string $n $string $word",
    "MGET $string $any $string",
    "DEL $any",
    "DEL $any $any",
    "EXISTS $any $any $any",
    "TYPE $any",
    "PEXPIREAT $any $time",
    "PERSIST $any",
    "PEXPIRETIME $any",
    "RENAME $list $list",
    "COPY $hash $hash REPLACE",
    "RPUSH $list $pairs",
    "LPUSH $list $word",
    "LPOP $list $n",
    "LMOVE $list $list LEFT RIGHT",
    "LTRIM $list $n -2",
    "LRANGE $list 0 -1",
    "LLEN $any",
    "HSET $hash $pairs",
    "HGET $hash $n",
    "HDEL $hash $n $n",
    "HINCRBY $hash count $n",
    "HLEN $hash",
    "SADD $set $pairs",
    "SREM $set $n",
    "SINTERCARD 2 $set $set",
    "SUNIONSTORE $set $set $set",
    "SORT $set ALPHA",
    "ZADD $zset $pairs",
    "ZPOPMIN $zset $n",
    "ZRANGE $zset 0 -1 WITHSCORES",
    "ZUNION 2 $zset $zset",
    "ZREMRANGEBYRANK $zset 0 $n",
    "GEOADD $zset $n $n $word",
    "GEORADIUS_RO $zset $n $n 500 km WITHHASH",
    "GEOSEARCHSTORE $zset $zset FROMLONLAT $n $n BYBOX 900 900 km",
    "XADD $stream 1-* $pairs",
    "XRANGE $stream - + COUNT 3",
    "XTRIM $stream MAXLEN $n",
    "PUBLISH news $word",
    "PUBLISH nobody $word",
    "PUBSUB NUMSUB news",
    "DBSIZE",
];

/// A script that executes its arguments as a command, so that the server cannot see the command in
/// the script's text.
const ANY_COMMAND: &str = "return(redis.pcall(unpack(ARGV)))";

fn draw_key(kind: &str, rng: &mut Rng) -> String {
    let kind = if kind == "any" { TYPES[rng.usize(..TYPES.len())] } else { kind };
    format!("{kind}{}", SUFFIXES[rng.usize(..SUFFIXES.len())])
}

fn draw_word(rng: &mut Rng) -> String {
    rng.lowercase().to_string().repeat(rng.usize(1..60))
}

/// Returns a command, and its keys.
fn draw_command(rng: &mut Rng) -> (String, Vec<String>) {
    let mut keys = Vec::new();
    let mut words = Vec::new();
    for word in COMMANDS[rng.usize(..COMMANDS.len())].split(' ') {
        match word.strip_prefix('$') {
            None => words.push(word.to_owned()),
            Some("n") => words.push(rng.u8(1..10).to_string()),
            Some("word") => words.push(draw_word(rng)),
            Some("time") => words.push(rng.u64(5_000_000_000_000..6_000_000_000_000).to_string()),
            Some("pairs") => {
                for number in 0..[1, 3, 90][rng.usize(..3)] {
                    words.extend([number.to_string(), draw_word(rng)]);
                }
            }
            Some(kind) => {
                keys.push(draw_key(kind, rng));
                words.extend(keys.last().cloned());
            }
        }
    }
    (words.join(" "), keys)
}

/// Returns a command, or a script that executes one and declares some of its keys.
fn draw_call(rng: &mut Rng) -> String {
    let (command, mut keys) = draw_command(rng);
    if rng.u8(..4) > 0 {
        return command;
    }
    keys.truncate(rng.usize(..4));
    let declared: String = keys.iter().map(|key| format!(" {key}")).collect();
    format!("EVAL {ANY_COMMAND} {}{declared} {command}", keys.len())
}

/// Returns a random pipeline of commands, scripts and transactions.
pub(super) fn draw_pipeline(rng: &mut Rng) -> Vec<String> {
    let mut pipeline = vec![format!("SELECT {}", rng.u8(..2))];
    for _ in 0..[1, 1, 3, 12][rng.usize(..4)] {
        if rng.u8(..6) > 0 {
            pipeline.push(draw_call(rng));
            continue;
        }
        pipeline.push("MULTI".to_owned());
        for _ in 0..rng.u8(1..6) {
            pipeline.push(draw_call(rng));
        }
        pipeline.push("EXEC".to_owned());
    }
    pipeline
}
