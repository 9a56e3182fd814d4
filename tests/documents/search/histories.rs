//! Tests that random writes and searches give the same results as a model (R176). They run in
//! standalone, pinned and spread databases, through kills and a join. Each search follows its write
//! at once, at another server.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;

use fastrand::Rng;
use harness::applications::log_in;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Server, Setup, eventually, eventually_some};
use resp::{Reply, read_reply};

use super::model::{self, Item, Question, Row, Words, words_of};

const KEY_COUNT: usize = 60;

/// A client that uses all running servers. It tracks the hashes and the JSON documents that it has
/// written, in that order.
struct Driver {
    password: Option<String>,
    connections: Vec<Resp>,
    items: [BTreeMap<String, Item>; 2],
    rng: Rng,
}

fn index_name(is_json: bool) -> &'static str {
    if is_json { "documents" } else { "hashes" }
}

fn text_of(reply: &Reply<'_>) -> String {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?}") };
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn check(question: &Question, items: &BTreeMap<String, Item>, reply: &Reply<'_>) {
    let Reply::Array(parts) = reply else { panic!("{reply:?}") };
    let [Reply::Integer(total), hits @ ..] = &parts[..] else { panic!("{parts:?}") };
    let row_of = |[key, score, content]: &[Reply<'_>; 3]| -> Row {
        let Reply::Array(content) = content else { panic!("{content:?}") };
        let number = content.as_chunks().0.iter().find_map(|[name, value]| {
            let is_number = text_of(name) == "number" && !matches!(value, Reply::Null);
            is_number.then(|| text_of(value).parse().unwrap())
        });
        (text_of(key), text_of(score).parse().unwrap(), number)
    };
    let rows: Vec<_> = hits.as_chunks().0.iter().map(row_of).collect();
    question.check(items, (*total).try_into().unwrap(), &rows);
}

impl Driver {
    fn new(seed: u64, servers: &[Server], password: Option<String>) -> Self {
        let rng = Rng::with_seed(seed);
        let mut driver = Self { password, connections: Vec::new(), items: Default::default(), rng };
        driver.connect(servers);
        // Write some documents before the indexes exist.
        (0..KEY_COUNT).for_each(|_| driver.write());
        driver.create_indexes();
        driver
    }

    fn connect(&mut self, servers: &[Server]) {
        let connect = |address: SocketAddr| match &self.password {
            Some(password) => log_in(address, password),
            None => Resp::connect(address),
        };
        let running = servers.iter().filter(|server| server.is_running());
        self.connections = running.map(|server| connect(server.address())).collect();
    }

    /// Sends idempotent requests, and repeats them until the last one's reply is not an error.
    fn ask(&mut self, requests: &[Words]) -> Vec<u8> {
        eventually_some("a server answers", || {
            let index = self.rng.usize(..self.connections.len());
            let replies = requests.iter().map(|it| self.connections[index].ask(it));
            let reply = replies.collect::<Vec<_>>().pop()?;
            // A search inside a transaction can fail on its own, so look for nested errors too.
            if reply.starts_with(b"-") || reply.windows(4).any(|it| it == b"\r\n-E") {
                println!("{}", reply.escape_ascii());
                return None;
            }
            Some(reply)
        })
    }

    fn say(&mut self, request: &str) -> Vec<u8> {
        self.ask(&[words_of(request)])
    }

    fn create_indexes(&mut self) {
        for is_json in [false, true] {
            let head = words_of(&format!("FT.CREATE {}", index_name(is_json)));
            assert_eq!(self.ask(&[[head, model::schema(is_json)].concat()]), b"+OK\r\n");
        }
    }

    fn key(&mut self) -> String {
        format!("doc:{}", self.rng.usize(..KEY_COUNT))
    }

    fn forget(&mut self, key: &str) -> [Option<Item>; 2] {
        self.items.each_mut().map(|items| items.remove(key))
    }

    /// Returns the commands that replace a key with a random document, and updates the model.
    fn replacement(&mut self) -> Vec<Words> {
        let key = self.key();
        let item = Item::random(&mut self.rng);
        let is_json = self.rng.bool();
        let mut write;
        if is_json {
            write = words_of(&format!("JSON.SET {key} $"));
            write.push(item.to_json());
        } else {
            write = words_of(&format!("HSET {key}"));
            write.extend(item.to_hash().into_iter().flat_map(|(name, value)| [name, value]));
            // Make half of the hashes large enough to be stored in pages.
            for number in 0..self.rng.u8(..2) * 10 {
                write.extend([format!("filler{number}").into_bytes(), vec![b'x'; 400]]);
            }
        }
        self.forget(&key);
        self.items[usize::from(is_json)].insert(key.clone(), item);
        vec![words_of(&format!("DEL {key}")), write]
    }

    fn in_transaction(&mut self, requests: Vec<Words>) -> Vec<u8> {
        self.ask(&[vec![words_of("MULTI")], requests, vec![words_of("EXEC")]].concat())
    }

    fn write(&mut self) {
        let replacement = self.replacement();
        self.in_transaction(replacement);
    }

    fn change(&mut self) {
        let key = self.key();
        match self.rng.u8(..12) {
            0 => _ = self.say(&format!("DEL {key}")),
            1 => _ = self.say(&format!("SET {key} no-document")),
            2 => {
                self.say(&format!("PEXPIRE {key} 2"));
                eventually("it expires", || self.say(&format!("EXISTS {key}")) == b":0\r\n");
            }
            3 => {
                let Some(item) = self.items[0].get_mut(&key) else { return };
                (item.number, item.is_misfit) = (None, false);
                self.say(&format!("HPEXPIRE {key} 2 FIELDS 1 number"));
                let ask = format!("HEXISTS {key} number");
                return eventually("the field expires", || self.say(&ask) == b":0\r\n");
            }
            4 => {
                let other = self.key();
                if other == key || self.items.iter().all(|items| !items.contains_key(&key)) {
                    return;
                }
                let rename = "if(redis.call('EXISTS',KEYS[1])==1)then(redis.call)('RENAME',KEYS[1],KEYS[2])end";
                self.say(&format!("EVAL {rename} 2 {key} {other}"));
                self.forget(&other);
                for (moved, items) in self.forget(&key).into_iter().zip(&mut self.items) {
                    items.extend(moved.map(|item| (other.clone(), item)));
                }
            }
            _ => return self.write(),
        }
        self.forget(&key);
    }

    fn search(&mut self) {
        let is_json = self.rng.bool();
        let question = Question::random(&mut self.rng);
        let head = words_of(&format!("FT.SEARCH {}", index_name(is_json)));
        let search = [head, question.args()].concat();
        if self.rng.u8(..5) > 0 {
            let reply = self.ask(&[search]);
            return check(&question, &self.items[usize::from(is_json)], &parsed(&reply));
        }
        // A transaction sees its own changes.
        let requests = [self.replacement(), self.replacement(), vec![search]].concat();
        let reply = self.in_transaction(requests);
        let Reply::Array(replies) = parsed(&reply) else { panic!("{}", reply.escape_ascii()) };
        check(&question, &self.items[usize::from(is_json)], replies.last().unwrap());
    }

    fn run(&mut self, step_count: usize) {
        for _ in 0..step_count {
            self.change();
            self.search();
        }
        self.check_totals();
    }

    /// Checks that both indexes contain all their documents, since few random queries match
    /// everything.
    fn check_totals(&mut self) {
        for is_json in [false, true] {
            let count =
                self.items[usize::from(is_json)].values().filter(|it| !it.is_misfit).count();
            let reply = self.say(&format!("FT.SEARCH {} * LIMIT 0 0", index_name(is_json)));
            assert_eq!(String::from_utf8(reply).unwrap(), format!("*1\r\n:{count}\r\n"));
        }
    }

    fn flush(&mut self) {
        self.say("FLUSHDB");
        assert_eq!(self.say("FT._LIST"), b"*0\r\n");
        self.items = Default::default();
        self.create_indexes();
    }
}

fn parsed(reply: &[u8]) -> Reply<'_> {
    read_reply(reply).unwrap().unwrap().0
}

#[test]
fn a_standalone_server_gives_the_answers_of_the_model_through_a_kill_and_a_flush_r176() {
    let mut servers = [Server::start(&[])];
    let mut driver = Driver::new(1, &servers, None);
    driver.run(100);
    servers[0].kill();
    servers[0].start_again();
    driver.connect(&servers);
    driver.check_totals();
    driver.run(50);
    driver.flush();
    driver.run(50);
}

/// Runs random steps while each server in turn is killed, and then while another joins.
fn run_through_kills_and_a_join(seed: u64, is_pinned: bool) {
    let mut cluster = Setup::of(3).with_servers(&["--sync=never"]).start();
    let password = is_pinned.then(|| {
        let added =
            kvclient_succeeds(&cluster.servers[0], &["app", "add", "shop", "--queue", "--json"]);
        assert_eq!(cluster.status().pinned.len(), 1);
        let added: serde_json::Value = serde_json::from_str(&added.stdout).unwrap();
        added["password"].as_str().unwrap().to_owned()
    });
    let mut driver = Driver::new(seed, &cluster.servers, password);
    driver.run(40);
    for index in 0..3 {
        cluster.servers[index].kill();
        driver.connect(&cluster.servers);
        driver.check_totals();
        driver.run(25);
        cluster.servers[index].start_again();
        driver.run(25);
        cluster.wait_until_level();
    }
    cluster.start_server(cluster.launch());
    driver.run(60);
    cluster.wait_until_settled();
    driver.connect(&cluster.servers);
    driver.run(30);
    driver.flush();
    driver.run(20);
}

#[test]
fn a_spread_database_gives_the_answers_of_the_model_through_kills_and_a_join_r176() {
    run_through_kills_and_a_join(2, false);
}

#[test]
fn a_pinned_database_gives_the_answers_of_the_model_through_kills_and_a_join_r176() {
    run_through_kills_and_a_join(3, true);
}

#[test]
fn a_hash_whose_pages_are_rewritten_all_the_time_is_never_missed_or_torn_r175() {
    let cluster = Setup::steady(3).with_servers(&["--sync=never"]).start();
    let write = |client: &mut Resp, round: usize| {
        let pairs = (0..12).map(|number| format!(" f{number} {round:0>400}")).collect::<String>();
        assert!(client.last_of(&format!("HSET hot{pairs}")).starts_with(':'));
    };
    let client = &mut Resp::connect(cluster.servers[0].address());
    write(client, 0);
    assert_eq!(client.last_of("FT.CREATE i SCHEMA f0 NUMERIC f11 NUMERIC"), "+OK");
    let is_over = &AtomicBool::new(false);
    let replies: Vec<_> = thread::scope(|scope| {
        let mut writer = Resp::connect(cluster.servers[1].address());
        scope.spawn(move || {
            (1..).take_while(|_| !is_over.load(SeqCst)).for_each(|round| write(&mut writer, round));
        });
        let replies = (0..300).map(|_| client.last_of("FT.SEARCH i @f0>=0")).collect();
        is_over.store(true, SeqCst);
        replies
    });
    for reply in replies {
        let mut values: Vec<_> = reply.split(' ').filter(|word| word.len() == 400).collect();
        assert_eq!(values.len(), 12, "{reply}");
        values.dedup();
        assert_eq!(values.len(), 1, "{reply}");
    }
}
