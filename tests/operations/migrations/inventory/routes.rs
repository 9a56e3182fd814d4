//! The table of routes. A route is one way in which things get from a source to a target.

use self::Source::{Kvrocks, LimitedUser, Redis, RedisCluster, RedisDump, Ringcask};
use self::Way::{Backup, Base, Denied, Events, Export, Increments, Replica, Scan};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Ringcask,
    /// A standalone Ringcask, read by an `admin` who sees only the keys that begin with `my:`.
    LimitedUser,
    Redis,
    /// A Redis of which only the dump is read.
    RedisDump,
    RedisCluster,
    Kvrocks,
}

/// The commands that transfer the things. The strings are shell lines: `kvclient` talks to the
/// source in the first, and to the target in the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// `import`, and then `compare`.
    Scan,
    /// `import --follow` as a replica, `--finish` and `compare`.
    Replica,
    /// Like `Replica`, but following by keyspace events.
    Events,
    /// One export of the shared databases, and another of the application.
    Export(&'static str, &'static str),
    /// One backup. It is restored as a whole, and then its application is restored under another
    /// name.
    Backup(&'static str, &'static str),
    /// Like `Backup`, but with a history that has the things in its base.
    Base,
    /// Like `Backup`, but with a history that has the things only in its increments.
    Increments,
    /// A command that cannot omit anything, so it must refuse the limited user.
    Denied(&'static str),
}

impl Way {
    /// Returns whether the target reads from the running source, rather than from a file.
    pub(super) fn is_live(self) -> bool {
        matches!(self, Scan | Replica | Events)
    }
}

/// The values of `--without` that a route needs: first when the target is the shared databases,
/// then when it is an application.
pub(super) type Refused = [&'static str; 2];

pub(super) type Route = (Source, Way, Refused);

const NOTHING: Refused = ["", ""];
const BY_PUT: Refused = [
    "applications,functions,indexes,events,other-keys,expiry",
    "functions,indexes,events,other-keys,expiry",
];
const BY_TABLE: Refused =
    ["applications,functions,indexes,events,other-keys", "functions,indexes,events,other-keys"];
const BY_JSONL: Refused = ["applications,functions,events", "functions,events"];
const BY_RDB: Refused = ["applications,indexes,events", "indexes,events"];

const TO_REMOTE: &str = "age-keygen -o key
    kvclient backup --remote ./far --recipient $(age-keygen -y key)
    kvclient verify ./far --identity key";

/// All routes. Consecutive routes with the same source share one running instance of it.
#[rustfmt::skip]
pub(super) const ROUTES: [Route; 32] = [
    (Ringcask, Scan, ["applications,events", "applications"]),
    (Ringcask, Events, ["applications", "applications"]),
    (Ringcask, Export("kvclient export all.txt", "kvclient import all.txt"), BY_PUT),
    (Ringcask, Export("kvclient export all.csv", "kvclient import all.csv"), BY_TABLE),
    (Ringcask, Export("kvclient export all.tsv", "kvclient import all.tsv"), BY_TABLE),
    (Ringcask, Export("kvclient export all.jsonl", "kvclient import all.jsonl"), BY_JSONL),
    (Ringcask, Export("kvclient export all.rdb", "kvclient import all.rdb"), BY_RDB),
    (Ringcask, Export("kvclient export - | cat > all", "cat all | kvclient import -"), BY_PUT),
    (Ringcask, Export("kvclient export - --format csv | cat > all", "cat all | kvclient import - --format csv"), BY_TABLE),
    (Ringcask, Export("kvclient export - --format tsv | cat > all", "cat all | kvclient import - --format tsv"), BY_TABLE),
    (Ringcask, Export("kvclient export - --format jsonl | cat > all", "cat all | kvclient import - --format jsonl"), BY_JSONL),
    (Ringcask, Export("kvclient export - --format rdb | cat > all", "cat all | kvclient import -"), BY_RDB),
    (Ringcask, Export("kvclient export all.jsonl --without snapshot", "kvclient import all.jsonl"),
        ["snapshot,applications,functions,events", "snapshot,functions,events"]),
    (Ringcask, Backup("kvclient backup --to all; kvclient verify all", "kvclient restore all"), NOTHING),
    (Ringcask, Backup("kvclient backup --to - | tee all | kvclient verify -", "cat all | kvclient restore -"), NOTHING),
    (Ringcask, Backup("kvclient backup --cluster \"$PWD/all\"; kvclient verify all", "kvclient restore all"), NOTHING),
    (Ringcask, Backup(TO_REMOTE, "kvclient restore ./far --identity key"), NOTHING),
    (Ringcask, Base, NOTHING),
    (Ringcask, Increments, NOTHING),
    (LimitedUser, Scan, ["applications,hidden,events", "applications,hidden"]),
    // An `admin` reads all keys of an application, whatever its prefixes.
    (LimitedUser, Export("kvclient export all.jsonl", "kvclient import all.jsonl"),
        ["applications,functions,events,hidden", "functions,events"]),
    (LimitedUser, Backup("kvclient backup --cluster \"$PWD/all\"", "kvclient restore all"), NOTHING),
    (LimitedUser, Denied("kvclient backup --to all"), NOTHING),
    (LimitedUser, Denied("kvclient backup --to past --follow"), NOTHING),
    (Redis, Scan, ["events", ""]),
    (Redis, Replica, ["events", ""]),
    (Redis, Events, NOTHING),
    (RedisDump, Export("redis-cli -u redis://$SERVER --rdb all.rdb", "kvclient import all.rdb"), NOTHING),
    (RedisDump, Export("redis-cli -u redis://$SERVER --rdb all.rdb", "cat all.rdb | kvclient import -"), NOTHING),
    (RedisCluster, Scan, ["events", ""]),
    (RedisCluster, Events, NOTHING),
    (Kvrocks, Scan, ["functions,indexes", "functions,indexes"]),
];
