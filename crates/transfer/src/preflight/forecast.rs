//! Warns while an import or a restore runs, because a file does not tell its databases and their sizes
//! in advance. Nothing is evicted meanwhile (R93), so there is time to follow the advice.

use client::Client;
use indicatif::HumanBytes;

use super::risks::{consequence, limit_command, unknown_policy_warning};
use super::source_facts::RECORD_OVERHEAD_LEN;
use super::target_facts::{Pool, TargetFacts};
use crate::connections::routes::Routes;
use crate::keys::entry::Found;
use crate::keys::piece::len_of;

/// The target's pools as they will be with the keys so far. The default never warns.
#[derive(Debug, Default)]
pub struct Forecast {
    /// Each with the source's numbers of the databases that fill it.
    pools: Vec<(Vec<u8>, Pool)>,
    /// The databases whose policies nobody has looked at.
    unchecked: Vec<u8>,
}

impl Forecast {
    /// Reads the limits and policies of the databases to which `routes` lead.
    pub fn read(client: &mut Client, routes: &Routes) -> Self {
        let mut pools = Vec::new();
        for scope in routes.scopes() {
            for pool in TargetFacts::read(client, &scope).pools {
                pools.push((routes.sources_of(&scope, &pool.databases), pool));
            }
        }
        Self { unchecked: pools.iter().flat_map(|(sources, _)| sources.clone()).collect(), pools }
    }

    /// Returns one that warns only of limits, for a source whose policy has been compared.
    pub fn without_policies(self) -> Self {
        Self { unchecked: Vec::new(), ..self }
    }

    /// Counts what is about to be stored. Returns the warnings that it causes, each only once.
    pub(crate) fn add(&mut self, found: &Found) -> Vec<String> {
        let mut warnings = Vec::new();
        let Some((database, key)) = found.key() else { return warnings };
        let pool = self.pools.iter_mut().find(|(sources, _)| sources.contains(&database));
        let Some((sources, pool)) = pool else { return warnings };
        if self.unchecked.contains(&database) {
            // An application has one policy, so it gets one warning.
            let is_covered = |it: &u8| pool.application.is_some() && sources.contains(it);
            self.unchecked.retain(|it| *it != database && !is_covered(it));
            warnings.extend(unknown_policy_warning(database, pool));
        }
        let Some(len_max) = pool.len_max else { return warnings };
        let value_len = match found {
            Found::Entry(entry) => entry.value.len(),
            Found::Piece(piece) => piece.rows.iter().map(len_of).sum(),
            _ => 0,
        };
        let len = pool.len.unwrap_or(0) + (key.len() + value_len) as u64 + RECORD_OVERHEAD_LEN;
        pool.len = Some(len);
        if len > len_max {
            pool.len_max = None;
            warnings.push(format!(
                "warning: unless these keys replace others, they exceed the limit of {} of {}, so {}. Set a limit that holds all of them, as with {}",
                HumanBytes(len_max),
                pool.subject(database),
                consequence(pool),
                limit_command(pool, database, len, &pool.policy)
            ));
        }
        warnings
    }
}
