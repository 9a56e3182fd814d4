//! Compares a source and a target before keys are copied, and reports the losses that it can
//! predict (R113).
//!
//! ```text
//!   source_facts ──┬──▶ risks ──▶ a refusal, or warnings
//!   target_facts ──┤      ▲
//!                  └──▶ admission, of an import or a restore ──▶ forecast ──▶ warnings while it runs
//! ```
//!
//! `stored_size` estimates how many bytes a key counts toward a limit, and `key_measures` asks a
//! server for the inputs to that estimate.
//!
//! If `--follow` is run again for a migration that has begun, this preflight check only warns.
//! `--finish` uses the copy's real size, and if it refuses, `--follow` keeps running.
//! `--without-source` checks nothing. Without the permission `admin`, the check cannot tell which
//! databases share a limit, and compares each separately.
//!
//! **Owns** the facts gathered about source and target. It changes nothing on either side.
//!
//! **May call** `connections/`, `formats/`, `inventory/` and `keys/`, and `sources/` for its trait.

pub mod admission;
pub mod forecast;
mod key_measures;
mod policy;
mod risks;
mod source_facts;
mod stored_size;
mod target_facts;

use std::io;

use client::Client;
use terminal::exit_status::complain;

use crate::connections::clock::Clock;
use crate::inventory::Inventory;
use risks::Risks;
use source_facts::SourceFacts;
use target_facts::TargetFacts;

/// The method by which a migration will read its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    ReplicaIfAllowed,
    Events,
}

/// Compares source and target before a migration copies keys.
pub(crate) fn before_copy(
    client: &mut Client,
    inventory: &Inventory,
    way: Way,
) -> io::Result<Risks> {
    let mut source = SourceFacts::read(inventory)?;
    let mut target = TargetFacts::read(client, inventory.redis.scope());
    source.estimate_sizes(inventory)?;
    target.read_servers(client);
    let mut risks = Risks::default();
    risks.compare_policies(&source, &target);
    risks.compare_limits(&source, &target);
    risks.compare_servers(&source, &target);
    if way == Way::ReplicaIfAllowed {
        risks.check_backlog(&source);
    }
    risks.compare_clocks(&source, Clock::beside(client));
    Ok(risks)
}

/// Compares source and target again when the target has the keys, and its eviction policies are
/// about to apply.
pub(crate) fn before_finish(client: &mut Client, inventory: &Inventory) -> io::Result<Risks> {
    let source = SourceFacts::read(inventory)?;
    let target = TargetFacts::read(client, inventory.redis.scope());
    let mut risks = Risks::default();
    risks.compare_policies(&source, &target);
    risks.compare_limits(&source, &target);
    Ok(risks)
}

impl Risks {
    /// Prints all risks. Fails if any is a loss, unless losses `are_accepted`. The error's text
    /// ends with `place`, which says where to add `--accept-risks`.
    pub(crate) fn report(self, are_accepted: bool, place: &str) -> Result<(), String> {
        if are_accepted || self.losses.is_empty() {
            self.warn();
            return Ok(());
        }
        self.remarks.iter().chain(&self.losses).for_each(|line| complain(line));
        Err(format!(
            "nothing was changed. Mend this and run the command again, or add --accept-risks{place}"
        ))
    }

    fn warn(self) {
        self.remarks.iter().for_each(|line| complain(line));
        self.losses.iter().for_each(|loss| complain(&format!("warning: {loss}")));
    }
}
