//! Asks servers what `status` must warn of: missing authentication, slow disks and wrong clocks.
//!
//! The answers are in their `info`. Servers do not report this themselves, because an older ECS would refuse the line, and older
//! servers without authentication would stay unnoticed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Incarnation, SKEW_MAX_MS, ServerId};

use crate::error::Error;
use crate::host::Host;

/// How often the thread looks for servers that have started.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often a server is asked again, at most.
const ASK_EVERY_MIN: Duration = Duration::from_secs(2);

/// In a large cluster, the time between two questions to any servers.
const ASK_STEP: Duration = Duration::from_millis(50);

/// A server's figures by name.
type Info = BTreeMap<String, String>;

/// For each run of a server: when it answered, and what.
type Answers = BTreeMap<(ServerId, Incarnation, String), (Instant, Info)>;

/// Starts the thread. It ends after the host.
pub(crate) fn start(host: &Arc<Host>) -> Result<(), Error> {
    let (queries, host) = (host.queries.clone(), Arc::downgrade(host));
    let mut answers = Answers::new();
    let mut look = move || {
        thread::sleep(LOOK_EVERY);
        let runs = connected_runs(&*host.upgrade()?);
        let every = ASK_EVERY_MIN.max(ASK_STEP * u32::try_from(runs.len()).unwrap_or(u32::MAX));
        let mut before = std::mem::take(&mut answers);
        for run in runs {
            let old = before.remove(&run);
            let is_due = old.as_ref().is_none_or(|(at, _)| at.elapsed() >= every);
            let new = is_due.then(|| queries.info(&run.2)).flatten();
            let answer = new.map(|info| (Instant::now(), info)).or(old);
            answers.extend(answer.map(|answer| (run, answer)));
        }
        let all = answers.iter().map(|((_, _, address), (_, info))| (address, info));
        let open =
            all.clone().filter(|(_, info)| is_open(info)).map(|(address, _)| address.clone());
        let host = host.upgrade()?;
        host.open_ports.set_servers(open.collect());
        host.set_server_warnings(all.flat_map(|(address, info)| warnings(address, info)).collect());
        Some(())
    };
    let started =
        thread::Builder::new().name("survey".into()).spawn(move || while look().is_some() {});
    started.map(drop).map_err(|cause| Error::System { what: "start a thread", cause })
}

fn connected_runs(host: &Host) -> Vec<(ServerId, Incarnation, String)> {
    let servers = host.connected_servers().into_iter();
    host.read_map(|map| {
        servers
            .filter_map(|(id, address)| Some((id, map.servers().get(&id)?.incarnation, address)))
            .collect()
    })
}

fn is_open(info: &Info) -> bool {
    let address = info.get("address").and_then(|address| address.parse::<SocketAddr>().ok());
    address.is_some_and(|address| !address.ip().is_loopback())
        && info.get("authentication").is_none_or(|answer| answer != "yes")
}

/// Returns the warnings about a server's disk and clock.
fn warnings(address: &str, info: &Info) -> impl Iterator<Item = String> + use<> {
    let ms = |name: &str| info.get(name).and_then(|us| us.parse::<i64>().ok()).unwrap_or(0) / 1000;
    let slow = info.get("disk_slow").filter(|answer| *answer == "yes").map(|_| {
        let ms = ms("slowest_sync_us");
        format!("the disk of {address} is slow: a sync takes up to {ms} ms, and writes wait for it")
    });
    let skew = Some(ms("clock_skew_us")).filter(|ms| ms.unsigned_abs() > SKEW_MAX_MS).map(|ms| {
        let (seconds, side) = (ms.unsigned_abs() / 1000, if ms > 0 { "ahead" } else { "behind" });
        format!("the clock of {address} is {seconds} s {side}: synchronize the clocks (NTP)")
    });
    slow.into_iter().chain(skew)
}
