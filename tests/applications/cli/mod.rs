//! Tests `kvclient app`, and `kvclient` as the client of an application.

mod chart;
mod commands;
pub(super) mod crashes;
mod keys;
mod passwords;

use std::net::SocketAddr;

use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Ended, Server, kvclient};
use serde_json::Value;

/// Two passwords in a valid format.
const FIRST: &str = "rca_firstfirstfirstfirstfirst01";
const SECOND: &str = "rca_secondsecondsecondsecond002";

/// Runs `kvclient` with the arguments in `line`, which is split at spaces.
fn run(server: &Server, line: &str) -> Ended {
    let line = format!("--timeout {} {line}", DEADLINE.as_secs());
    kvclient(server, &line.split(' ').collect::<Vec<_>>())
}

/// Returns the JSON that a command has printed.
fn json(ended: Ended) -> Value {
    let text = ended.succeeded().stdout;
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Runs `app add`, and returns the password.
fn add(server: &Server, words: &str) -> String {
    password_in(&run(server, &format!("app add {words}")).succeeded())
}

/// Returns the password in the address that a command has printed.
fn password_in(ended: &Ended) -> String {
    let word = ended.stdout.split([':', '@']).find(|word| word.starts_with("rca_"));
    word.unwrap_or_else(|| panic!("no password: {ended:?}")).to_owned()
}

fn logs_in(address: SocketAddr, password: &str) -> bool {
    Resp::connect(address).ask(&["AUTH", password]) == b"+OK\r\n"
}

fn log_in(address: SocketAddr, password: &str) -> Resp {
    let mut client = Resp::connect(address);
    assert_eq!(client.words(&format!("AUTH {password}")), "+OK\r\n");
    client
}

#[track_caller]
fn assert_fails(ended: &Ended, code: i32, reason: &str) {
    assert!(ended.code() == code && ended.stderr.contains(reason), "{reason}: {ended:?}");
}
