//! Tests that an operator can see which application causes load, errors or warnings (R124).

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

/// A script that counts for at least `ARGV[1]` milliseconds on any machine.
const SLOW_SCRIPT: &str = "local n = 0 for i = 1, ARGV[1] * 500000 do n = n + i end return 1";

/// Sends a slow script, whose entry in the slow log contains `marker`.
fn send_slow(client: &mut Resp, marker: &str) {
    assert_eq!(client.ask(&["EVAL", SLOW_SCRIPT, "0", "12", marker]), b":1\r\n");
}

/// Sends a subcommand of `APP` that gathers results from all servers, and parses its JSON reply.
fn gathered<T: DeserializeOwned>(admin: &mut Resp, request: &str) -> Gathered<T> {
    let reply = admin.words(request);
    let json = reply.strip_prefix('$').and_then(|rest| rest.split_once("\r\n"));
    serde_json::from_str(json.unwrap_or_else(|| panic!("{request}: {reply}")).1).unwrap()
}

/// Returns an application's entry in `APP STATS`. The server must not require a login.
fn stats_of(server: SocketAddr, name: &str) -> ApplicationStatus {
    let all = gathered::<ApplicationStatus>(&mut Resp::connect(server), "APP STATS");
    all.items.into_iter().find(|it| it.name == name).unwrap()
}

/// Returns JavaScript that reads one cell of an application's row on the status page.
fn cell(name: &str, head: &str) -> String {
    format!(
        "document.querySelector('[data-application={name}] [data-head=\"{head}\"]')?.textContent"
    )
}

/// Waits for a hint of the status that contains `text`, and returns it.
fn await_hint(cluster: &Cluster, text: &str) -> String {
    eventually_some(text, || cluster.status().hints.into_iter().find(|hint| hint.contains(text)))
}

/// Opens the ECS's status page, if a browser is installed.
fn open_page(cluster: &Cluster) -> Option<Browser> {
    Browser::open(&format!("http://{}/", site_of(&cluster.ecs, "browsers")))
}

fn metrics(process: &Server) -> String {
    get(site_of(process, "monitors"), "/metrics").1
}

/// Returns the sum of the metric samples that begin with `sample`, over all these processes.
fn sum_of<'p>(processes: impl IntoIterator<Item = &'p Server>, sample: &str) -> f64 {
    let text: String = processes.into_iter().map(metrics).collect();
    let lines = text.lines().filter(|line| line.starts_with(sample));
    let values: Vec<f64> =
        lines.map(|it| it.rsplit(' ').next().unwrap().parse().unwrap()).collect();
    assert!(!values.is_empty(), "no {sample} in {text}");
    values.iter().sum()
}
