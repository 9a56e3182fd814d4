//! The registry of Redis client connections, for `CLIENT LIST` and `CLIENT KILL`.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use record_names::Numbering;

use crate::base::digits::count;
use crate::connection::activity::Activity;
use crate::connection::reach::Reach;
use crate::table::Table;
use crate::waiters::last_pop::LastPop;

/// The two ends of a connection.
#[derive(Clone)]
pub struct Endpoints {
    /// The client's address.
    pub remote: SocketAddr,
    /// The server's address.
    pub local: SocketAddr,
    /// Closes the connection, from any thread.
    pub close: Arc<dyn Fn() + Send + Sync>,
    /// Tells the connection to answer the requests that it has received, and then close. An idle
    /// connection closes only after this is called a second time.
    pub end: Arc<dyn Fn() + Send + Sync>,
}

impl fmt::Debug for Endpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.remote, self.local)
    }
}

/// Approximate length of a line of `CLIENT LIST`, excluding its names.
const LINE_LEN: usize = 256;

/// The registry's information about a connection.
#[derive(Clone, Debug)]
pub(crate) struct ClientInfo {
    pub(crate) id: i64,
    pub(crate) endpoints: Endpoints,
    pub(crate) begun_at: Instant,
    pub(crate) name: Vec<u8>,
    pub(crate) user: String,
    pub(crate) library: [Vec<u8>; 2],
    pub(crate) protocol_number: u8,
    /// The stored number of the selected database.
    pub(crate) database: u8,
    pub(crate) numbering: Numbering,
    /// The numbers of subscriptions to channels, patterns and shard channels.
    pub(crate) subscription_counts: [usize; 3],
    pub(crate) is_monitor: bool,
    pub(crate) is_tracking: bool,
    pub(crate) is_no_evict: bool,
    pub(crate) is_no_touch: bool,
    pub(crate) last_pop: LastPop,
    pub(crate) activity: Arc<Activity>,
    /// The connection's command table. `activity` identifies commands by their position in this
    /// table.
    pub(crate) table: &'static Table,
}

impl ClientInfo {
    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscription_counts != [0; 3]
    }

    /// Appends the connection's line of `CLIENT LIST`, as seen by a client with this `reach`.
    pub(crate) fn write(&self, reach: &Reach, is_blocked: bool, out: &mut Vec<u8>) {
        let Self { id, endpoints, begun_at, name, user, library, protocol_number, .. } = self;
        let database = reach.shown_number(self.database, self.numbering);
        let [sub, psub, ssub] = self.subscription_counts;
        let queued_count = self.activity.queued_count();
        let flags = match (self.is_subscribed(), is_blocked) {
            _ if self.is_monitor => "O",
            (false, false) if queued_count.is_some() => "x",
            (false, false) => "N",
            (true, false) => "P",
            (false, true) => "b",
            (true, true) => "Pb",
        };
        let switches = [(self.is_tracking, 't'), (self.is_no_evict, 'e'), (self.is_no_touch, 'T')];
        let more: String = switches.iter().filter(|(is_on, _)| *is_on).map(|(_, it)| it).collect();
        let flags = if flags == "N" && !more.is_empty() { more } else { flags.to_owned() + &more };
        let Endpoints { remote, local, .. } = endpoints;
        let age = begun_at.elapsed().as_secs();
        out.extend_from_slice(format!("id={id} addr={remote} laddr={local} fd=0 name=").as_bytes());
        out.extend_from_slice(name);
        let idle = self.activity.idle_time().map_or(age, |time| time.as_secs());
        let multi = queued_count.map_or(-1, count);
        let command = self.activity.command_name(self.table).unwrap_or("NULL");
        let more = format!(
            " age={age} idle={idle} flags={flags} db={database} sub={sub} psub={psub} ssub={ssub} multi={multi} cmd={command} user={user} resp={protocol_number}"
        );
        out.extend_from_slice(more.as_bytes());
        for (field, text) in [" lib-name=", " lib-ver="].iter().zip(library) {
            out.extend_from_slice(field.as_bytes());
            out.extend_from_slice(text);
        }
        out.push(b'\n');
    }
}

/// The open connections, by id.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    open: Mutex<BTreeMap<i64, ClientInfo>>,
    opened_count: AtomicI64,
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i64, ClientInfo>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the total number of connections opened so far.
    pub(crate) fn total(&self) -> i64 {
        self.opened_count.load(Ordering::Relaxed)
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().len()
    }

    pub(crate) fn count_of(&self, is_counted: impl Fn(&ClientInfo) -> bool) -> usize {
        self.lock().values().filter(|info| is_counted(info)).count()
    }

    /// Returns how many connections have selected each stored database.
    pub(crate) fn counts_by_database(&self) -> Vec<u64> {
        let mut counts = vec![0; record_names::STORED_DATABASE_COUNT.into()];
        for info in self.lock().values() {
            if let Some(count) = counts.get_mut(usize::from(info.database)) {
                *count += 1;
            }
        }
        counts
    }

    pub(crate) fn get(&self, id: i64) -> Option<ClientInfo> {
        self.lock().get(&id).cloned()
    }

    /// Closes a connection. It is unlisted at once, although its thread may take a moment to end.
    pub(crate) fn kill(&self, id: i64) {
        let killed = self.lock().remove(&id);
        killed.inspect(|info| (info.endpoints.close)());
    }

    pub(crate) fn has_any(&self, is_wanted: impl Fn(&ClientInfo) -> bool) -> bool {
        self.lock().values().any(is_wanted)
    }

    /// Estimates the bytes of a [list](Self::list) of all connections, and of its text.
    pub(crate) fn list_len(&self) -> usize {
        let names_len =
            |info: &ClientInfo| info.name.len() + info.library.iter().map(Vec::len).sum::<usize>();
        self.lock().values().map(|info| LINE_LEN + names_len(info)).sum()
    }

    pub(crate) fn list(&self, reach: &Reach) -> Vec<ClientInfo> {
        self.lock().values().filter(|info| reach.covers(info)).cloned().collect()
    }
}

/// A connection's entry in the registry. Dropping it removes the entry.
#[derive(Debug)]
pub(crate) struct Registration {
    clients: Arc<Clients>,
    pub(crate) info: ClientInfo,
}

impl Registration {
    /// Registers a connection, and assigns it an id above `id_base`.
    pub(crate) fn new(
        clients: &Arc<Clients>,
        id_base: i64,
        endpoints: Endpoints,
        table: &'static Table,
    ) -> Self {
        let id = id_base + clients.opened_count.fetch_add(1, Ordering::Relaxed) + 1;
        let (begun_at, user) = (Instant::now(), access::DEFAULT_USER.to_owned());
        let (name, library) = Default::default();
        let info = ClientInfo {
            id,
            endpoints,
            begun_at,
            name,
            user,
            library,
            protocol_number: 2,
            database: 0,
            numbering: Numbering::PLAIN,
            subscription_counts: [0; 3],
            is_monitor: false,
            is_tracking: false,
            is_no_evict: false,
            is_no_touch: false,
            last_pop: LastPop::default(),
            activity: Arc::default(),
            table,
        };
        clients.lock().insert(info.id, info.clone());
        Self { clients: Arc::clone(clients), info }
    }

    /// Updates the connection's information, both here and in the registry.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut ClientInfo)) {
        change(&mut self.info);
        self.clients.lock().entry(self.info.id).and_modify(|listed| listed.clone_from(&self.info));
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.clients.lock().remove(&self.info.id);
    }
}
