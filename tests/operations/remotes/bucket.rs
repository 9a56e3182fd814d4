//! A test bucket, a proxy in front of it (`StandIn`), and a machine that has the bucket as its
//! remote `s3:`.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;

use harness::binaries::{binary, top};
use harness::cluster::free_address;
use harness::wait::DEADLINE;
use harness::{Ended, Server, eventually, folder, has_command, run, skip};
use tempfile::TempDir;

use crate::operations::migrations::Running;

const REFUSAL: &str = "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>";

/// Gets a request such as `PUT /bucket/name`, and returns whether to refuse it. It may also block,
/// to delay the request.
type Rule = Arc<dyn Fn(&str) -> bool + Send + Sync>;

#[derive(Default)]
struct StandIn {
    rule: Mutex<Option<Rule>>,
    requests: Mutex<Vec<String>>,
    /// The requests that have stored an object in the archive storage class.
    archived: Mutex<Vec<String>>,
}

impl StandIn {
    /// Serves one request, and closes the connection afterwards.
    fn serve(&self, mut client: TcpStream, bucket: SocketAddr) -> io::Result<()> {
        let mut input = BufReader::new(client.try_clone()?);
        let mut head = String::new();
        while input.read_line(&mut head)? > 2 {}
        let Some((line, _)) = head.split_once(" HTTP/") else { return Ok(()) };
        let request = line.split('?').next().unwrap();
        self.requests.lock().unwrap().push(request.to_owned());
        if head.contains("DEEP_ARCHIVE") {
            self.archived.lock().unwrap().push(request.to_owned());
        }
        let rule = self.rule.lock().unwrap().clone();
        if rule.is_some_and(|refuses| refuses(request)) {
            let len = REFUSAL.len();
            let head = format!("Connection: close\r\nContent-Length: {len}");
            write!(client, "HTTP/1.1 403 Forbidden\r\n{head}\r\n\r\n{REFUSAL}")?;
            return io::copy(&mut input, &mut io::sink()).map(drop);
        }
        let mut server = TcpStream::connect(bucket)?;
        write!(server, "{}\r\nConnection: close\r\n\r\n", head.trim_end())?;
        let mut to_server = server.try_clone()?;
        thread::spawn(move || {
            io::copy(&mut input, &mut to_server).and_then(|_| to_server.shutdown(Shutdown::Write))
        });
        io::copy(&mut server, &mut client)?;
        client.shutdown(Shutdown::Both)
    }
}

/// A machine with the key `backup.key`. Its remote `s3:` has the bucket `bucket`.
pub(super) struct Machine {
    stand_in: Arc<StandIn>,
    endpoint: SocketAddr,
    public_key: String,
    _bucket: Running,
    home: TempDir,
}

impl Machine {
    /// Returns `None`, and reports the test as skipped, if a program is missing.
    pub(super) fn new() -> Option<Self> {
        static SERVING: OnceLock<String> = OnceLock::new();
        if !["rclone", "age", "zstd", "micromamba"].into_iter().all(has_command) {
            skip("a bucket needs rclone, age, zstd and micromamba");
            return None;
        }
        let program = SERVING.get_or_init(|| {
            let found = Command::new(top().join("tests/operations/remotes/s3-rclone.sh")).output();
            let found = found.unwrap();
            assert!(found.status.success(), "{found:?}");
            String::from_utf8(found.stdout).unwrap().trim().to_owned()
        });
        let home = folder();
        fs::create_dir_all(home.path().join("s3/bucket")).unwrap();
        let address = free_address();
        let mut serve = Command::new(program);
        serve.args(["serve", "s3", "s3", "--auth-key=test-key,test-secret", "--config=/dev/null"]);
        let bucket = Running::start(serve.arg(format!("--addr={address}")).current_dir(&home));
        eventually("the bucket is served", || TcpStream::connect(address).is_ok());

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap();
        let stand_in = Arc::new(StandIn::default());
        let shared = Arc::clone(&stand_in);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let stand_in = Arc::clone(&shared);
                thread::spawn(move || stand_in.serve(client, address));
            }
        });
        let mut machine =
            Self { stand_in, endpoint, public_key: String::new(), _bucket: bucket, home };
        let made = machine.shell("age-keygen -o backup.key && age-keygen -y backup.key");
        machine.public_key = made.trim().to_owned();
        Some(machine)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns the sorted names in a folder of this machine, except hidden ones.
    pub(super) fn names_in(&self, folder: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(folder)).into_iter().flatten();
        let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| !name.starts_with('.')).collect();
        names.sort();
        names
    }

    pub(super) fn refuse(&self, rule: impl Fn(&str) -> bool + Send + Sync + 'static) {
        *self.stand_in.rule.lock().unwrap() = Some(Arc::new(rule));
    }

    /// Returns the requests so far that begin with `start`.
    pub(super) fn requests(&self, start: &str) -> Vec<String> {
        let requests = self.stand_in.requests.lock().unwrap();
        requests.iter().filter(|it| it.starts_with(start)).cloned().collect()
    }

    pub(super) fn archived(&self) -> Vec<String> {
        self.stand_in.archived.lock().unwrap().clone()
    }

    pub(super) fn public_key(&self) -> &str {
        &self.public_key
    }

    pub(super) fn forget_requests(&self) {
        self.stand_in.requests.lock().unwrap().clear();
    }

    fn program(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.home).env_clear().env("PATH", std::env::var("PATH").unwrap());
        command.env("HOME", self.home.path()).env("TMPDIR", self.home.path());
        command.env("RCLONE_CONFIG", "/dev/null");
        for (name, value) in [
            ("TYPE", "s3"),
            ("PROVIDER", "Other"),
            ("ENDPOINT", &format!("http://{}", self.endpoint)),
            ("ACCESS_KEY_ID", "test-key"),
            ("SECRET_ACCESS_KEY", "test-secret"),
        ] {
            command.env(format!("RCLONE_CONFIG_S3_{name}"), value);
        }
        command
    }

    /// Runs a shell line that must succeed, and returns its output.
    pub(super) fn shell(&self, line: &str) -> String {
        run(self.program("bash").args(["-o", "pipefail", "-c", line])).succeeded().stdout
    }

    /// Returns a `kvclient` with these words, in which `KEY` stands for the public key.
    pub(super) fn command(&self, server: &Server, words: &str) -> Command {
        let mut command = self.program(binary("kvclient"));
        command.args(["-s", &server.address().to_string()]);
        command.args(["--timeout", &DEADLINE.as_secs().to_string()]);
        command.args(words.replace("KEY", &self.public_key).split(' '));
        command
    }

    pub(super) fn run(&self, server: &Server, words: &str) -> Ended {
        run(&mut self.command(server, words))
    }

    /// Runs `kvclient`, and asserts that it exits with `code` and writes `text` to standard error.
    pub(super) fn ends(&self, server: &Server, words: &str, code: i32, text: &str) {
        let ended = self.run(server, words);
        assert!(ended.code() == code && ended.stderr.contains(text), "{words}: {ended:?}");
    }
}

/// Returns whether a request deletes something, or creates the bucket.
pub(super) fn needs_more_permissions(request: &str) -> bool {
    request.starts_with("DELETE") || request.trim_end_matches('/') == "PUT /bucket"
}

pub(super) fn start_server() -> Server {
    Server::start(&["--sync", "never"])
}
