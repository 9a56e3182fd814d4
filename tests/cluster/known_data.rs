//! Test data in which every value is known: 3,000 strings, and large hashes and sorted sets.
//!
//! Each string, field and member is an *item* with a number. Writes come in [`Round`]s, and an
//! item's value shows which round wrote it. All writes are idempotent, so they can be repeated
//! after a failover.

use std::collections::BTreeMap;

use bitcask::{SlotId, Store};
use harness::cluster::SLOT_COUNT;
use harness::resp::Resp;
use harness::{Cluster, Server, copies, eventually, kvclient, records};

use super::damage::slot_of;

const STRING_COUNT: usize = 3_000;

/// The number of items in one collection, which is enough for a tree of several pages.
const MEMBER_COUNT: usize = 120;

/// The number of all items: the strings, and those of two hashes and two sorted sets.
const ITEM_COUNT: usize = STRING_COUNT + 4 * MEMBER_COUNT;

/// The number of requests in one pipeline.
const BATCH_COUNT: usize = 500;

/// How many strings one check for stale values reads. They include changed strings of every slot.
const SAMPLE_COUNT: usize = 240;

/// A set of writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Round {
    /// Writes five of every six items. A disk image contains only these writes.
    Old,
    /// Changes half of the items: it overwrites a sixth, deletes a sixth and adds a sixth.
    New,
    /// The writes that clients make while a server on an old image serves alone. They go to the
    /// [contested](is_contested) slots.
    Rival,
}

/// Returns whether [`Round::Rival`] writes to the slot.
pub(super) fn is_contested(slot: u16) -> bool {
    slot.is_multiple_of(2)
}

/// A string, a field of a hash, or a member of a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Item(usize);

impl Item {
    fn key(self) -> String {
        match self.0.checked_sub(STRING_COUNT).map(|number| number / MEMBER_COUNT) {
            None => format!("key{}", self.0),
            Some(number @ 0..2) => format!("hash{number}"),
            Some(number) => format!("zset{number}"),
        }
    }

    fn slot(self) -> u16 {
        slot_of(&self.key())
    }

    /// Returns the request that reads the item.
    fn read(self) -> String {
        self.request(["GET", "HGET", "ZSCORE"])
    }

    /// Returns the request that sets the item to `value`, or deletes it.
    fn write(self, value: Option<&String>) -> String {
        let key = self.key();
        match value {
            None => self.request(["DEL", "HDEL", "ZREM"]),
            Some(score) if key.starts_with("zset") => format!("ZADD {key} {score} {:040}", self.0),
            Some(value) => format!("{} {value}", self.request(["SET", "HSET", "ZADD"])),
        }
    }

    /// Returns a request about the item, with the command for its type.
    fn request(self, [string, hash, zset]: [&str; 3]) -> String {
        let key = self.key();
        if self.0 < STRING_COUNT {
            return format!("{string} {key}");
        }
        let command = if key.starts_with("hash") { hash } else { zset };
        format!("{command} {key} {:040}", self.0)
    }
}

/// The data that clients must read: the value of each item that exists.
#[derive(Clone, Debug, Default)]
pub(super) struct Data(BTreeMap<Item, String>);

fn items() -> impl Iterator<Item = Item> {
    (0..ITEM_COUNT).map(Item)
}

/// Sends the requests to `server`, and returns the replies. A refused request is repeated until it
/// succeeds.
fn ask_all(server: &Server, requests: &[String]) -> Vec<String> {
    let mut client = Resp::connect(server.address());
    let mut replies = Vec::new();
    for batch in requests.chunks(BATCH_COUNT) {
        client.send_together(batch);
        replies.extend(batch.iter().map(|_| client.gist()));
    }
    for (request, reply) in requests.iter().zip(&mut replies) {
        if reply.starts_with('-') {
            eventually(&format!("`{request}` is done, after {reply}"), || {
                *reply = client.last_of(request);
                !reply.starts_with('-')
            });
        }
    }
    replies
}

impl Data {
    /// Writes a round through `server`, and returns the data after it.
    pub(super) fn write(&self, round: Round, server: &Server) -> Self {
        let mut data = self.clone();
        let mut requests = Vec::new();
        for item in items() {
            match (round, item.0 % 6) {
                (Round::Rival, _) if !is_contested(item.slot()) => continue,
                (Round::Old, 0..5) | (Round::New, 0 | 5) | (Round::Rival, 1 | 2) => {
                    data.0.insert(item, format!("{}{:04}", round as u8 + 1, item.0))
                }
                (Round::New, 1) | (Round::Rival, 3) => data.0.remove(&item),
                _ => continue,
            };
            requests.push(item.write(data.0.get(&item)));
        }
        ask_all(server, &requests);
        data
    }

    /// Returns this data, with the contested slots replaced by those of `other`.
    pub(super) fn with_contested_slots_of(&self, other: &Self) -> Self {
        let kept = self.0.iter().filter(|(item, _)| !is_contested(item.slot()));
        let taken = other.0.iter().filter(|(item, _)| is_contested(item.slot()));
        Self(kept.chain(taken).map(|(item, value)| (*item, value.clone())).collect())
    }

    /// Returns this data without the string `key`.
    pub(super) fn without(&self, key: &str) -> Self {
        let mut data = self.clone();
        data.0.retain(|item, _| item.key() != key);
        data
    }

    /// Asserts that `server` answers the read of every item with this data.
    pub(super) fn assert_served(&self, server: &Server) {
        let requests: Vec<String> = items().map(Item::read).collect();
        let mismatch = |(item, reply): (Item, String)| {
            let expected = self.0.get(&item).map_or("$-1", String::as_str);
            (reply != expected).then(|| format!("{}: {reply}, not {expected}", item.read()))
        };
        let wrong: Vec<_> = items().zip(ask_all(server, &requests)).filter_map(mismatch).collect();
        let shown = &wrong[..wrong.len().min(10)];
        assert!(wrong.is_empty(), "{} wrong at {}: {shown:#?}", wrong.len(), server.address());
    }

    /// Asserts that `server` either answers reads with this data or refuses them, for a sample of
    /// strings from all slots. This uses the line protocol, in which a server answers from its own
    /// copy and does not wait.
    pub(super) fn assert_nothing_else_is_served(&self, server: &Server) {
        let mut line = server.connect();
        let sample = || items().take(SAMPLE_COUNT);
        line.send(sample().map(|item| format!("get {}\n", item.key())).collect::<String>());
        for item in sample() {
            let expected = match self.0.get(&item) {
                Some(value) => format!("get_success {} {value}", item.key()),
                None => format!("get_error {} not found", item.key()),
            };
            let reply = line.line();
            assert!(reply == expected || reply.starts_with("server_"), "{reply}, not {expected}");
        }
    }

    /// Waits until the cluster is healthy, and asserts that every server's own copies contain this
    /// data. This stops the servers.
    pub(super) fn assert_in_all_copies(&self, cluster: &mut Cluster) {
        let health = ["cluster", "health", "--settled", "--wait", "150"];
        kvclient(&cluster.servers[0], &health).succeeded();
        cluster.running().for_each(|server| self.assert_served(server));
        // The reads above may have been forwarded. So compare the stored records too, which shows
        // that every server has the same collections.
        copies::assert_equal(cluster);
        for server in &cluster.servers {
            let store = records::open(server.dir()).unwrap();
            self.assert_strings_in(&store, |slot| store.has_slot(slot));
        }
    }

    /// Asserts that `store` contains exactly this data's strings, in the slots that `is_checked`
    /// selects.
    pub(super) fn assert_strings_in(&self, store: &Store, is_checked: impl Fn(SlotId) -> bool) {
        let slots = (0..SLOT_COUNT).filter_map(SlotId::new).filter(|slot| is_checked(*slot));
        let copies: BTreeMap<u16, records::Copy> =
            slots.map(|slot| (slot.index(), records::read(store, slot).unwrap())).collect();
        assert!(!copies.is_empty());
        for item in items().take(STRING_COUNT) {
            let Some(copy) = copies.get(&item.slot()) else { continue };
            let found = copy.get(item.key().as_bytes()).map(|(_, value)| value.as_slice());
            assert_eq!(found, self.0.get(&item).map(String::as_bytes), "{item:?}");
        }
    }
}
