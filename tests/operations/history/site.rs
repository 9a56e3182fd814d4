//! Helpers that the history tests share, built around a machine that holds a history.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use harness::binaries::binary;
use harness::resp::Resp;
use harness::tool::Group;
use harness::wait::{DEADLINE, eventually_some};
use harness::{Ended, Server, folder, run};
use rustix::process::Signal;
use tempfile::TempDir;

pub(super) const FLAGS: [&str; 2] = ["--sync", "never"];

pub(crate) const FOLLOW: &str = "backup --to past --follow --every 1s";

/// A machine on which `kvclient` runs, two hours east of UTC. Its history is the folder `past`.
pub(crate) struct Site(TempDir);

impl Site {
    pub(crate) fn new() -> Self {
        Self(folder())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(super) fn command(&self, server: &Server, words: &str) -> Command {
        let mut command = Command::new(binary("kvclient"));
        command.args(["-s", &server.address().to_string()]);
        command.args(["--timeout", &DEADLINE.as_secs().to_string()]);
        command.args(words.split(' ')).current_dir(&self.0).env("TZ", "EET-2");
        command
    }

    pub(crate) fn run(&self, server: &Server, words: &str) -> Ended {
        run(&mut self.command(server, words)).succeeded()
    }

    /// Runs `kvclient`, and asserts that it exits with `code` and prints all `texts`.
    pub(super) fn fails(&self, server: &Server, words: &str, code: i32, texts: &[&str]) {
        let ended = run(&mut self.command(server, words));
        let says_all = texts.iter().all(|text| ended.stderr.contains(text));
        assert!(ended.code() == code && says_all, "{words}: {texts:?}: {ended:?}");
    }

    pub(crate) fn record(&self, server: &Server, words: &str) -> Group {
        let log = File::options().create(true).append(true).open(self.path("log")).unwrap();
        Group::spawn(self.command(server, words).stderr(log))
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Returns the sorted names of the history's files that end with `ending`.
    pub(super) fn files(&self, ending: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path("past")).into_iter().flatten();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| name.ends_with(ending)).collect();
        names.sort();
        names
    }

    /// Waits for a restore point that includes all writes so far, and returns its time in UTC.
    pub(crate) fn restore_point(&self, server: &Server) -> String {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let mut own = Resp::connect(server.address());
        eventually_some("a new moment is recorded", || {
            // Without a write, the recorder would only write its next file in a minute.
            own.last_of("SELECT 15,SET tick 1");
            let newest = self.files(".moment").pop()?;
            (u128::from(time_ms_of(&newest)) > now_ms + 100).then(|| time_of(&newest))
        })
    }

    /// Adds an application, and returns its password.
    pub(crate) fn add(&self, server: &Server, words: &str) -> String {
        password_in(&self.run(server, &format!("app add {words}")).stdout)
    }
}

pub(super) fn time_ms_of(file: &str) -> u64 {
    file[28..41].parse().unwrap()
}

/// Returns the time of an increment, formatted by `date` in a time zone.
pub(super) fn time_in(zone: &str, form: &str, file: &str) -> String {
    let time = format!("--date=@{}.{}", &file[28..38], &file[38..41]);
    run(Command::new("date").args([&time, form]).env("TZ", zone)).succeeded().stdout.trim().into()
}

pub(super) fn time_of(file: &str) -> String {
    time_in("UTC", "+%FT%T.%3NZ", file)
}

pub(super) fn shown_time_of(file: &str) -> String {
    time_in("EET-2", "+%FT%T.%3N%:z", file)
}

pub(crate) fn password_in(text: &str) -> String {
    let rest = &text[text.find("rca_").unwrap_or_else(|| panic!("no password in {text}"))..];
    rest.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '_').collect()
}

/// Executes a comma-separated list of requests on a new connection, and returns their replies.
pub(super) fn execute(server: &Server, requests: &str) -> Vec<String> {
    let mut own = Resp::connect(server.address());
    let execute = |request: &str| {
        let reply = own.ask(&request.split_whitespace().collect::<Vec<_>>());
        let reply = String::from_utf8_lossy(&reply).into_owned();
        assert!(!reply.starts_with('-'), "{request}: {reply}");
        reply
    };
    requests.split(',').map(execute).collect()
}

/// Executes the requests, and returns the string that the last one replies with.
pub(super) fn text(server: &Server, requests: &str) -> Option<String> {
    execute(server, requests).pop().unwrap().lines().nth(1).map(str::to_owned)
}

pub(crate) fn stop(mut recorder: Group) {
    recorder.signal(Signal::TERM);
    assert!(eventually_some("the recorder ends", || recorder.ended()).success());
}
