//! Tests relaxed databases, whose writes are answered before they are synced, and what they can
//! lose.

mod backups;
mod losses;
mod setting;
mod waiting;

use std::path::Path;
use std::time::Duration;

use harness::resp::Resp;
use harness::shim::Shim;
use harness::wait::DEADLINE;
use harness::{Cluster, Setup, eventually};

/// The relaxed database of these tests. All others are synced.
const CACHE: u8 = 3;

/// How long a client waits before it concludes that its reply is waiting for a blocked sync.
const HELD_WAIT: Duration = Duration::from_secs(2);

/// Three servers whose syncs a test can delay or block.
struct Site {
    cluster: Cluster,
    shims: Vec<Shim>,
}

impl Site {
    fn start() -> Self {
        Self::start_in(None)
    }

    /// Starts the servers, with their folders in `parent` if it is given.
    fn start_in(parent: Option<&Path>) -> Self {
        let shims: Vec<Shim> = (0..3).map(|_| Shim::new()).collect();
        let mut setup = Setup::steady(3);
        for (index, shim) in shims.iter().enumerate() {
            let launch = match parent {
                Some(parent) => shim.launch().on(&parent.join(format!("server{index}"))),
                None => shim.launch(),
            };
            setup = setup.with_launch(index, launch);
        }
        let site = Self { cluster: setup.start(), shims };
        let relax = format!("CONFIG SET relaxed-databases {CACHE}");
        assert_eq!(site.client(0, 0).last_of(&relax), "+OK");
        site
    }

    fn client(&self, server: usize, database: u8) -> Resp {
        let mut client = Resp::connect(self.cluster.servers[server].address());
        assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
        client
    }

    fn hold_syncs(&self, are_held: bool) {
        for shim in &self.shims {
            shim.hold_syncs(are_held);
        }
    }

    fn delay_syncs(&self, ms: i64) {
        for shim in &self.shims {
            shim.delay_syncs(ms);
        }
    }

    /// Blocks all syncs, and gets these requests answered meanwhile. The syncs stay blocked. This
    /// may take several tries, because early replies stop when a sync is 100 ms late.
    fn answer_without_syncs(&self, client: &mut Resp, requests: &[String]) {
        eventually("the requests are answered while no sync ends", || {
            self.hold_syncs(true);
            client.send_together(requests);
            client.set_read_timeout(HELD_WAIT);
            let answered_count = requests.iter().take_while(|_| client.try_reply().is_ok()).count();
            client.set_read_timeout(DEADLINE);
            if answered_count < requests.len() {
                self.hold_syncs(false);
                (answered_count..requests.len()).for_each(|_| drop(client.reply()));
                client.words("WAITAOF 1 2 0");
            }
            answered_count == requests.len()
        });
    }
}

/// Asserts that a request gets no reply while the syncs are blocked. The caller reads the reply
/// afterwards.
fn assert_waits(client: &mut Resp, request: &str) {
    client.send_together(&[request.to_owned()]);
    client.set_read_timeout(HELD_WAIT / 4);
    let reply = client.try_reply();
    assert!(reply.is_err(), "{request}: {:?}", reply.map(String::from_utf8));
    client.set_read_timeout(DEADLINE);
}
