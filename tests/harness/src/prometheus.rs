//! A real Prometheus that scrapes twice a second, with the rules of `docs/alerts.yml`.

use super::binaries::{scratch, top};
use super::cluster::free_port;
use super::http::site_of;
use super::server::Server;
use super::tool::Group;
use super::wait::{eventually, has_command, skip};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// For how many scrapes the expected alerts must be the only ones.
const STEADY_COUNT: usize = 4;

/// Alerts that a busy machine may rightly raise for minutes. They are ignored unless a test expects
/// them.
const OF_LOAD: [&str; 3] = ["DiskSlow", "EcsElectsOften", "Slow"];

/// A running Prometheus.
#[derive(Debug)]
pub struct Prometheus {
    _group: Group,
    _folder: TempDir,
    port: u16,
}

impl Prometheus {
    /// Starts a Prometheus that scrapes `targets`, over HTTPS if a CA file is given as `authority`.
    /// Returns `None` if Prometheus is not installed.
    pub fn watch<'s>(
        targets: impl IntoIterator<Item = &'s Server>,
        authority: Option<&str>,
    ) -> Option<Self> {
        let targets: Vec<_> =
            targets.into_iter().map(|one| site_of(one, "monitors").to_string()).collect();
        let mut job = json!({ "job_name": "ringcask", "static_configs": [{ "targets": targets }] });
        if let Some(authority) = authority {
            (job["scheme"], job["tls_config"]) = (json!("https"), json!({ "ca_file": authority }));
        }
        let settings = json!({
            "global": { "scrape_interval": "500ms", "evaluation_interval": "200ms" },
            "rule_files": ["alerts.yml"],
            "scrape_configs": [job],
        });
        let prometheus = Self::start(&settings.to_string())?;
        prometheus.wait_for_targets(targets.len());
        Some(prometheus)
    }

    /// Starts a Prometheus with `settings` as its `prometheus.yml`, and `alerts.yml` next to it.
    /// Returns `None` if Prometheus is not installed.
    pub fn start(settings: &str) -> Option<Self> {
        if !has_command("prometheus") {
            skip("install Debian's prometheus");
            return None;
        }
        let (folder, port) =
            (TempDir::new_in(scratch()).expect("a folder can be made"), free_port());
        std::fs::write(folder.path().join("prometheus.yml"), settings).expect("it is written");
        std::fs::copy(top().join("docs/alerts.yml"), folder.path().join("alerts.yml"))
            .expect("it is copied");
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=data",
            "--log.level=error",
        ]);
        command
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .current_dir(&folder)
            .stdin(Stdio::null());
        Some(Self { _group: Group::spawn(&mut command), _folder: folder, port })
    }

    /// Waits until `count` targets have been scraped successfully.
    pub fn wait_for_targets(&self, count: usize) {
        eventually("all targets are scraped", || self.query("up==1").len() == count);
    }

    /// Waits until exactly the `expected` alerts are pending or firing, and stay so. Each is given
    /// by its name without `Ringcask`, with a `!` if it is critical.
    pub fn expect(&self, expected: &[&str]) {
        let expected: BTreeSet<String> = expected.iter().map(|name| (*name).to_owned()).collect();
        let (mut since, mut last) = (self.scrapes(), BTreeSet::new());
        eventually(&format!("the alerts are {expected:?}"), || {
            let mut found = self.alerts();
            found.retain(|name| expected.contains(name) || !OF_LOAD.contains(&name.as_str()));
            if found != last {
                eprintln!("alerts: {found:?}");
            }
            if found != expected {
                since = self.scrapes();
            }
            last = found;
            self.scrapes() >= since + STEADY_COUNT
        });
    }

    fn alerts(&self) -> BTreeSet<String> {
        let name = |alert: &Value| {
            let mark = if alert["metric"]["severity"] == "critical" { "!" } else { "" };
            alert["metric"]["alertname"].as_str().expect("it has a name").replace("Ringcask", "")
                + mark
        };
        self.query("ALERTS").iter().map(name).collect()
    }

    fn scrapes(&self) -> usize {
        let found = self.query("min(count_over_time(up[1h]))");
        found[0]["value"][1].as_str().and_then(|count| count.parse().ok()).expect("it is a number")
    }

    fn query(&self, expression: &str) -> Vec<Value> {
        let ask = || {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok()?;
            write!(stream, "GET /api/v1/query?query={expression} HTTP/1.0\r\n\r\n").ok()?;
            let mut reply = String::new();
            stream.read_to_string(&mut reply).ok()?;
            let reply: Value = serde_json::from_str(reply.split_once("\r\n\r\n")?.1).ok()?;
            reply["data"]["result"].as_array().cloned()
        };
        ask().unwrap_or_default()
    }
}
