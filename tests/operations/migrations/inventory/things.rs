//! The table of all kinds of things that a source can have.

use harness::resp::Resp;

/// A value of `--without`, and the text with which a refusal describes what that value omits.
pub(super) type Omission = (&'static str, &'static str);

/// The omission of the application that every Ringcask source has. That application holds a second
/// copy of all things.
pub(super) const APPLICATION: Omission = ("applications", "the application mail");

/// The omission of a key's expiry time.
const EXPIRY: Omission = ("expiry", "the expiry of");

/// Something that the shared databases or an application can have.
///
/// The words of a request are separated by spaces, and `~` stands for a space within a word.
/// Semicolons separate requests. `KEY` stands for the name behind the prefix `my:`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thing {
    /// The name under which `compare` reports the thing.
    pub(super) name: &'static str,
    /// The `ACL CAT` category of the commands that create the thing. May be empty.
    pub(super) category: &'static str,
    /// How the thing may be omitted. `None` if it must arrive on every route.
    omission: Option<Omission>,
    create: &'static str,
    /// A request, and a part of the reply that it gets if the thing exists.
    probe: (&'static str, &'static str),
    remove: &'static str,
    /// Whether this row is the expiring variant of a key's row.
    has_deadline: bool,
}

/// Returns the row of a string in database 0.
const fn string(
    name: &'static str,
    category: &'static str,
    create: &'static str,
    probe: (&'static str, &'static str),
) -> Thing {
    Thing { name, category, omission: None, create, probe, remove: "DEL KEY", has_deadline: false }
}

impl Thing {
    /// Marks the thing as a key that only some formats can hold. The other formats report it with
    /// `text`.
    const fn other_key(self, text: &'static str) -> Self {
        Self { omission: Some(("other-keys", text)), ..self }
    }
}

const THINGS: [Thing; 16] = [
    string("text", "string", "SET KEY Bern", ("GET KEY", "Bern")),
    string("bits", "bitmap", "SETBIT KEY 8 1", ("GETBIT KEY 8", ":1")),
    string("seen", "hyperloglog", "PFADD KEY a b", ("PFCOUNT KEY", ":2")),
    string("jobs", "list", "RPUSH KEY a b", ("LRANGE KEY 0 -1", "a b")).other_key("type list"),
    string("tags", "set", "SADD KEY red", ("SMEMBERS KEY", "red")).other_key("type set"),
    string("user", "hash", "HSET KEY name Ann", ("HGET KEY name", "Ann")).other_key("type hash"),
    string(
        "codes",
        "hash",
        "HSET KEY a 1;HEXPIRE KEY 99999 FIELDS 1 a",
        ("HTTL KEY FIELDS 1 a", ":9"),
    )
    .other_key("type hash"),
    string("due", "sortedset", "ZADD KEY 1.5 a", ("ZSCORE KEY a", "1.5")).other_key("type zset"),
    string("places", "geo", "GEOADD KEY 7 46 Bern", ("ZRANGE KEY 0 -1", "Bern"))
        .other_key("type zset"),
    string(
        "log",
        "stream",
        "XADD KEY 1-1 a 1;XGROUP CREATE KEY mail 0",
        ("XINFO GROUPS KEY", "mail"),
    )
    .other_key("type stream"),
    string("book", "json", "JSON.SET KEY $ [1815]", ("JSON.GET KEY", "1815"))
        .other_key("type ReJSON-RL"),
    Thing {
        name: "second in database 1",
        category: "",
        omission: Some(("other-keys", "my:second in database 1")),
        create: "SELECT 1;SET my:second 2",
        probe: ("SELECT 1;GET my:second", "2"),
        remove: "SELECT 1;DEL my:second",
        has_deadline: false,
    },
    Thing {
        name: "secret",
        category: "",
        omission: Some(("hidden", "may not read")),
        create: "SET secret 3",
        probe: ("GET secret", "3"),
        remove: "DEL secret",
        has_deadline: false,
    },
    Thing {
        name: "librar",
        category: "scripting",
        omission: Some(("functions", "librar")),
        create: "FUNCTION LOAD #!lua~name=sums\nredis.register_function('seven',~function()~return~7~end)",
        probe: ("FCALL seven 0", ":7"),
        remove: "FUNCTION DELETE sums",
        has_deadline: false,
    },
    Thing {
        name: "the index names",
        category: "search",
        omission: Some(("indexes", "the index names")),
        create: "FT.CREATE names ON HASH PREFIX 1 my:user SCHEMA name TAG",
        probe: ("FT.INFO names", "my:user"),
        remove: "FT.DROPINDEX names",
        has_deadline: false,
    },
    Thing {
        name: EVENTS,
        category: "",
        omission: Some(("events", EVENTS)),
        create: "CONFIG SET notify-keyspace-events Ex",
        probe: ("CONFIG GET notify-keyspace-events", "xE"),
        remove: "CONFIG SET notify-keyspace-events ",
        has_deadline: false,
    },
];

/// The name of the setting's row.
pub(super) const EVENTS: &str = "notify-keyspace-events";

/// Returns the rows of the table, plus an expiring variant of each row that has a `KEY`.
pub(super) fn all_things() -> impl Iterator<Item = Thing> {
    let keys = THINGS.into_iter().filter(|thing| thing.create.contains(" KEY "));
    let twins = keys.map(|key| Thing { category: "keyspace", has_deadline: true, ..key });
    THINGS.into_iter().chain(twins)
}

impl Thing {
    /// Returns the ways in which the thing may be omitted.
    pub(super) fn omissions(&self) -> impl Iterator<Item = Omission> {
        self.omission.into_iter().chain(self.has_deadline.then_some(EXPIRY))
    }

    pub(super) fn create_at(&self, client: &mut Resp) {
        self.send(client, self.create);
        if self.has_deadline {
            self.send(client, "EXPIRE KEY 99999");
        }
    }

    pub(super) fn remove_at(&self, client: &mut Resp) {
        self.send(client, self.remove);
    }

    pub(super) fn is_at(&self, client: &mut Resp) -> bool {
        let (requests, expected) = self.probe;
        let reply = self.send(client, requests);
        if reply.starts_with('-') || !reply.contains(expected) {
            return false;
        }
        if !requests.contains(" KEY") {
            return true;
        }
        self.send(client, "TTL KEY").starts_with(if self.has_deadline { ":9" } else { ":-1" })
    }

    /// Sends requests, beginning in database 0, and returns the last reply.
    fn send(&self, client: &mut Resp, requests: &str) -> String {
        let key = format!("my:{}{}", self.name, if self.has_deadline { ":brief" } else { "" });
        let expand = |word: &str| if word == "KEY" { key.clone() } else { word.replace('~', " ") };
        let mut reply = client.last_of("SELECT 0");
        for request in requests.split(';') {
            client.send(&request.split(' ').map(expand).collect::<Vec<_>>());
            reply = client.gist();
        }
        reply
    }
}
