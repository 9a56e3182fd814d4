//! Warns, while an import or a restore runs, of the risks that its [`admission`](super::admission)
//! check could not rule out. There are two: a file does not say whether its keys may be evicted,
//! and if the user has accepted risks, the source is not measured first.

use indicatif::HumanBytes;

use super::risks::{consequence, limit_command, unknown_policy_warning};
use super::stored_size::len_of_found;
use super::target_facts::Pool;
use crate::connections::routes::Routes;
use crate::keys::entry::Found;

/// The predicted sizes of the target's *pools* (databases that share a limit and a policy),
/// including the keys stored so far. The default value never warns.
#[derive(Debug, Default)]
pub struct Forecast {
    pub(super) routes: Routes,
    /// The pools, each with the source databases that fill it.
    pub(super) pools: Vec<(Vec<u8>, Pool)>,
    /// The source's databases whose policies are not known.
    pub(super) unchecked: Vec<u8>,
}

impl Forecast {
    /// Counts an entry or piece that is about to be stored, and returns the warnings that it
    /// causes. Each warning is returned only once.
    pub(crate) fn add(&mut self, found: &Found) -> Vec<String> {
        let mut warnings = Vec::new();
        let Some((source, _)) = found.key() else { return warnings };
        let pool = self.pools.iter_mut().find(|(sources, _)| sources.contains(&source));
        let Some(((sources, pool), route)) = pool.zip(self.routes.get(source)) else {
            return warnings;
        };
        if self.unchecked.contains(&source) {
            // An application has one policy, so it gets one warning.
            let is_covered = |it: &u8| pool.application.is_some() && sources.contains(it);
            self.unchecked.retain(|it| *it != source && !is_covered(it));
            warnings.extend(unknown_policy_warning(route.database, pool));
        }
        let Some(len_max) = pool.len_max else { return warnings };
        let len = pool.len.unwrap_or(0) + len_of_found(found, route);
        pool.len = Some(len);
        if len > len_max {
            pool.len_max = None;
            warnings.push(format!(
                "warning: unless these keys replace others, they exceed the limit of {} of {}, so {}. Set a limit that holds all of them, as with {}",
                HumanBytes(len_max),
                pool.subject(route.database),
                consequence(pool),
                limit_command(pool, route.database, len, &pool.policy)
            ));
        }
        warnings
    }
}
