//! Chooses a server for an application's Sentinel clients (R125), without I/O.
//!
//! Servers identify an application by its *home*, which is its stored database 0.

use eviction::Databases;

use super::master::{Candidate, choose, choose_with_room};

/// What a server reports about applications in its answer to a look-up. Each field is a set of
/// homes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Homes {
    /// The pinned databases for which the server is the primary.
    pub(crate) led: Databases,
    /// The applications that have nearly used up their quota of the server's connections.
    pub(crate) crowded: Databases,
    pub(crate) interest: Interest,
}

/// Records which clients have asked for a master name other than their own. Some clients reconnect
/// at any announcement, so the announcements for such a name go only to the clients that have asked
/// for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interest {
    /// The applications whose names a client without an application has asked for.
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
    /// Encodes the four sets as bit masks.
    pub(crate) fn to_text(self) -> String {
        let Self { led, crowded, interest: Interest { of_plain, in_common_names } } = self;
        format!("{} {} {} {}", led.0, crowded.0, of_plain.0, in_common_names.0)
    }

    /// Parses the words that `to_text` writes. A missing word is an empty set.
    pub(crate) fn parse<'t>(mut words: impl Iterator<Item = &'t str>) -> Self {
        let mut next = || Databases(words.next().and_then(|word| word.parse().ok()).unwrap_or(0));
        Self {
            led: next(),
            crowded: next(),
            interest: Interest { of_plain: next(), in_common_names: next() },
        }
    }
}

/// Returns a new master for an application.
pub(crate) fn choose_for(home: u8, candidates: &[Candidate]) -> Option<&Candidate> {
    let with_room = || candidates.iter().filter(|it| it.has_room && !it.homes.crowded.has(home));
    choose(with_room().filter(|it| it.homes.led.has(home)))
        .or_else(|| choose(with_room()))
        .or_else(|| choose_with_room(candidates))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: u8 = 63;

    /// Returns one server for each word, the oldest first. A server may be the primary of the
    /// application's database (`p`), be full (`f`), have no connections left for the application
    /// (`c`), or not be ready (`-`).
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
    fn the_primary_is_chosen_if_it_is_ready_and_has_room_r125() {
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
}
