//! Compares replies with those of Redis. The same requests go to Debian's `redis-server` 7 and to
//! one of our servers, and the replies must be identical, byte for byte. The requests and the
//! intended differences are in `replies/*.txt`. Those in `replies/7.4` go to Redis 7.4.
//!
//! | line | |
//! |---|---|
//! | `== title` | begins a case: no keys, new connections |
//! | `REQUEST` | words, quoted as for `redis-cli` |
//! | `2> REQUEST` | on another connection |
//! | `send REQUEST`, `read` | only sends; only takes the next reply or message |
//! | `pushing REQUEST` | takes the reply and one message, which may come first |
//! | `raw "BYTES"` | these bytes, and all that comes back |
//! | `~ REQUEST` | only the type and the number of elements are compared |
//! | `% REQUEST` | arrays are compared as sets |
//! | `! REQUEST`, `= REPLY` | an intended difference: what our server replies |
//! | `blocked 2` | waits until two clients are blocked |
//! | `sleep 30` | waits for 30 ms |

use harness::addresses::{Address, KINDS};
use harness::binaries::scratch;
use harness::cluster::free_port;
use harness::resp::Resp;
use harness::tool::Group;
use harness::{Server, Setup, eventually, eventually_some, has_command, skip};
use resp::{Reply, read_reply, split_words};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, iter, thread};

const FLAGS: [&str; 4] = ["--sync", "never", "--redis-port", "0"];

/// The cases that only apply to the shared databases, and are skipped in an application.
const PLAIN_CASES: [&str; 5] = [
    // Such a password is checked against the users file, so the connection leaves its application
    // (R119).
    "HELLO AUTH takes the default user of a server without a password",
    "AUTH on a server without a password",
    // A transaction stays in one application (R121).
    "AUTH, SELECT and CLIENT are queued like others",
    // In an application, a refused `SELECT` aborts the transaction, because the commands after it
    // would go to the wrong database.
    "a SELECT that is refused does not end its transaction",
    // Only the operator changes an application's limit and policy (R122).
    "CONFIG SET changes the limit and the policy",
];

/// One of the two servers being compared, and its connections in the current case.
struct Side {
    address: SocketAddr,
    /// The password with which each connection logs in, if this side represents an application.
    password: Option<String>,
    connections: BTreeMap<char, Resp>,
}

fn log_in(connection: &mut Resp, password: Option<&str>) {
    if let Some(password) = password {
        assert_eq!(connection.ask(&["AUTH", password]), b"+OK\r\n");
    }
}

impl Side {
    fn connect(&self) -> Resp {
        let mut connection = Resp::connect(self.address);
        log_in(&mut connection, self.password.as_deref());
        connection
    }

    /// Sends a request. `RESET` ends a login, so the connection then logs in again.
    fn ask(&mut self, name: char, request: &[Vec<u8>]) -> Vec<u8> {
        let password = self.password.clone();
        let connection = self.connection(name);
        let reply = connection.ask(request);
        if reply == b"+RESET\r\n" {
            log_in(connection, password.as_deref());
        }
        reply
    }

    fn begin_case(&mut self) {
        self.connections.clear();
        assert_eq!(self.connect().ask(&["FLUSHALL"]), b"+OK\r\n");
    }

    fn wait_for_blocked(&self, count: &str) {
        let mut observer = self.connect();
        let line = format!("\nblocked_clients:{count}\r");
        eventually("clients are blocked", || observer.words("INFO clients").contains(&line));
    }

    fn connection(&mut self, name: char) -> &mut Resp {
        if !self.connections.contains_key(&name) {
            self.connections.insert(name, self.connect());
        }
        self.connections.get_mut(&name).unwrap()
    }
}

/// How two replies are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Exact,
    Shape,
    Sets,
    Ours,
}

/// Normalizes a reply, so that replies that count as equal in `mode` give the same string.
fn comparable(reply: &[u8], mode: Mode) -> String {
    let Ok(Some((parsed, _))) = read_reply(reply) else { panic!("{}", reply.escape_ascii()) };
    match (mode, &parsed) {
        (Mode::Shape, Reply::Array(items)) => format!("{} of {}", reply[0], items.len()),
        (Mode::Shape, _) => reply[0].to_string(),
        (Mode::Sets, _) => sorted(&parsed),
        _ => reply.escape_ascii().to_string(),
    }
}

fn sorted(reply: &Reply<'_>) -> String {
    let Reply::Array(items) = reply else { return format!("{reply:?}") };
    let mut items: Vec<_> = items.iter().map(sorted).collect();
    items.sort();
    format!("{items:?}")
}

/// Sends `bytes` to both sides, and returns everything that they reply. If one side's reply is a
/// prefix of the other's, that side may just be slow, so this waits for more.
fn raw_replies(sides: &mut [Side; 2], bytes: &[u8], place: &str) -> [Vec<u8>; 2] {
    let mut said = sides.each_mut().map(|side| side.connection('1').raw(bytes));
    eventually(&format!("both sides say as much: {place}"), || {
        let shorter = usize::from(said[1].len() < said[0].len());
        let is_behind = said[0] != said[1] && said[1 - shorter].starts_with(&said[shorter]);
        if is_behind {
            said[shorter].extend(sides[shorter].connection('1').raw(b""));
        }
        !is_behind
    });
    said
}

/// Sends a request that causes both a reply and a pushed message. Returns what the two sides sent,
/// if it differs.
fn compare_pushing(sides: &mut [Side; 2], name: char, request: &[Vec<u8>]) -> Option<String> {
    let [theirs, ours] = sides.each_mut().map(|side| {
        let connection = side.connection(name);
        let both = [connection.ask(request), connection.reply()];
        let mut both = both.map(|reply| comparable(&reply, Mode::Exact));
        both.sort();
        both
    });
    (theirs != ours).then(|| format!("  {theirs:?}\n  {ours:?}"))
}

/// Returns a file's requests with their line indexes. Some cases are skipped in an application.
fn lines_to_run(text: &str, is_application: bool) -> impl Iterator<Item = (usize, &str)> {
    let mut is_left_out = false;
    text.lines().enumerate().filter(move |(_, line)| {
        if let Some(title) = line.strip_prefix("== ") {
            is_left_out = is_application && PLAIN_CASES.contains(&title);
        }
        !is_left_out && !line.trim().is_empty() && !line.starts_with('#')
    })
}

/// Runs the requests of a file, and returns the differences.
fn differences(file: &Path, mut sides: [Side; 2]) -> Vec<String> {
    let text = fs::read_to_string(file).expect("the requests can be read");
    let mut lines = lines_to_run(&text, sides[0].password.is_some());
    let mut found = Vec::new();
    while let Some((index, line)) = lines.next() {
        if line.starts_with("== ") {
            sides.iter_mut().for_each(Side::begin_case);
            continue;
        }
        if let Some(count) = line.strip_prefix("blocked ") {
            sides.iter().for_each(|side| side.wait_for_blocked(count));
            continue;
        }
        if let Some(millis) = line.strip_prefix("sleep ") {
            let over_at = Instant::now() + Duration::from_millis(millis.parse().expect("a number"));
            eventually("values end", || Instant::now() >= over_at);
            continue;
        }
        let words = |text: &str| split_words(text.as_bytes()).expect("quotes are balanced");
        let place = format!("{}:{}: {line}", file.display(), index + 1);
        if let Some(bytes) = line.strip_prefix("raw ") {
            let bytes = words(bytes).concat();
            let [theirs, ours] =
                raw_replies(&mut sides, &bytes, &place).map(|it| it.escape_ascii().to_string());
            if theirs != ours {
                found.push(format!("{place}\n  {theirs}\n  {ours}"));
            }
            continue;
        }
        let (mode, request) = match line.split_at_checked(2) {
            Some(("~ ", rest)) => (Mode::Shape, rest),
            Some(("% ", rest)) => (Mode::Sets, rest),
            Some(("! ", rest)) => (Mode::Ours, rest),
            _ => (Mode::Exact, line),
        };
        let (name, request) = match request.split_once("> ") {
            Some((name @ ("2" | "3" | "4" | "5"), rest)) => (name, rest),
            _ => ("1", request),
        };
        let name = name.chars().next().expect("a digit");
        if let Some(request) = request.strip_prefix("send ") {
            sides.iter_mut().for_each(|side| side.connection(name).send(&words(request)));
            continue;
        }
        if let Some(request) = request.strip_prefix("pushing ") {
            let difference = compare_pushing(&mut sides, name, &words(request));
            found.extend(difference.map(|replies| format!("{place}\n{replies}")));
            continue;
        }
        let [theirs, ours] = sides.each_mut().map(|side| match request {
            "read" => side.connection(name).reply(),
            _ => side.ask(name, &words(request)),
        });
        let theirs = match mode {
            Mode::Ours => {
                let (_, expected) = lines.next().expect("a line with our reply follows");
                words(expected.strip_prefix("= ").expect("a line with our reply follows")).concat()
            }
            _ => theirs,
        };
        let [theirs, ours] = [theirs, ours].map(|reply| comparable(&reply, mode));
        if theirs != ours {
            found.push(format!("{place}\n  {theirs}\n  {ours}"));
        }
    }
    found
}

/// Starts Redis in a folder of its own.
pub(crate) fn start_redis() -> (Group, SocketAddr, tempfile::TempDir) {
    start_redis_with("16")
}

/// Like [`start_redis`], with the given number of databases.
pub(crate) fn start_redis_with(databases: &str) -> (Group, SocketAddr, tempfile::TempDir) {
    start_program(Path::new("redis-server"), databases)
}

/// Like [`start_redis_with`], for any version of Redis.
pub(crate) fn start_program(
    program: &Path,
    databases: &str,
) -> (Group, SocketAddr, tempfile::TempDir) {
    let folder = tempfile::TempDir::new_in(scratch()).expect("a folder can be made");
    let (group, address) = start_program_in(program, databases, folder.path());
    (group, address, folder)
}

/// Like [`start_program`], in a folder that may have a `dump.rdb`.
pub(crate) fn start_program_in(
    program: &Path,
    databases: &str,
    folder: &Path,
) -> (Group, SocketAddr) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let mut command = Command::new(program);
    command.args(["--port", &address.port().to_string(), "--bind", "127.0.0.1", "--save", ""]);
    command.args(["--appendonly", "no", "--databases", databases, "--dir"]).arg(folder);
    let group = Group::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()));
    eventually("Redis listens", || TcpStream::connect(address).is_ok());
    (group, address)
}

/// Returns the address of the server's `--redis-port`, which only speaks the Redis protocol.
pub(crate) fn redis_address(server: &Server) -> SocketAddr {
    eventually_some("the server names its port for Redis clients", || {
        let log = server.log();
        let (_, rest) = log.rsplit_once("listening for Redis clients on ")?;
        rest.split_once('\n')?.0.parse().ok()
    })
}

#[test]
fn every_reply_matches_redis_or_is_a_listed_difference() {
    compare_all(&[], &|compare| compare(&Server::start(&FLAGS), None));
}

/// Returns the expected differences for a cluster. `WAIT` differs because this Redis has no
/// replicas, while each of our servers has two.
fn differing_waits() -> [String; 3] {
    ["0 0", "0 100", "1 10"].map(|it| format!("WAIT {it}\n  :0\\r\\n\n  :2\\r\\n"))
}

#[test]
fn a_cluster_gives_the_same_replies_as_a_standalone_server() {
    compare_all(&differing_waits(), &|compare| {
        compare(&Setup::steady(3).with_servers(&FLAGS).start().servers[0], None)
    });
}

#[test]
#[ignore = "heavy: two clusters with applications for each file"]
fn a_pinned_and_a_spread_application_give_the_replies_of_a_redis_with_a_password() {
    for kind in KINDS {
        eprintln!("an application with {kind}");
        compare_all(&differing_waits(), &|compare| {
            let cluster = Setup::steady(3).with_servers(&FLAGS).start();
            let fresh = Address::add_fresh(&cluster.servers[0], &[kind, "--databases", "16"]);
            compare(&cluster.servers[0], Some(fresh.password))
        });
    }
}

/// Returns the differences between a server and Redis. If it is given an application's password,
/// Redis is configured to require the same one.
type Compare<'a> = &'a dyn Fn(&Server, Option<String>) -> Vec<String>;

/// Compares the replies to all files. `with_server` starts a server for each file. Each difference
/// must end with the corresponding string of `expected`.
fn compare_all(expected: &[String], with_server: &(dyn Fn(Compare<'_>) -> Vec<String> + Sync)) {
    if !has_command("redis-server") {
        return skip("the reference is Debian's package redis-server");
    }
    let Some(newer) = harness::peer("redis74") else { return };
    harness::processors::acquire();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("redis/replies");
    let references = [(folder.clone(), Path::new("redis-server")), (folder.join("7.4"), &newer)];
    let files = references.into_iter().flat_map(|(folder, program)| {
        let all = fs::read_dir(folder).expect("the requests are there");
        let paths = all.map(|file| file.expect("a folder can be read").path());
        paths.filter(|path| path.is_file()).map(move |path| (path, program))
    });
    let files = Mutex::new(files);
    let compare = |(file, program): (PathBuf, &Path)| {
        let (_redis, theirs, _folder) = start_program(program, "16");
        with_server(&|server, password| {
            if let Some(password) = &password {
                let request = format!("CONFIG SET requirepass {password}");
                assert_eq!(Resp::connect(theirs).last_of(&request), "+OK");
            }
            let sides = [theirs, redis_address(server)].map(|address| Side {
                address,
                password: password.clone(),
                connections: BTreeMap::new(),
            });
            differences(&file, sides)
        })
    };
    let found: Vec<String> = thread::scope(|scope| {
        // Only a few files run at a time. Each has its own servers, and all of them at once would
        // starve each other.
        let next = || files.lock().unwrap().next();
        let work = move || iter::from_fn(next).flat_map(compare).collect::<Vec<_>>();
        let running: Vec<_> = (0..4).map(|_| scope.spawn(work)).collect();
        running.into_iter().flat_map(|one| one.join().expect("it compares")).collect()
    });
    let are_expected = found.len() == expected.len()
        && found.iter().zip(expected).all(|(it, end)| it.ends_with(end));
    assert!(are_expected, "{} differences\n{}", found.len(), found.join("\n"));
}
