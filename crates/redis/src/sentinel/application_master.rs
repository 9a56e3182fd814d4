//! Decides which server an application's Sentinel clients use, and when they hear of a change (R125).
//! It has no I/O.
//!
//! Servers name an application by its *home*: its stored database 0.

use std::time::Instant;

use eviction::Databases;

use super::address::HostPort;
use super::master::{Candidate, choose, choose_with_room};

/// What a server says about applications in its answer to a look-up, each as a set of homes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Homes {
    /// The pinned databases whose primary the server is.
    pub(crate) led: Databases,
    /// The applications that have nearly their share of the server's connections.
    pub(crate) crowded: Databases,
    pub(crate) interest: Interest,
}

/// Who has asked for another name than its own. Some clients reconnect at any announcement, so
/// nobody else hears of those names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interest {
    /// The applications for whose names a plain connection has asked.
    pub(crate) of_plain: Databases,
    /// The applications that have asked for a `--sentinel-name`.
    pub(crate) in_common_names: Databases,
}

impl Interest {
    pub(crate) fn add(&mut self, other: Self) {
        self.of_plain.0 |= other.of_plain.0;
        self.in_common_names.0 |= other.in_common_names.0;
    }
}

impl Homes {
    /// Returns the bits of the four sets.
    pub(crate) fn to_text(self) -> String {
        let Self { led, crowded, interest: Interest { of_plain, in_common_names } } = self;
        format!("{} {} {} {}", led.0, crowded.0, of_plain.0, in_common_names.0)
    }

    /// Reads those words. A server without applications may send none.
    pub(crate) fn parse<'t>(mut words: impl Iterator<Item = &'t str>) -> Self {
        let mut next = || Databases(words.next().and_then(|word| word.parse().ok()).unwrap_or(0));
        Self {
            led: next(),
            crowded: next(),
            interest: Interest { of_plain: next(), in_common_names: next() },
        }
    }
}

/// Returns the server for one more client of an application.
pub(crate) fn choose_for(home: u8, candidates: &[Candidate]) -> Option<&Candidate> {
    let with_room = || candidates.iter().filter(|it| it.has_room && !it.homes.crowded.has(home));
    choose(with_room().filter(|it| it.homes.led.has(home)))
        .or_else(|| choose(with_room()))
        .or_else(|| choose_with_room(candidates))
}

/// The servers that have been an application's master, and may still have its clients.
#[derive(Debug, Default)]
pub(crate) struct NamedServers {
    servers: Vec<HostPort>,
    /// When the last look-up began.
    begun_at: Option<Instant>,
}

impl NamedServers {
    /// Takes the result of a look-up, and returns the named servers that have failed or stop. Look-ups
    /// overlap, so one that began before the last is ignored.
    pub(crate) fn update(
        &mut self,
        master: &HostPort,
        candidates: &[Candidate],
        begun_at: Instant,
    ) -> Vec<HostPort> {
        if self.begun_at.is_some_and(|last_at| begun_at < last_at) {
            return Vec::new();
        }
        self.begun_at = Some(begun_at);
        if !self.servers.contains(master) {
            self.servers.push(master.clone());
        }
        let is_ready = |server: &HostPort| {
            candidates
                .iter()
                .any(|it| it.ready_since_ms.is_some() && it.addresses.server == *server)
        };
        self.servers.extract_if(.., |server| !is_ready(server)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const HOME: u8 = 63;

    /// Each word is a server, the oldest first. It may lead the home (`p`), be full (`f`), have no
    /// room for the application (`c`), or not be ready (`-`).
    fn candidates(words: &str) -> Vec<Candidate> {
        let candidate = |(word, id): (&str, u8)| {
            let since = if word.contains('-') { "-".to_owned() } else { id.to_string() };
            let room = if word.contains('f') { "full" } else { "room" };
            let [led, crowded] = ['p', 'c'].map(|mark| u64::from(word.contains(mark)) << HOME);
            let text = format!("{id} [::1]:1 {since} a:{id} b:{id} {room} {led} {crowded} 2 4");
            let candidate = Candidate::parse(&text).unwrap();
            assert_eq!(candidate.to_text(), text);
            candidate
        };
        words.split(' ').zip(1..).map(candidate).collect()
    }

    #[test]
    fn the_primary_is_named_while_it_is_ready_and_has_room_r125() {
        for (servers, chosen) in [
            (". . p", Some(3)),
            (". . .", Some(1)),
            (". . p-", Some(1)),
            (". . pf", Some(1)),
            ("c . pc", Some(2)),
            ("f c pc", Some(2)),
            ("- - p-", None),
        ] {
            let found = choose_for(HOME, &candidates(servers)).map(|it| it.run_id);
            assert_eq!(found, chosen, "{servers}");
        }
    }

    #[test]
    fn only_the_failure_of_a_server_that_was_named_is_announced_and_only_once_r125() {
        let start = Instant::now();
        let mut named = NamedServers::default();
        for (begun_s, servers, lost) in [
            (0, ". . p", &[][..]),
            (1, "- . p", &[]),
            (3, ". p .", &[]),
            (2, ". - p", &[]),
            (4, ". p -", &[3]),
            (5, ". p -", &[]),
            (6, ". - -", &[2]),
        ] {
            let all = candidates(servers);
            let master = &choose_for(HOME, &all).unwrap().addresses.server;
            let found = named.update(master, &all, start + Duration::from_secs(begun_s));
            assert_eq!(Vec::from_iter(found.iter().map(|it| it.port)), lost, "at {begun_s}");
        }
    }
}
