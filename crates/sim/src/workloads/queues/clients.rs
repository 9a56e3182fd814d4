//! The clients of the queues workload, and the checks that each makes of its own replies.

use std::collections::BTreeSet;

use fastrand::Rng;
use redis::pieces::{Part, write_commands};

use super::checks::texts_in;
use super::connection::Connection;
use super::store::{GROUPS, LISTS, STREAM};
use super::{BEGIN_AT, QUIET_AT};
use crate::queue::{MS, Nanos, SECOND};

pub type Client = fn(&mut Connection<'_>);

/// The most pages that `ZRANK` may read. Finding a rank among [`MEMBER_COUNT`] members takes two
/// walks down from the root, whereas counting would read up to 60 leaves.
const RANK_PAGE_COUNT_MAX: usize = 12;
const MEMBER_COUNT: usize = 120;

/// Draws how many clients there are of each kind.
pub fn draw(rng: &mut Rng) -> Vec<Client> {
    let kinds: [(Client, _); 9] = [
        (produce, 1..=2),
        (work, 1..=6),
        (read_stream, 0..=4),
        (consume, 0..=4),
        (publish, 0..=2),
        (subscribe, 1..=3),
        (scan, 0..=1),
        (forge, 0..=1),
        (restore, 0..=1),
    ];
    kinds.into_iter().flat_map(|(client, counts)| vec![client; rng.usize(counts)]).collect()
}

/// Draws workers, and adds a producer that first pins their database.
pub fn draw_for_change_of_placement(rng: &mut Rng) -> Vec<Client> {
    let mut all = vec![work as Client; rng.usize(1..=6)];
    all.push(pin_and_produce);
    all
}

/// Pins the database while workers wait, and gives them the time that R106 allows for following the
/// change.
fn pin_and_produce(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT + client.draw(SECOND));
    client.host.state().store.pinned = record_names::Pinned::from_iter([0]);
    client.host.pause(SECOND + 10 * MS);
    produce(client);
}

fn is_error(reply: &[u8]) -> bool {
    reply.starts_with(b"-")
}

impl Connection<'_> {
    fn draw(&self, limit: u64) -> u64 {
        self.host.state().rng.u64(..limit)
    }

    /// Pauses for up to `time`, often much less. Returns whether clients still begin new work.
    fn rest(&self, time: Nanos) -> bool {
        self.host.pause(self.draw(time) >> self.draw(8));
        self.host.time() < QUIET_AT
    }

    fn fail(&self, what: String) {
        self.host.state().log.fail(what);
    }

    /// Sends a command, and repeats it as long as it is refused with `TRYAGAIN`.
    fn retry_until_done(&mut self, words: &[impl AsRef<[u8]>]) -> Vec<u8> {
        std::iter::repeat_with(|| self.ask(words)).find(|it| !it.starts_with(b"-TRYAGAIN")).unwrap()
    }

    /// Sends a command that blocks on these keys. Returns the reply, and the stream's length when
    /// the client first slept.
    pub(super) fn block(
        &mut self,
        keys: &[&'static str],
        words: &[&str],
    ) -> (Vec<String>, Option<usize>) {
        self.host.state().log.note_awaited_data(self.host.number, keys.to_vec());
        let reply = self.ask(words);
        let wish = self.host.state().log.wishes.remove(&self.host.number).unwrap();
        (texts_in(&reply), wish.entry_count)
    }
}

/// Pushes jobs, and adds entries to the stream.
fn produce(client: &mut Connection<'_>) {
    for round in 0.. {
        if client.draw(3) == 0 {
            // Add several entries in one transaction, so that they share one wake-up hint.
            client.ask(&["MULTI"]);
            for _ in 0..=client.draw(4) >> client.draw(3) {
                client.ask(&["XADD", STREAM, "0-*", "field", "value"]);
            }
            client.ask(&["EXEC"]);
        } else {
            let job = |index| format!("job {}.{round}.{index}", client.host.number);
            let jobs: Vec<_> = (0..=client.draw(12) >> client.draw(4)).map(job).collect();
            let head = ["LPUSH", LISTS[client.draw(2) as usize]].map(String::from);
            // If the jobs are pushed one by one, each push races with the pop of the previous job.
            for jobs in jobs.chunks([1, jobs.len()][client.draw(2) as usize]) {
                if !is_error(&client.ask(&[&head[..], jobs].concat())) {
                    client.host.state().log.pushed.extend_from_slice(jobs);
                }
            }
        }
        if !client.rest(SECOND) {
            return;
        }
    }
}

/// Pops jobs. Now and then the client closes its connection while it waits.
fn work(client: &mut Connection<'_>) {
    let many = ["empty", LISTS[0], "unused", LISTS[1], LISTS[0]];
    let keys = [&LISTS[..], &LISTS[..1], &LISTS[1..], &many][client.draw(4) as usize];
    let time_out = ["0", "0", "0.003", "0.2"][client.draw(4) as usize];
    let time_max = [MS, 100 * MS, SECOND][client.draw(3) as usize];
    loop {
        let is_busy = client.rest(time_max);
        if is_busy && client.draw(6) == 0 {
            client.host.closes_at = client.host.time() + client.draw(200 * MS);
        }
        let time_out = if is_busy && client.draw(4) > 0 { time_out } else { "0" };
        let (reply, _) = client.block(keys, &[&["BRPOP"], keys, &[time_out]].concat());
        client.host.state().log.popped.extend(reply.into_iter().nth(1));
        if client.host.closes_at < Nanos::MAX {
            client.reopen();
        }
    }
}

/// Waits for the next entry of the stream, whose ids are 0-1, 0-2 and so on.
fn read_stream(client: &mut Connection<'_>) {
    while client.rest(SECOND) {
        let (reply, count) =
            client.block(&[STREAM], &["XREAD", "BLOCK", "0", "STREAMS", STREAM, "$"]);
        let first = reply.get(1).map(|id| id["0-".len()..].parse::<usize>().unwrap());
        if first.zip(count).is_some_and(|(first, count)| first > count + 1) {
            client.fail(format!("R57: a reader of a stream misses the entries before {first:?}"));
        }
    }
}

/// Waits for one entry of the stream, as a consumer of a group.
pub(super) fn take_entry(client: &mut Connection<'_>, group: &'static str, time_out_ms: &str) {
    let words =
        format!("XREADGROUP GROUP {group} c COUNT 1 NOACK BLOCK {time_out_ms} STREAMS {STREAM} >");
    client.block(&[STREAM, group], &words.split(' ').collect::<Vec<_>>());
}

/// Consumes the stream's entries, taking turns with the other consumers of its group.
fn consume(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    let group = GROUPS[usize::from(client.draw(4) == 0)];
    client.retry_until_done(&["XGROUP", "CREATE", STREAM, group, "0", "MKSTREAM"]);
    while client.rest(SECOND) {
        let time_out_ms = ["0", "0", "3", "200"][client.draw(4) as usize];
        take_entry(client, group, time_out_ms);
    }
}

/// Publishes numbered messages, on their own or together with a write.
fn publish(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    for number in 0.. {
        if !client.rest(SECOND) {
            return;
        }
        let (message, at) = (format!("{}.{number:06}", client.host.number), client.host.time());
        let is_plain = client.draw(2) == 0;
        if !is_plain {
            client.ask(&["MULTI"]);
            client.ask(&["SET", "result", &message]);
        }
        client.host.may_lose_write = true;
        client.ask(&["PUBLISH", "news", &message]);
        if is_plain || !is_error(&client.ask(&["EXEC"])) {
            client.host.state().log.published.insert(message, at);
        }
    }
}

/// Subscribes, and subscribes again when disconnected. Now and then the client stops reading for a
/// while.
fn subscribe(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    while client.rest(SECOND) {
        client.ask(&["SUBSCRIBE", "news"]);
        let (at, inbox) = (client.host.time(), client.host.inbox.clone());
        client.host.state().log.subscriptions.push((at, inbox.clone()));
        inbox.set_reading(client.draw(4) > 0);
        client.host.pause_unless(client.draw(SECOND), || inbox.is_closed());
        inbox.set_reading(true);
        client.host.pause_unless(1000 * SECOND, || inbox.is_closed());
        client.reopen();
    }
}

/// Scans a sorted set while it removes members that it has seen, and asks for a rank.
fn scan(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    // The first member is long, so that `ZSCAN` returns the set in pages and not all at once.
    let all: Vec<_> =
        (0..MEMBER_COUNT).map(|it| format!("{it:0>len$}", len = [65, 8][it.min(1)])).collect();
    let pairs = all.iter().flat_map(|member| ["1", member]);
    client.retry_until_done(&["ZADD", "ranks"].into_iter().chain(pairs).collect::<Vec<_>>());
    let member = &all[client.draw(MEMBER_COUNT as u64) as usize];
    let page_count = {
        let store = &mut client.host.state().store;
        store.ask(&["ZRANK", "ranks", member]);
        store.page_count
    };
    if page_count > RANK_PAGE_COUNT_MAX {
        client.fail(format!("R52: a rank takes {page_count} pages"));
    }
    let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
    loop {
        let mut reply =
            texts_in(&client.retry_until_done(&["ZSCAN", "ranks", &cursor, "COUNT", "30"]));
        cursor = reply.remove(0);
        client.retry_until_done(&["ZREM", "ranks", &reply[0]]);
        seen.extend(reply.into_iter().step_by(2));
        if cursor == "0" {
            break;
        }
    }
    if seen.len() < all.len() {
        client.fail(format!("R52: a scan skips {} members", all.len() - seen.len()));
    }
}

/// Tries to store a copy of a collection's head as a string, and to overwrite a page. Checks that
/// neither does harm.
fn forge(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    client.retry_until_done(&["RPUSH", "victim", &"x".repeat(100), &"y".repeat(100)]);
    let head = client.host.state().store.records[&b"victim"[..]].clone();
    let page = record_names::PagesId::in_head(&head).unwrap().page(1);
    client.retry_until_done(&[&b"SET"[..], b"string", &head]);
    client.retry_until_done(&[&b"SET"[..], &page, b"value"]);
    if client.retry_until_done(&["TYPE", "string"]) != b"+none\r\n" {
        client.fail("R51: a string is taken for a head".into());
    }
    if texts_in(&client.retry_until_done(&["LRANGE", "victim", "0", "-1"])).len() != 2 {
        client.fail("R51: a client has damaged a collection".into());
    }
}

/// Restores a list in pieces. After a failure or an interruption, starts again with the first
/// piece.
fn restore(client: &mut Connection<'_>) {
    client.host.pause(BEGIN_AT);
    let all: Vec<_> = (0..12).map(|number| format!("{number:020}")).collect();
    let rows: Vec<_> = all.iter().map(|element| vec![element.clone().into_bytes()]).collect();
    let mut store = |(index, rows)| {
        let mut reply = Vec::new();
        let mut ask = |words: &[&[u8]]| reply = client.ask(words);
        write_commands((b"restored", Part::List, rows), (index == 0, None), &mut ask);
        !is_error(&reply) && client.draw(6) > 0
    };
    while !rows.chunks(4).enumerate().all(&mut store) {}
    let found = texts_in(&client.retry_until_done(&["LRANGE", "restored", "0", "-1"]));
    if found != all {
        client.fail(format!("R51: a restored list has {} elements", found.len()));
    }
}
