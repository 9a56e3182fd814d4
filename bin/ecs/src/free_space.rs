//! Asks servers for the free space on their disks, while the machine needs it because a disk is full, or somebody looks at the page.
//!
//! A separate thread asks, without a lock, so a slow server delays nothing else.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use cluster::ServerId;

use crate::error::Error;
use crate::host::Host;

/// How often the thread checks whether the free space is needed.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How long after somebody looked at the page the servers are still asked.
const VIEW_AGE_MAX: Duration = Duration::from_secs(10);

/// What the servers answered last.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// When somebody looked at the page.
    viewed_at: Option<Instant>,
    free: BTreeMap<ServerId, u64>,
}

impl FreeSpace {
    /// Starts the thread. It ends after the host.
    ///
    /// # Errors
    /// [`Error::System`].
    pub(crate) fn start(host: &Arc<Host>) -> Result<Arc<Self>, Error> {
        let space = Arc::new(Self::default());
        let (host, of_thread) = (Arc::downgrade(host), Arc::clone(&space));
        let run = move || while of_thread.update_once(&host) {};
        let started = thread::Builder::new().name("room".into()).spawn(run);
        started.map_err(|cause| Error::System { what: "start a thread", cause })?;
        Ok(space)
    }

    /// Returns the free bytes by server for the page. Servers that were not asked yet are missing.
    pub(crate) fn view(&self) -> BTreeMap<ServerId, u64> {
        let mut known = self.lock();
        known.viewed_at = Some(Instant::now());
        known.free.clone()
    }

    /// Waits, asks if needed, and returns whether the host still exists.
    fn update_once(&self, host: &Weak<Host>) -> bool {
        thread::sleep(LOOK_EVERY);
        let is_viewed = self.lock().viewed_at.is_some_and(|at| at.elapsed() < VIEW_AGE_MAX);
        let Some((for_machine, all, queries)) = host.upgrade().map(|host| {
            let all = if is_viewed { host.connected_servers() } else { Vec::new() };
            (host.servers_to_ask_for_space(), all, host.queries.clone())
        }) else {
            return false;
        };
        let asked = if for_machine.is_empty() { all } else { for_machine.clone() };
        if asked.is_empty() {
            return true;
        }
        let ask = |address| queries.info(address)?.get("disk_free_bytes")?.parse().ok();
        let free = asked.iter().filter_map(|(id, address)| Some((*id, ask(address)?)));
        let free: BTreeMap<_, _> = free.collect();
        self.lock().free.clone_from(&free);
        if !for_machine.is_empty() {
            let Some(host) = host.upgrade() else { return false };
            host.report_free_space(free);
        }
        true
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
