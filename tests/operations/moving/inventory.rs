//! One table of all kinds of things, through each command and each kind of source and target. A thing
//! arrives, or the exit code is 1 and the output names it (R113).
//!
//! To add a kind of thing, add a row to [`THINGS`]. A category of commands or a value of `--without`
//! that no row has fails a test. To add a command or a source, add a row to [`ROUTES`].

use super::events::redis_cluster;
use super::{Redis, Running, ask, kvclient, standalone};
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::{Kvrocks, Server, run};
use std::any::Any;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Something that a source can have. The words of a request are separated by spaces, and `~` stands
/// for a space within a word. Semicolons separate requests.
struct Thing {
    /// The text by which a failure names it.
    name: &'static str,
    /// The category of `ACL CAT` whose commands create it, or nothing.
    category: &'static str,
    /// The value of `--without` that leaves it out, or nothing.
    part: &'static str,
    create: &'static str,
    /// A request, and a part of its reply where the thing is.
    probe: (&'static str, &'static str),
    remove: &'static str,
}

/// Returns the row of a key, which `DEL` removes.
const fn key(
    name: &'static str,
    category: &'static str,
    create: &'static str,
    probe: (&'static str, &'static str),
) -> Thing {
    Thing { name, category, part: "", create, probe, remove: "" }
}

const THINGS: [Thing; 15] = [
    key("text", "string", "SET text Bern", ("GET text", "Bern")),
    key("bits", "bitmap", "SETBIT bits 9 1", ("GETBIT bits 9", ":1")),
    key("seen", "hyperloglog", "PFADD seen a b", ("PFCOUNT seen", ":2")),
    key("jobs", "list", "RPUSH jobs a b", ("LRANGE jobs 0 -1", "a b")),
    key("tags", "set", "SADD tags red", ("SMEMBERS tags", "red")),
    key("user", "hash", "HSET user name Ann", ("HGET user name", "Ann")),
    key("due", "sortedset", "ZADD due 1.5 a", ("ZSCORE due a", "1.5")),
    key("places", "geo", "GEOADD places 7 46 Bern", ("ZRANGE places 0 -1", "Bern")),
    key("log", "stream", "XADD log 1-1 a 1;XGROUP CREATE log mail 0", ("XINFO GROUPS log", "mail")),
    key("book", "json", "JSON.SET book $ [1815]", ("JSON.GET book", "1815")),
    key("code", "keyspace", "SET code 1;EXPIRE code 9999", ("TTL code", ":9")),
    Thing {
        name: "second in database 1",
        category: "",
        part: "",
        create: "SELECT 1;SET second 2",
        probe: ("SELECT 1;GET second", "2"),
        remove: "SELECT 1;DEL second",
    },
    Thing {
        name: "librar",
        category: "scripting",
        part: "functions",
        create: "FUNCTION LOAD #!lua~name=sums\nredis.register_function('seven',~function()~return~7~end)",
        probe: ("FCALL seven 0", ":7"),
        remove: "FUNCTION DELETE sums",
    },
    Thing {
        name: "the index names",
        category: "search",
        part: "indexes",
        create: "FT.CREATE names ON HASH PREFIX 1 user SCHEMA name TAG",
        probe: ("FT._LIST", "names"),
        remove: "FT.DROPINDEX names",
    },
    Thing {
        name: "notify-keyspace-events",
        category: "",
        part: "events",
        create: "CONFIG SET notify-keyspace-events Ex",
        probe: ("CONFIG GET notify-keyspace-events", "xE"),
        remove: "CONFIG SET notify-keyspace-events ",
    },
];

/// The values of `--without` for what is no thing of one keyspace. Every Ringcask source here has an
/// application, and `hidden_keys` has the users who may not see all.
const OTHER_PARTS: [&str; 2] = ["applications", "hidden"];

/// The categories of commands that store nothing of their own.
const OTHER_CATEGORIES: &str =
    "read write pubsub admin fast slow blocking dangerous connection transaction";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Ringcask,
    Redis,
    RedisCluster,
    Kvrocks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Scan,
    Replica,
    Events,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Plain,
    Application,
}

/// Each source with a way that it allows, and the parts that are refused on the way into the plain
/// databases and into an application.
const ROUTES: [(Source, Way, [&str; 2]); 8] = [
    (Source::Ringcask, Way::Scan, ["applications,events", "applications"]),
    (Source::Ringcask, Way::Events, ["applications", "applications"]),
    (Source::Redis, Way::Scan, ["events", ""]),
    (Source::Redis, Way::Replica, ["events", ""]),
    (Source::Redis, Way::Events, ["", ""]),
    (Source::RedisCluster, Way::Scan, ["events", ""]),
    (Source::RedisCluster, Way::Events, ["", ""]),
    (Source::Kvrocks, Way::Scan, ["functions,indexes", "functions,indexes"]),
];

/// Sends requests, and returns the last reply.
fn send(client: &mut Resp, requests: &str) -> String {
    let mut reply = String::new();
    for request in requests.split(';') {
        let words: Vec<String> = request.split(' ').map(|word| word.replace('~', " ")).collect();
        client.send(&words);
        reply = client.gist();
    }
    reply
}

impl Thing {
    fn is_at(&self, mut client: Resp) -> bool {
        let reply = send(&mut client, self.probe.0);
        !reply.starts_with('-') && reply.contains(self.probe.1)
    }
}

impl Source {
    /// Starts one, and returns the addresses of its primaries with what keeps them running.
    fn start(self) -> Option<(Vec<SocketAddr>, Box<dyn Any>)> {
        Some(match self {
            Self::Ringcask => {
                let server = standalone();
                let password = add(&mut Resp::connect(server.address()), "mail", STORE);
                log_in(server.address(), &password).words("SET draft 1");
                (vec![server.address()], Box::new(server))
            }
            Self::Redis => {
                let redis = Redis::start("")?;
                (vec![redis.address], Box::new(redis))
            }
            Self::RedisCluster => {
                let nodes = redis_cluster()?;
                (nodes.iter().map(|node| node.address).collect(), Box::new(nodes))
            }
            Self::Kvrocks => {
                let kvrocks = Kvrocks::start()?;
                (vec![kvrocks.address], Box::new(kvrocks))
            }
        })
    }

    /// Returns whether it can have a thing that an import can read.
    fn can_have(self, thing: &Thing) -> bool {
        let lacking: &[&str] = match self {
            Self::Ringcask => &[],
            Self::Redis => &["book", "the index names"],
            Self::RedisCluster => &["book", "the index names", "second in database 1"],
            // Its bitmaps and HyperLogLogs are types of its own, which an import names and fails.
            Self::Kvrocks => &["bits", "seen", "notify-keyspace-events", "second in database 1"],
        };
        !lacking.contains(&thing.name)
    }
}

const STORE: &str = r#"{"kind":"store","database_count":2}"#;

/// A source with things, and an empty target.
struct Trip {
    source: SocketAddr,
    server: Server,
    /// The password of the target, if that is an application.
    password: Option<String>,
}

impl Trip {
    fn target(&self) -> Resp {
        let address = self.server.address();
        self.password.as_ref().map_or_else(|| Resp::connect(address), |it| log_in(address, it))
    }

    fn command(&self, words: &str, parts: &str) -> std::process::Command {
        let mut command = kvclient(self.server.address(), words);
        command.arg(format!("redis://{}", self.source));
        command.args(self.password.as_ref().map(|_| "--app=shop"));
        command.args((!parts.is_empty()).then(|| format!("--without={parts}")));
        command
    }

    /// Checks the refusal, and then copies without the `parts`. Returns the refusal.
    fn copy(&self, way: Way, parts: &str) -> String {
        let words = match way {
            Way::Scan => "import",
            Way::Replica => "import --follow",
            Way::Events => "import --follow --by-events",
        };
        let mut refusal = String::new();
        if !parts.is_empty() {
            refusal = Running::start(&mut self.command(words, "")).failure();
            assert!(refusal.contains(&format!("add --without {parts}\n")), "{refusal}");
            assert!(!THINGS.iter().any(|thing| thing.is_at(self.target())), "{refusal}");
        }
        let import = Running::start(&mut self.command(words, parts));
        if way == Way::Scan {
            import.ends(0, "stored");
        } else {
            let _follower = import.says("caught up");
            Running::start(&mut self.command("import --finish", parts)).ends(0, "finished");
        }
        refusal
    }

    /// Checks that `compare` finds no difference, and then misses each of the things.
    fn compare(&self, things: &[&Thing], parts: &str) {
        run(&mut self.command("compare", parts)).succeeded();
        for thing in things {
            let delete = format!("DEL {}", thing.name);
            send(&mut self.target(), if thing.remove.is_empty() { &delete } else { thing.remove });
        }
        let ended = run(&mut self.command("compare", parts));
        assert_eq!((ended.code(), ended.stdout.lines().count()), (1, things.len()), "{ended:?}");
        assert!(things.iter().all(|thing| ended.stdout.contains(thing.name)), "{ended:?}");
    }
}

#[test]
#[ignore = "heavy: sixteen moves"]
fn each_thing_arrives_or_is_named_in_a_refusal_r113() {
    for (source, way, refused) in ROUTES {
        let Some((nodes, _running)) = source.start() else { continue };
        let mut things: Vec<&Thing> = THINGS.iter().filter(|it| source.can_have(it)).collect();
        for thing in &things {
            nodes.iter().for_each(|node| drop(send(&mut Resp::connect(*node), thing.create)));
            let is_there = nodes.iter().any(|node| thing.is_at(Resp::connect(*node)));
            assert!(is_there, "{source:?} lacks {}", thing.name);
        }
        if way == Way::Events {
            // The move itself needs this setting, which then is no thing of the source.
            nodes.iter().for_each(|node| drop(ask(*node, "CONFIG SET notify-keyspace-events EA")));
            things.retain(|thing| thing.part != "events");
        }

        for (target, parts) in [Target::Plain, Target::Application].into_iter().zip(refused) {
            let route = format!("{source:?} by {way:?} into {target:?}");
            println!("{route}");
            let server = standalone();
            let admin = &mut Resp::connect(server.address());
            let password = (target == Target::Application).then(|| add(admin, "shop", STORE));
            let trip = Trip { source: nodes[0], server, password };
            let refusal = trip.copy(way, parts);
            assert_eq!(refusal.contains("the application mail"), source == Source::Ringcask);
            let (arrived, missing): (Vec<&Thing>, Vec<&Thing>) =
                things.iter().partition(|thing| thing.is_at(trip.target()));
            for thing in missing {
                assert!(refusal.contains(thing.name), "{route} has lost {}", thing.name);
            }
            if way == Way::Events {
                let setting = trip.target().last_of("CONFIG GET notify-keyspace-events");
                assert!(!setting.contains('A'), "{route}: {setting}");
            }
            trip.compare(&arrived, parts);
        }
    }
}

#[test]
fn the_table_has_each_category_of_commands_and_each_value_of_without() {
    let server = standalone();
    let categories = ask(server.address(), "ACL CAT");
    let known = THINGS.iter().map(|thing| thing.category).chain(OTHER_CATEGORIES.split(' '));
    let known: BTreeSet<&str> = known.filter(|name| !name.is_empty()).collect();
    assert_eq!(categories.split(' ').collect::<BTreeSet<_>>(), known);

    let refusal = run(&mut kvclient(server.address(), "compare redis://a --without none")).stderr;
    let (_, values) = refusal.split_once("[possible values: ").expect(&refusal);
    let values: BTreeSet<&str> = values.split(']').next().unwrap().split(", ").collect();
    let known = THINGS.iter().map(|thing| thing.part).chain(OTHER_PARTS);
    assert_eq!(values, known.filter(|name| !name.is_empty()).collect());
}

#[test]
fn an_application_keeps_its_own_events_and_a_setting_that_changes_is_checked_at_the_finish() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events Ex") else { return };
    let server = standalone();
    let target = server.address();
    let shop = &mut log_in(target, &add(&mut Resp::connect(target), "shop", STORE));
    shop.words("CONFIG SET notify-keyspace-events Kl");
    redis.kvclient(target, "import --app shop").ends(0, "the application shop has notify");
    assert_eq!(shop.last_of("CONFIG GET notify-keyspace-events"), "notify-keyspace-events lxKE");

    ask(target, "CONFIG SET notify-keyspace-events Ex");
    let _follower = redis.follow(target);
    redis.write("CONFIG SET notify-keyspace-events Egx");
    redis.kvclient(target, "import --finish").ends(1, "CONFIG SET notify-keyspace-events xEg");
    ask(target, "CONFIG SET notify-keyspace-events xEg");
    redis.finish(target);

    redis.write("CONFIG SET notify-keyspace-events KEgx, ACL SETUSER default -config");
    redis.kvclient(target, "compare").ends(0, "does not tell its notify-keyspace-events");
}
