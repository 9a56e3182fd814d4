//! The single shard that cluster clients are shown (R163). This file does no I/O.

use std::iter;

use super::master::{Candidate, choose};

/// A master with all hash slots, and its replicas.
#[derive(Debug)]
pub(crate) struct Shard {
    pub(crate) master: Candidate,
    /// The other servers that have answered, sorted by address.
    pub(crate) replicas: Vec<Candidate>,
}

impl Shard {
    /// Returns the shard of the servers that have answered a look-up, or `None` if none has.
    ///
    /// `named` is Sentinel's master. If there is none, another server stands in: no server is ready
    /// while one slot is lost, but clients must still reach the keys of the other slots.
    pub(crate) fn of(named: Option<&Candidate>, answers: &[Candidate]) -> Option<Self> {
        let master = named
            .or_else(|| choose(answers.iter()))
            .or_else(|| answers.iter().min_by_key(|server| server.run_id))?;
        let others = answers.iter().filter(|server| server.run_id != master.run_id);
        let mut replicas: Vec<_> = others.cloned().collect();
        replicas.sort_by(|one, other| one.addresses.server.cmp(&other.addresses.server));
        Some(Self { master: master.clone(), replicas })
    }

    /// Returns the master, and then the replicas.
    pub(crate) fn servers(&self) -> impl Iterator<Item = &Candidate> {
        iter::once(&self.master).chain(&self.replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one server for each word, which says since when the server is ready, or is `-`. The
    /// first server has the highest id.
    fn answers(words: &str) -> Vec<Candidate> {
        let server = |(since, id): (&str, u8)| {
            Candidate::parse(&format!("{id} [::1]:1 {since} a:{id} a:{id} room")).unwrap()
        };
        words.split(' ').zip([3, 2, 1]).map(server).collect()
    }

    #[test]
    fn a_shard_has_a_master_even_if_sentinel_names_none_r163() {
        for (servers, named_index, ids) in [
            ("10 20 30", Some(1), [2, 1, 3]),
            ("10 20 -", None, [3, 1, 2]),
            ("- - -", None, [1, 2, 3]),
        ] {
            let answers = answers(servers);
            let shard = Shard::of(named_index.map(|index| &answers[index]), &answers).unwrap();
            assert_eq!(shard.servers().map(|it| it.run_id).collect::<Vec<_>>(), ids, "{servers}");
        }
        assert!(Shard::of(None, &[]).is_none());
    }
}
