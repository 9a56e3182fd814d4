//! Tests against a server that answers late, after the time-out, or not at all. Every answer must
//! go to the operation that asked, and a write without a request id must be sent only once.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::net::TcpListener;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use client::{Answer, Client, Config, Outcome, Pipeline, Stored};

use crate::support::{PATIENCE, Peer, RING, SHORT, Script, client_with};

#[test]
fn an_operation_that_ran_out_of_time_does_not_send_the_next_one_twice() {
    let (sender, receiver) = std::sync::mpsc::channel();
    let silent: Script = Box::new(|mut peer: Peer| {
        assert_eq!((peer.raw_line(), peer.raw_line()), ("ecs".into(), "keyrange_read".into()));
        peer.wait_for_end();
    });
    let good: Script = Box::new(move |mut peer| {
        loop {
            let line = peer.line();
            let Some(key) = line.split(' ').nth(1) else { return };
            peer.write(&format!("put_success {key}\r\n"));
            sender.send(line).unwrap();
        }
    });
    let mut client = client_with(SHORT, vec![silent, good]);
    let mut pipeline = client.pipeline().unwrap();
    pipeline.put(b"a", b"1").unwrap();
    let answer = pipeline.next();
    assert!(matches!(answer, Some(Answer::Put(Outcome::Refused(_)))), "{answer:?}");
    for key in ["b", "c"] {
        pipeline.put(key.as_bytes(), b"2").unwrap();
    }
    for _ in 0..2 {
        let answer = pipeline.next();
        assert!(matches!(answer, Some(Answer::Put(Outcome::Done(_)))), "{answer:?}");
    }
    drop(pipeline);
    drop(client);
    assert_eq!(receiver.iter().collect::<Vec<_>>(), ["put b 2", "put c 2"]);
}

/// What a `FlakyServer` server has done, and how many of its connections are open.
#[derive(Default)]
struct Done {
    /// How often each value was put.
    puts: BTreeMap<String, u32>,
    get_count: u32,
    open_count: u32,
}

/// A server that may at any time withhold its answers (for a while or forever), refuse, or hang up.
struct FlakyServer {
    address: String,
    done: Arc<(Mutex<Done>, Condvar)>,
}

impl FlakyServer {
    fn start(seed: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let done = Arc::new((Mutex::new(Done::default()), Condvar::new()));
        let shared = Arc::clone(&done);
        std::thread::spawn(move || {
            for (number, stream) in (0..).zip(listener.incoming()) {
                let (done, random) = (Arc::clone(&shared), fastrand::Rng::with_seed(seed + number));
                done.0.lock().unwrap().open_count += 1;
                std::thread::spawn(move || {
                    let peer = Peer { reader: std::io::BufReader::new(stream.unwrap()) };
                    serve(peer, random, &done.0);
                    done.0.lock().unwrap().open_count -= 1;
                    done.1.notify_all();
                });
            }
        });
        Self { address, done }
    }

    /// Waits until the server has handled everything that was sent, and returns what it did.
    fn wait(self) -> Done {
        let (done, changed) = &*self.done;
        let guard = done.lock().unwrap();
        let is_open = |done: &mut Done| done.open_count > 0;
        let (mut done, waited) = changed.wait_timeout_while(guard, PATIENCE, is_open).unwrap();
        assert!(!waited.timed_out(), "the client keeps connections");
        std::mem::take(&mut done)
    }
}

fn serve(mut peer: Peer, mut random: fastrand::Rng, done: &Mutex<Done>) {
    let (mut is_holding, mut held) = (false, String::new());
    loop {
        let line = peer.raw_line();
        let words: Vec<&str> = line.split(' ').collect();
        let mood = random.u32(..60);
        let reply = match words[..] {
            ["ecs"] => "ecs_error no cluster".to_owned(),
            ["keyrange_read"] => format!("keyrange_read_success {RING}"),
            [_, _, ..] if mood < 3 => "server_write_lock".to_owned(),
            ["get", key] => {
                let mut done = done.lock().unwrap();
                done.get_count += 1;
                format!("get_success {key} {key}/{}", done.get_count)
            }
            ["put", key, value] => {
                *done.lock().unwrap().puts.entry(value.to_owned()).or_default() += 1;
                format!("put_success {key}")
            }
            _ => return,
        };
        held += &format!("{reply}\r\n");
        is_holding = if is_holding { random.u32(..8) > 0 } else { mood == 10 };
        let is_over = mood == 11;
        if !is_holding
            && peer.reader.get_mut().write_all(std::mem::take(&mut held).as_bytes()).is_err()
            || is_over
        {
            return;
        }
    }
}

/// The outcomes of the operations of one run.
#[derive(Default)]
struct Seen {
    /// Each operation's key, and its value if it is a put.
    asked: std::collections::VecDeque<(String, Option<String>)>,
    outcomes: Vec<(String, Outcome<Stored>)>,
    gets: BTreeSet<String>,
}

impl Seen {
    fn take(&mut self, pipeline: &mut Pipeline<'_>) {
        let answer = pipeline.next().unwrap();
        match (answer, self.asked.pop_front().unwrap()) {
            (Answer::Put(outcome), (_, Some(value))) => {
                self.outcomes.push((value, outcome));
            }
            (Answer::Get(Ok(found)), (key, None)) => {
                let found = String::from_utf8(found.unwrap()).unwrap();
                assert_eq!(found.split('/').next(), Some(key.as_str()), "another key's value");
                assert!(self.gets.insert(found), "an answer was given to two operations");
            }
            (Answer::Get(Err(_)), (_, None)) => {}
            (answer, asked) => panic!("{asked:?} was answered with {answer:?}"),
        }
    }
}

#[test]
fn late_answers_reach_no_other_operation_and_no_write_without_an_id_is_sent_twice() {
    let seed = std::env::var("RINGCASK_SEED")
        .map_or_else(|_| fastrand::u64(..1 << 32), |s| s.parse().unwrap());
    eprintln!("RINGCASK_SEED={seed}");
    let runs =
        (0..12).map(|run| std::thread::spawn(move || run_against_flaky_server(seed + 1000 * run)));
    for run in runs.collect::<Vec<_>>() {
        run.join().unwrap();
    }
}

fn run_against_flaky_server(seed: u64) {
    let server = FlakyServer::start(seed);
    let mut random = fastrand::Rng::with_seed(seed);
    let config = Config { timeout: Duration::from_millis(500), ..Config::default() };
    let mut client = Client::new(vec![server.address.clone()], config);
    let (mut pipeline, mut seen) = (client.pipeline().unwrap(), Seen::default());
    for number in 0..300 {
        let (key, value) = (format!("k{}", random.u32(..8)), format!("v{number}"));
        if random.bool() {
            pipeline.put(key.as_bytes(), value.as_bytes()).unwrap();
            seen.asked.push_back((key, Some(value)));
        } else {
            pipeline.get(key.as_bytes()).unwrap();
            seen.asked.push_back((key, None));
        }
        while seen.asked.len() > random.usize(..12) {
            seen.take(&mut pipeline);
        }
    }
    while !seen.asked.is_empty() {
        seen.take(&mut pipeline);
    }
    drop(pipeline);
    drop(client);
    let done = server.wait();
    for (value, outcome) in seen.outcomes {
        let count = done.puts.get(&value).copied().unwrap_or_default();
        let is_true = match &outcome {
            Outcome::Done(_) => count == 1,
            Outcome::Refused(_) => count == 0,
            Outcome::Unknown(_) => count <= 1,
        };
        assert!(is_true, "{value} was put {count} times: {outcome:?}");
    }
}
