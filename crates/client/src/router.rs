//! Decides which server to ask next, when to ask for the map again, and how long to avoid a server. Does no I/O.
//!
//! ```text
//!              ┌──────── the map may be wrong: request it from any server ◀──────────────┐
//!              ▼                                                                         │
//!   next ──▶ a write: the primary ────────────────────▶ ask ─────────┬─ answered         │
//!            a read: the members in turn                             ├─ not responsible ─┤ (after every member was asked)
//!              ▲                                                     ├─ stopped, lost ───┘ (a read: after every member)
//!              └──────────────── pause ◀─────────────────────────────┴─ write lock (a read: another member at once)
//! ```
//!
//! * **If a server is not responsible**, the other members of the slot are asked. While data moves,
//!   slots change their primaries one by one, and the next primary is among the members. The router
//!   remembers which member accepted a write of a slot until a new map arrives. It requests that
//!   map in the background, at most every [`STALE_PAUSE`], because maps are long and clients are
//!   many. If no member accepts a write, the router tries the *newcomer* before it requests the
//!   map. The newcomer is the server to which slots are probably moving: the one last added to the
//!   map, or one that accepted a write although the map does not list it for that slot.
//! * **Requests for the map** are rate-limited. After a new map, at least [`MAP_QUERY_PAUSE_MIN`]
//!   passes before the next request. Each unchanged answer doubles the pause, up to
//!   [`EAGER_PAUSE_MAX`] in the first second and [`MAP_QUERY_PAUSE_MAX`] later. The pause is never
//!   shorter than [`MAP_QUERY_COST_FACTOR`] times the time that the last answer took. All
//!   operations that need a newer map wait for the same answer.
//! * **The map is requested** first from the server that just answered "not responsible", because
//!   that server knows who is responsible. Then it is requested from the servers of the map in
//!   turn, and then from all other known servers. So the client depends on no single server, nor on
//!   the coordinator.
//! * **A server that was lost twice**, or cannot be reached, is avoided for [`SUSPECT_MIN`]. The time doubles with each further
//!   failure, up to [`SUSPECT_MAX`]. Meanwhile reads go elsewhere, and for writes the client checks whether another server has
//!   taken over.
//! * **A map with one server** describes the server that returned it. The client keeps using the address at which it found that
//!   server, whatever address the map has.
//!
//! The caller passes the current time. Each pause is drawn at random between half and all of its
//! length, as in `backoff`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hashring::{SlotId, Token};
use protocol::Range;

use crate::backoff::{Backoff, EAGER_FOR, EAGER_PAUSE_MAX};
use crate::map::Map;

/// The pause between two requests for the map, if the first one returned a changed map.
pub(crate) const MAP_QUERY_PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause between two requests for the map: a fraction of the second that it takes to replace a crashed server.
pub(crate) const MAP_QUERY_PAUSE_MAX: Duration = Duration::from_millis(160);

/// The pause before the next request for the map, as a multiple of the time that the last answer
/// took. This keeps servers from spending most of their time sending maps.
pub(crate) const MAP_QUERY_COST_FACTOR: u32 = 4;

/// The shortest time between two requests for the map while the map is merely out of date.
/// Operations still succeed then, with a detour. While data moves, the map changes many times a
/// second, and no client needs every version.
pub(crate) const STALE_PAUSE: Duration = Duration::from_millis(500);

/// How long a server is avoided at first.
pub(crate) const SUSPECT_MIN: Duration = Duration::from_millis(20);

/// The longest time for which a server is avoided. Avoiding it matters, because trying a server
/// that is gone costs a time-out.
pub(crate) const SUSPECT_MAX: Duration = Duration::from_secs(1);

/// If more servers than this are known, those that are no longer in the map are forgotten.
pub(crate) const KNOWN_COUNT_MAX: usize = 1024;

/// The kind of server that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The primary.
    Write,
    /// Any member.
    Read,
}

/// The route of one operation: its token, and which servers have refused it.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) token: Token,
    pub(crate) need: Need,
    /// The members that have refused the operation under the current map.
    tried: Vec<usize>,
    /// The number of the map that turned out to be wrong.
    distrusted_map: Option<u64>,
    backoff: Backoff,
}

impl Route {
    pub(crate) fn new(token: Token, need: Need) -> Self {
        Self { token, need, tried: Vec::new(), distrusted_map: None, backoff: Backoff::new() }
    }
}

/// The next step for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Ask(usize),
    /// Request the map, then check again.
    QueryMap,
    /// Check again at this time.
    Wait(Instant),
}

/// Why an attempt failed, as far as this matters for the choice of the next server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setback {
    /// The server is responsible for another part of the ring.
    NotResponsible,
    /// The slot is being handed over.
    WriteLock,
    /// The server is stopped, or temporarily does not serve this slot.
    Stopped,
    /// No connection, or no answer.
    Lost,
}

#[derive(Debug)]
struct KnownServer {
    address: String,
    /// The server is avoided until this time.
    suspect_until: Option<Instant>,
    /// How many times in a row the server was lost.
    lost_count: u32,
}

/// The known servers, and the map.
#[derive(Debug, Default)]
pub(crate) struct Router {
    servers: Vec<KnownServer>,
    /// How many of the first `servers` the caller named.
    given_count: usize,
    spreads_reads: bool,
    map: Option<Map>,
    /// For slots whose primary has changed since the map: the server that accepted a write.
    moved: BTreeMap<SlotId, usize>,
    /// The server that slots probably move to.
    newcomer: Option<usize>,
    /// Whether a member has refused a slot that the map lists for it.
    is_stale: bool,
    map_received_at: Option<Instant>,
    /// The number of maps received, whether changed or not.
    map_number: u64,
    map_query_due_at: Option<Instant>,
    map_query_pause: Duration,
    /// Since when consecutive requests for the map have returned no change.
    no_news_since: Option<Instant>,
    /// The server that probably has the newest map.
    likely_map_source: Option<usize>,
    /// The server to request the map from next.
    next_map_source: usize,
    /// The round-robin counter that distributes reads over the members.
    turn: usize,
}

impl Router {
    /// Returns a router that knows the addresses of `servers`, but no map.
    pub(crate) fn new(servers: Vec<String>, spreads_reads: bool) -> Self {
        let given_count = servers.len();
        let servers = servers.into_iter().map(KnownServer::new).collect();
        Self {
            servers,
            given_count,
            spreads_reads,
            map_query_pause: MAP_QUERY_PAUSE_MIN,
            ..Self::default()
        }
    }

    pub(crate) fn address(&self, server: usize) -> &str {
        self.servers.get(server).map_or("no server", |known| known.address.as_str())
    }

    /// Returns how many servers are known. Their numbers are lower than this.
    pub(crate) fn server_count(&self) -> usize {
        self.servers.len()
    }

    /// If too many servers are known, forgets the map and the servers that came from maps. Returns
    /// whether it did.
    pub(crate) fn forget_if_too_many(&mut self) -> bool {
        let is_many = self.servers.len() > KNOWN_COUNT_MAX.max(self.given_count);
        if is_many {
            self.servers.truncate(self.given_count);
            self.map = None;
            self.moved.clear();
            (self.newcomer, self.likely_map_source) = (None, None);
        }
        is_many
    }

    pub(crate) fn next(&mut self, route: &mut Route, now: Instant) -> Step {
        if self.map.is_none() || route.distrusted_map == Some(self.map_number) {
            return self.map_query_step(now);
        }
        let chosen = match route.need {
            Need::Write => self.choose_primary(route, now),
            Need::Read => self.choose(route, now),
        };
        match chosen {
            Some(server) => Step::Ask(server),
            None => {
                self.distrust_map(route);
                self.map_query_step(now)
            }
        }
    }

    /// Returns whether the operation may be sent to `server`, according to the map.
    pub(crate) fn is_on_route(&self, route: &Route, server: usize) -> bool {
        let members = self.map.as_ref().map_or(&[][..], |map| map.members(route.token));
        match route.need {
            Need::Write => self.primary(route.token) == Some(server),
            Need::Read => members.contains(&server),
        }
    }

    /// Returns whether a read could now be sent to another server than `server`.
    pub(crate) fn has_other(&self, route: &Route, server: usize, now: Instant) -> bool {
        let members = self.map.as_ref().map_or(&[][..], |map| map.members(route.token));
        route.need == Need::Read
            && members.iter().any(|&other| other != server && !self.is_suspect(other, now))
    }

    /// Records that `server` executed an operation.
    pub(crate) fn note_answer(&mut self, route: &Route, server: usize) {
        if route.need == Need::Write && self.primary(route.token) != Some(server) {
            self.moved.insert(route.token.slot(), server);
            let is_listed = |map: &Map| map.members(route.token).contains(&server);
            if !self.map.as_ref().is_some_and(is_listed) {
                self.newcomer = Some(server);
            }
        }
        self.clear_suspicion(server);
    }

    /// Records that a server answered, so that it is no longer avoided.
    fn clear_suspicion(&mut self, server: usize) {
        if let Some(known) = self.servers.get_mut(server) {
            known.suspect_until = None;
            known.lost_count = 0;
        }
    }

    /// Records why an attempt on `server` failed. Returns when the operation may continue, or
    /// `None` if it may at once. A lost or unreachable server must also be reported, once for all
    /// its operations, with [`note_lost`](Self::note_lost) or
    /// [`note_unreachable`](Self::note_unreachable).
    pub(crate) fn note_failure(
        &mut self,
        route: &mut Route,
        server: usize,
        setback: Setback,
        now: Instant,
    ) -> Option<Instant> {
        let is_primary = self.primary(route.token) == Some(server);
        let is_replica_read = route.need == Need::Read && !is_primary;
        route.tried.push(server);
        match setback {
            Setback::NotResponsible => {
                self.is_stale = true;
                self.likely_map_source = Some(server);
                None
            }
            Setback::Lost => {
                if route.need == Need::Write {
                    self.distrust_map(route);
                }
                None
            }
            Setback::Stopped if is_replica_read => None,
            Setback::Stopped => {
                if route.need == Need::Write {
                    self.distrust_map(route);
                }
                Some(now + route.backoff.next_pause())
            }
            // A read can go to another member at once, because the replicas still answer reads.
            Setback::WriteLock if route.need == Need::Read => None,
            Setback::WriteLock => {
                route.tried.clear();
                Some(now + route.backoff.next_pause())
            }
        }
    }

    /// Records that the connection to a server ended, or that the server was silent. It is avoided only if this happens again
    /// before it answers, because a server may close one connection and accept the next.
    pub(crate) fn note_lost(&mut self, server: usize, now: Instant) {
        match self.servers.get_mut(server) {
            Some(known) if known.lost_count == 0 => known.lost_count = 1,
            _ => self.note_unreachable(server, Duration::ZERO, now),
        }
    }

    /// Avoids a server for a while, at least for the time `cost` that the failed attempt took.
    pub(crate) fn note_unreachable(&mut self, server: usize, cost: Duration, now: Instant) {
        if let Some(known) = self.servers.get_mut(server) {
            let pause = SUSPECT_MIN.saturating_mul(1 << known.lost_count.saturating_sub(1).min(16));
            let pause = pause.max(cost.saturating_mul(2)).min(SUSPECT_MAX);
            known.lost_count = known.lost_count.saturating_add(1);
            known.suspect_until = now.checked_add(jittered(pause));
        }
    }

    /// Returns the server to ask for the map, other than the slow server `avoided`. If there is
    /// none, returns as `Err` when to try again.
    pub(crate) fn map_source(
        &mut self,
        avoided: Option<usize>,
        now: Instant,
    ) -> Result<usize, Instant> {
        let count = self.servers.len();
        let is_fit = |server: usize| Some(server) != avoided && !self.is_suspect(server, now);
        let hinted = self.likely_map_source.filter(|&server| is_fit(server));
        let is_listed = |server: usize| self.map.as_ref().is_some_and(|map| map.has(server));
        let turn = || (0..count).map(|step| (self.next_map_source.saturating_add(step)) % count);
        let found = hinted
            .or_else(|| turn().find(|&server| is_fit(server) && is_listed(server)))
            .or_else(|| turn().find(|&server| is_fit(server)));
        match found {
            Some(server) => {
                self.likely_map_source = None;
                self.next_map_source = server.saturating_add(1);
                Ok(server)
            }
            None => Err(self
                .servers
                .iter()
                .filter_map(|known| known.suspect_until)
                .min()
                .unwrap_or(now + MAP_QUERY_PAUSE_MAX)),
        }
    }

    /// Handles the map that `map_source` returned after the time `cost`. Returns whether the map
    /// has changed.
    pub(crate) fn handle_new_map(
        &mut self,
        map_source: usize,
        ranges: &[Range],
        cost: Duration,
        now: Instant,
    ) -> bool {
        self.clear_suspicion(map_source);
        let is_alone =
            ranges.iter().all(|range| Some(range.server) == ranges.first().map(|r| r.server));
        let map = Map::new(ranges, |range| {
            if is_alone { map_source } else { self.number_of(&range.server.to_string()) }
        });
        let is_new = self.map.as_ref() != Some(&map);
        if let Some(before) = self.map.as_ref().filter(|_| is_new) {
            let before = before.servers();
            self.newcomer = map.servers().difference(&before).next().copied().or(self.newcomer);
        }
        self.map = Some(map);
        if is_new {
            self.moved.clear();
        }
        self.is_stale = !self.moved.is_empty();
        self.map_received_at = Some(now);
        self.map_number = self.map_number.saturating_add(1);
        let is_rare = self.map_query_due_at.is_none_or(|at| at + MAP_QUERY_PAUSE_MAX < now);
        let since = self.no_news_since.filter(|_| !is_new && !is_rare).unwrap_or(now);
        self.no_news_since = Some(since);
        let pause_max = if now < since + EAGER_FOR { EAGER_PAUSE_MAX } else { MAP_QUERY_PAUSE_MAX };
        self.map_query_pause = match is_new || is_rare {
            true => MAP_QUERY_PAUSE_MIN,
            false => self.map_query_pause.saturating_mul(2).min(pause_max),
        };
        let pause = self.map_query_pause.max(cost.saturating_mul(MAP_QUERY_COST_FACTOR));
        self.map_query_due_at = now.checked_add(jittered(pause));
        is_new
    }

    /// Records that `map_source` returned no map, so that another server is asked next.
    pub(crate) fn note_no_map(&mut self, map_source: usize, now: Instant) {
        self.note_unreachable(map_source, Duration::ZERO, now);
    }

    /// Returns whether to request the map although no operation waits for it.
    pub(crate) fn is_stale(&self, now: Instant) -> bool {
        self.is_stale && self.map_received_at.is_none_or(|at| at + STALE_PAUSE <= now)
    }

    /// Returns when the map may be requested, if not now.
    pub(crate) fn next_map_query_at(&self, now: Instant) -> Option<Instant> {
        self.map_query_due_at.filter(|at| *at > now)
    }

    fn map_query_step(&self, now: Instant) -> Step {
        self.next_map_query_at(now).map_or(Step::QueryMap, Step::Wait)
    }

    fn distrust_map(&self, route: &mut Route) {
        route.tried.clear();
        route.distrusted_map = Some(self.map_number);
    }

    fn primary(&self, token: Token) -> Option<usize> {
        let moved = self.moved.get(&token.slot()).copied();
        moved.or_else(|| self.map.as_ref()?.primary(token))
    }

    fn is_suspect(&self, server: usize, now: Instant) -> bool {
        let known = self.servers.get(server);
        known.is_some_and(|known| known.suspect_until.is_some_and(|until| until > now))
    }

    /// Chooses a server for a write: the primary, then another member, and finally the newcomer.
    fn choose_primary(&self, route: &Route, now: Instant) -> Option<usize> {
        let primary = self.primary(route.token)?;
        if !route.tried.contains(&primary) {
            return Some(primary).filter(|&primary| !self.is_suspect(primary, now));
        }
        let is_fit =
            |server: &&usize| !route.tried.contains(server) && !self.is_suspect(**server, now);
        let members = self.map.as_ref()?.members(route.token);
        members.iter().chain(&self.newcomer).find(is_fit).copied()
    }

    /// Chooses a member for a read: round-robin, but the primary first after a refusal.
    fn choose(&mut self, route: &Route, now: Instant) -> Option<usize> {
        let members = self.map.as_ref()?.members(route.token);
        let is_fit =
            |server: &&usize| !route.tried.contains(server) && !self.is_suspect(**server, now);
        if !self.spreads_reads || !route.tried.is_empty() {
            return members.iter().find(is_fit).copied();
        }
        let begin = self.turn % members.len().max(1);
        let (before, from) = members.split_at_checked(begin).unwrap_or((members, &[]));
        let chosen = from.iter().chain(before).find(is_fit).copied();
        self.turn = self.turn.wrapping_add(1);
        chosen
    }

    /// Returns the number of the server at `address`. An unknown server gets a new one.
    pub(crate) fn number_of(&mut self, address: &str) -> usize {
        match self.servers.iter().position(|known| known.address == address) {
            Some(server) => server,
            None => {
                self.servers.push(KnownServer::new(address.to_owned()));
                self.servers.len() - 1
            }
        }
    }
}

impl KnownServer {
    fn new(address: String) -> Self {
        Self { address, suspect_until: None, lost_count: 0 }
    }
}

/// Returns a random time between half and all of `pause`, so that clients with the same problem do
/// not retry together.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + 0.5 * fastrand::f64())
}

#[cfg(test)]
#[path = "router_tests.rs"]
mod tests;
