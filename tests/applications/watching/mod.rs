//! The operator sees which application does it (R124).

mod closed;
mod counts;
mod errors;
mod indexes;
mod info;
mod lost_settings;
mod secrets;
mod slow_log;
mod warnings;

use std::net::SocketAddr;

use cluster::coordinator::{ApplicationStatus, Gathered};
use harness::browser::Browser;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::{Cluster, Server, eventually_some};
use serde::de::DeserializeOwned;

const METRICS: [&str; 2] = ["--metrics-port", "0"];
const PAGE: [&str; 2] = ["--page-port", "0"];

/// A script that takes `ARGV[1]` milliseconds or more on any machine, by counting.
const SLOW_SCRIPT: &str = "local n = 0 for i = 1, ARGV[1] * 500000 do n = n + i end return 1";

/// Sends a slow script, whose entry in the slow log has `marker`.
fn send_slow(client: &mut Resp, marker: &str) {
    assert_eq!(client.ask(&["EVAL", SLOW_SCRIPT, "0", "12", marker]), b":1\r\n");
}

/// Returns the reply to a subcommand of `APP`.
fn gathered<T: DeserializeOwned>(admin: &mut Resp, request: &str) -> Gathered<T> {
    let reply = admin.words(request);
    let json = reply.strip_prefix('$').and_then(|rest| rest.split_once("\r\n"));
    serde_json::from_str(json.unwrap_or_else(|| panic!("{request}: {reply}")).1).unwrap()
}

/// Returns what `APP STATS` at a server without users says of an application.
fn stats_of(server: SocketAddr, name: &str) -> ApplicationStatus {
    let all = gathered::<ApplicationStatus>(&mut Resp::connect(server), "APP STATS");
    all.items.into_iter().find(|it| it.name == name).unwrap()
}

/// Returns a script for the text of a cell in an application's row of the page.
fn cell(name: &str, head: &str) -> String {
    format!(
        "document.querySelector('[data-application={name}] [data-head=\"{head}\"]')?.textContent"
    )
}

/// Waits for a hint of the status that contains `text`, and returns it.
fn await_hint(cluster: &Cluster, text: &str) -> String {
    eventually_some(text, || cluster.status().hints.into_iter().find(|hint| hint.contains(text)))
}

/// Opens the ECS's page, if there is a browser.
fn open_page(cluster: &Cluster) -> Option<Browser> {
    Browser::open(&format!("http://{}/", site_of(&cluster.ecs, "browsers")))
}

fn metrics(process: &Server) -> String {
    get(site_of(process, "monitors"), "/metrics").1
}

/// Returns the sum of the samples that begin with `sample` at these processes.
fn sum_of<'p>(processes: impl IntoIterator<Item = &'p Server>, sample: &str) -> f64 {
    let text: String = processes.into_iter().map(metrics).collect();
    let lines = text.lines().filter(|line| line.starts_with(sample));
    let values: Vec<f64> =
        lines.map(|it| it.rsplit(' ').next().unwrap().parse().unwrap()).collect();
    assert!(!values.is_empty(), "no {sample} in {text}");
    values.iter().sum()
}
