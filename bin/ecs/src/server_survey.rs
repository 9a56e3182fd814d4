//! Asks servers whether they let in other machines without authentication: after each of their starts, and then now and again.
//!
//! The answer is in their `info`. Servers do not report it themselves, because an older ECS would refuse the line, and older servers
//! would stay unnoticed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cluster::{Incarnation, ServerId};

use crate::error::Error;
use crate::host::Host;

/// How often the thread looks for servers that have started.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often a server is asked again. Its file of users may have changed.
const ASK_EVERY: Duration = Duration::from_secs(30);

/// For each run of a server: when it answered, and whether it is open.
type Answers = BTreeMap<(ServerId, Incarnation, String), (Instant, bool)>;

/// Starts the thread. It ends after the host.
pub(crate) fn start(host: &Arc<Host>) -> Result<(), Error> {
    let (queries, host) = (host.queries.clone(), Arc::downgrade(host));
    let mut answers = Answers::new();
    let mut look = move || {
        thread::sleep(LOOK_EVERY);
        let runs = connected_runs(&*host.upgrade()?);
        let before = std::mem::take(&mut answers);
        for run in runs {
            let old = before.get(&run).copied();
            let ask = || Some((Instant::now(), is_open(&queries.info(&run.2)?)));
            let answer = old.filter(|(at, _)| at.elapsed() < ASK_EVERY).or_else(ask).or(old);
            answers.extend(answer.map(|answer| (run, answer)));
        }
        let open = answers.iter().filter(|(_, (_, is_open))| *is_open);
        let addresses = open.map(|((_, _, address), _)| address.clone()).collect();
        host.upgrade().map(|host| host.open_ports.set_servers(addresses))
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

fn is_open(info: &BTreeMap<String, String>) -> bool {
    let address = info.get("address").and_then(|address| address.parse::<SocketAddr>().ok());
    address.is_some_and(|address| !address.ip().is_loopback())
        && info.get("authentication").is_none_or(|answer| answer != "yes")
}
