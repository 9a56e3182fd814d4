//! Chooses a server for Sentinel clients, without I/O.
//!
//! A new *master* is the server that has been ready for the longest, among those that answer (R72).
//! Each server reports that time itself, so servers that get the same answers name the same master.
//! A server that starts or recovers has been ready for the shortest time, so it takes no clients
//! from the master.
//!
//! A server still counts as ready during an interruption of up to the failure timeout plus 2 s, but
//! not once it begins to stop.

use std::time::{Duration, Instant};

use super::address::{HostPort, SentinelAddresses};
use super::application_master::Homes;
use super::choices::Choice;

/// A server's report about itself, in answer to a look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// The `run_id` of the server's `INFO`.
    pub(crate) run_id: u128,
    pub(crate) addresses: SentinelAddresses,
    /// When the server became ready, in milliseconds since 1970-01-01 UTC; `None` if it is not
    /// ready.
    pub(crate) ready_since_ms: Option<u64>,
    /// Whether the server can accept more clients.
    pub(crate) has_room: bool,
    pub(crate) homes: Homes,
    /// The masters that the server names, and has confirmed in its last look-up.
    pub(crate) choices: Vec<Choice>,
}

impl Candidate {
    /// Returns `<run id> <IP address> <ready since, or -> <server> <sentinel> <room, or full>`, and
    /// then its [`Homes`] and [`Choice`]s.
    pub(crate) fn to_text(&self) -> String {
        let SentinelAddresses { ip_address, server, sentinel } = &self.addresses;
        let since = self.ready_since_ms.map_or("-".to_owned(), |ms| ms.to_string());
        let room = if self.has_room { "room" } else { "full" };
        let homes = self.homes.to_text();
        let mut words = vec![format!(
            "{} {ip_address} {since} {server} {sentinel} {room} {homes}",
            self.run_id
        )];
        words.extend(self.choices.iter().map(Choice::to_word));
        words.join(" ")
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let run_id = words.next()?.parse().ok()?;
        let ip_address = words.next()?.parse().ok()?;
        let ready_since_ms = words.next()?.parse().ok();
        let server = HostPort::parse(words.next()?)?;
        let sentinel = HostPort::parse(words.next()?)?;
        let addresses = SentinelAddresses { ip_address, server, sentinel };
        let has_room = words.next() != Some("full");
        let homes = Homes::parse(&mut words);
        let choices = words.filter_map(Choice::parse).collect();
        Some(Self { run_id, addresses, ready_since_ms, has_room, homes, choices })
    }
}

/// Returns the master, if any server is ready.
pub(crate) fn choose<'c>(candidates: impl Iterator<Item = &'c Candidate>) -> Option<&'c Candidate> {
    let ready = candidates.filter(|it| it.ready_since_ms.is_some());
    ready.min_by_key(|it| (it.ready_since_ms, it.run_id))
}

/// Returns the server that has been ready for the longest, preferring servers with free capacity.
pub(crate) fn choose_with_room(candidates: &[Candidate]) -> Option<&Candidate> {
    choose(candidates.iter().filter(|it| it.has_room)).or_else(|| choose(candidates.iter()))
}

/// Tracks since when this server has been ready.
///
/// When another server fails, this server lacks its leases until the failover, and fails its
/// readiness checks. So it still counts as ready for `lapse_max` after its last successful check. A
/// server that hangs makes no checks.
#[derive(Debug)]
pub(crate) struct Readiness {
    lapse_max: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Starting,
    Ready { since_ms: u64, checked_at: Instant },
    Stopping,
}

impl Readiness {
    pub(crate) fn new(lapse_max: Duration) -> Self {
        Self { lapse_max, state: State::Starting }
    }

    /// Records a successful check. `now_ms` is the wall-clock time.
    pub(crate) fn note_ready(&mut self, now: Instant, now_ms: u64) {
        if self.state != State::Stopping {
            let since_ms = self.since_ms(now).unwrap_or(now_ms);
            self.state = State::Ready { since_ms, checked_at: now };
        }
    }

    pub(crate) fn note_stop(&mut self) {
        self.state = State::Stopping;
    }

    pub(crate) fn since_ms(&self, now: Instant) -> Option<u64> {
        let State::Ready { since_ms, checked_at } = self.state else { return None };
        (now.saturating_duration_since(checked_at) <= self.lapse_max).then_some(since_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    const LAPSE_MAX_MS: u64 = 3000;

    fn address(server: u8) -> SocketAddr {
        (std::net::Ipv6Addr::LOCALHOST, u16::from(server)).into()
    }

    #[test]
    fn the_master_changes_only_when_it_stops_or_fails_r72() {
        let start = Instant::now();
        let mut servers = [0; 3].map(|_| Readiness::new(Duration::from_millis(LAPSE_MAX_MS)));
        // Each server passes its check (`r`), fails it (`-`), or begins to stop (`s`).
        for (now_ms, checks, master) in [
            (0, "---", None),
            (1, "-rr", Some(1)),
            (2, "rrr", Some(1)),
            (2 + LAPSE_MAX_MS, "r-r", Some(1)),
            (3 + LAPSE_MAX_MS, "r-r", Some(2)),
            (4 + LAPSE_MAX_MS, "rrr", Some(2)),
            (5 + LAPSE_MAX_MS, "rrs", Some(0)),
            (6 + LAPSE_MAX_MS, "srr", Some(1)),
            (7 + 2 * LAPSE_MAX_MS, "r-r", None),
        ] {
            let now = start + Duration::from_millis(now_ms);
            let mut heard = Vec::new();
            for ((server, check), id) in servers.iter_mut().zip(checks.chars()).zip(0_u8..) {
                match check {
                    'r' => server.note_ready(now, now_ms),
                    's' => server.note_stop(),
                    _ => {}
                }
                let ready_since_ms = server.since_ms(now);
                let ip_address = address(id);
                let [server, sentinel] = [ip_address; 2].map(HostPort::from);
                let own = Candidate {
                    run_id: id.into(),
                    addresses: SentinelAddresses { ip_address, server, sentinel },
                    ready_since_ms,
                    has_room: id > 0,
                    homes: Homes::default(),
                    choices: Vec::new(),
                };
                heard.push(Candidate::parse(&own.to_text()).unwrap());
            }
            let chosen = choose(heard.iter());
            assert_eq!(
                chosen.map(|it| it.addresses.ip_address),
                master.map(address),
                "at {now_ms}"
            );
            assert_eq!(choose(heard.iter().rev()), chosen);
        }
    }

    #[test]
    fn a_new_client_is_sent_to_the_oldest_server_that_is_not_full_r72() {
        for (rooms, chosen) in [(["room"; 2], 1), (["full", "room"], 2), (["full"; 2], 1)] {
            let texts = [0, 1].map(|it| format!("{} [::1]:1 {it} a:1 b:2 {}", it + 1, rooms[it]));
            let all = texts.map(|text| Candidate::parse(&text).unwrap());
            assert_eq!(choose_with_room(&all).map(|it| it.run_id), Some(chosen));
        }
    }
}
