//! Tests `import`, `compare`, `export`, `backup` and `restore` with applications (R127).

mod backups;
mod files;
mod from_redis;
mod restores;

use std::process::Command;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Ended, Server, folder, run};
use tempfile::TempDir;

const FLAGS: [&str; 2] = ["--sync", "never"];

/// Runs `kvclient` commands in a temporary folder, as an operator would.
struct Operator(TempDir);

impl Operator {
    fn new() -> Self {
        Self(folder())
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, server: &Server, words: &str) -> Command {
        let mut command = Command::new(binary("kvclient"));
        command.args(["-s", &server.address().to_string()]);
        command.args(["--timeout", &DEADLINE.as_secs().to_string()]);
        command.args(words.split(' ')).current_dir(&self.0);
        command
    }

    /// Runs a `kvclient` command that must succeed.
    fn run(&self, server: &Server, words: &str) -> Ended {
        run(&mut self.command(server, words)).succeeded()
    }

    /// Runs a `kvclient` command that must exit with `code` and print `text` to standard error.
    fn fails(&self, server: &Server, words: &str, code: i32, text: &str) -> Ended {
        let ended = run(&mut self.command(server, words));
        assert!(ended.code() == code && ended.stderr.contains(text), "{words}: {ended:?}");
        ended
    }

    /// Adds an application, and returns its password.
    fn add(&self, server: &Server, words: &str) -> String {
        password_in(&self.run(server, &format!("app add {words}")).stdout)
    }
}

fn password_in(text: &str) -> String {
    let rest = &text[text.find("rca_").unwrap_or_else(|| panic!("no password in {text}"))..];
    rest.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '_').collect()
}

fn log_in(server: &Server, password: &str) -> Resp {
    let mut connection = Resp::connect(server.address());
    assert_eq!(connection.last_of(&format!("AUTH {password}")), "+OK");
    connection
}

/// Executes comma-separated requests, and asserts that each succeeds.
fn write(connection: &mut Resp, requests: &str) {
    for request in requests.split(',') {
        let reply = connection.words(request.trim());
        assert!(!reply.starts_with('-'), "{request}: {reply}");
    }
}

fn get(connection: &mut Resp, database: u8, key: &str) -> Option<String> {
    write(connection, &format!("SELECT {database}"));
    let reply = String::from_utf8(connection.ask(&["GET", key])).unwrap();
    assert!(reply.starts_with('$'), "{reply}");
    reply.lines().nth(1).map(str::to_owned)
}

/// Returns the number of keys in each of the first `database_count` databases.
fn key_counts(connection: &mut Resp, database_count: u8) -> Vec<i64> {
    let count = |database| {
        write(connection, &format!("SELECT {database}"));
        connection.number("DBSIZE").unwrap()
    };
    (0..database_count).map(count).collect()
}

/// Returns a library whose function `who` returns `owner`.
fn library(owner: &str) -> String {
    format!("#!lua name=lib\nredis.register_function('who', function() return '{owner}' end)")
}

fn load_library(connection: &mut Resp, owner: &str) {
    assert_eq!(connection.ask(&["FUNCTION", "LOAD", "REPLACE", &library(owner)]), b"$3\r\nlib\r\n");
}

/// Returns the result of the function `who`, if it exists.
fn who(connection: &mut Resp) -> Option<String> {
    let reply = String::from_utf8(connection.ask(&["FCALL", "who", "0"])).unwrap();
    reply.lines().nth(1).map(str::to_owned)
}
