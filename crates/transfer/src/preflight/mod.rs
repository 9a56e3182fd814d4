//! Compares a source and a target before keys move, and names the losses that it can foresee (R113).
//!
//! ```text
//!   source_facts ──┬──▶ risks ──▶ a refusal, or warnings
//!   target_facts ──┤      ▲
//!                  └──▶ admission, of an import or a restore ──▶ forecast ──▶ warnings while it runs
//! ```
//!
//! `stored_size` says what a key counts for a limit, and `key_measures` asks a server for that.
//!
//! A move that has begun only warns when `--follow` is run again. `--finish` goes by the copy's
//! real size, and after its refusal the follower goes on. `--without-source` checks nothing.
//! Without `admin` the check cannot tell which databases share a limit, and compares each by
//! itself.
//!
//! **Owns** the facts of both sides. It changes nothing on either.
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

/// How a move will read its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    ReplicaIfAllowed,
    Events,
}

/// Compares both sides before a move copies keys.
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

/// Compares both sides again when the target has the keys, and its policies are about to apply.
pub(crate) fn before_finish(client: &mut Client, inventory: &Inventory) -> io::Result<Risks> {
    let source = SourceFacts::read(inventory)?;
    let target = TargetFacts::read(client, inventory.redis.scope());
    let mut risks = Risks::default();
    risks.compare_policies(&source, &target);
    risks.compare_limits(&source, &target);
    Ok(risks)
}

impl Risks {
    /// Prints all of them. Fails if any is a loss, unless losses `are_accepted`. The failure's text
    /// ends with `place`, which says where the option belongs.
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
