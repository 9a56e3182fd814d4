//! Restores the settings of the shared databases into an empty store (R156).
//!
//! A setting that differs from its default in the target is kept, because an operator has chosen
//! it. Limits are set after the keys, so that data that had overshot its limit is restored in full.

use std::collections::BTreeSet;

use applications::{Description, SharedDatabaseSettings};
use client::Client;
use eviction::Rule;
use terminal::answer::Answer;
use terminal::exit_status::{Status, complain};

use super::steps::applications_of;
use crate::admin::cache_settings::read_shared_settings;
use crate::admin::connection::Admin;
use crate::admin::placements;
use crate::connections::redis_connection::RedisConnection;

/// The settings that a restore applies to the shared databases. The default value changes nothing.
#[derive(Debug, Default)]
pub(super) struct SharedSettingsRestore {
    saved: SharedDatabaseSettings,
    /// Whether the target's settings may be changed, which requires an empty target. Otherwise they
    /// are only compared.
    may_change: bool,
}

/// A setting in which the target differs from the backup, with the command that would change it.
#[derive(Debug, PartialEq, Eq)]
struct Difference {
    command: String,
    /// Whether the target has no value of its own for this setting.
    is_unset: bool,
}

impl SharedSettingsRestore {
    /// Prepares to restore the `saved` settings into a target that has the applications `present`.
    pub(super) fn new(
        saved: SharedDatabaseSettings,
        present: &[Description],
        may_change: bool,
    ) -> Self {
        let mut restore = Self { saved, may_change };
        restore.leave_out_adopted(present);
        restore
    }

    /// Drops the settings of adopted databases, which follow their application's settings.
    fn leave_out_adopted(&mut self, applications: &[Description]) {
        let is_shared =
            |database: &u8| applications.iter().all(|it| !it.databases.contains(database));
        let saved = &mut self.saved;
        saved.databases.retain(|database, _| is_shared(database));
        for databases in [&mut saved.own_channels, &mut saved.relaxed, &mut saved.pinned] {
            databases.retain(is_shared);
        }
    }

    /// Applies all settings except the limits.
    ///
    /// # Errors
    /// The settings cannot be applied, and `accepts_risks` is not set.
    pub(super) fn begin(&mut self, client: &mut Client, accepts_risks: bool) -> Result<(), String> {
        if !self.may_change {
            return Ok(());
        }
        let mut unlimited = self.saved.clone();
        for rule in unlimited.databases.values_mut().chain([&mut unlimited.cluster]) {
            rule.len_max = 0;
        }
        let pinned = Vec::from_iter(self.saved.pinned.iter().copied());
        let pinning = placements::pin_all(&mut Admin::new(client), &pinned);
        let Err(answer) = apply(client, &unlimited, self.may_change).and(pinning) else {
            return Ok(());
        };
        let why =
            format!("cannot set the settings of the shared databases: {}", answer.lines.join(" "));
        if !accepts_risks {
            return Err(format!("{why}; --accept-risks restores the keys without them"));
        }
        complain(&format!("warning: {why}"));
        self.may_change = false;
        Ok(())
    }

    /// Sets the limits if all keys are stored, and names the settings that the target still lacks.
    pub(super) fn finish(&mut self, client: &mut Client, has_all_keys: bool) -> Status {
        // Drop the settings of adopted databases again: the restore may have added applications
        // that adopt some.
        self.leave_out_adopted(&applications_of(client).unwrap_or_default());
        let may_change = self.may_change && has_all_keys;
        match apply(client, &self.saved, may_change) {
            Ok(left) => {
                for command in left {
                    complain(&format!(
                        "note: the target keeps a setting that differs from the backup's; `{command}` changes it"
                    ));
                }
                Status::Done
            }
            Err(answer) if may_change => {
                let why = answer.lines.join(" ");
                complain(&format!("not restored: the limits of the shared databases: {why}"));
                Status::Refused
            }
            // Ignore the error: a user without `admin` cannot compare the settings.
            Err(_) => Status::Done,
        }
    }
}

/// If `may_change` is set, applies the `wanted` settings that the target has not set itself.
/// Returns the commands for all other settings that differ.
fn apply(
    client: &mut Client,
    wanted: &SharedDatabaseSettings,
    may_change: bool,
) -> Result<Vec<String>, Answer> {
    if *wanted == SharedDatabaseSettings::default() {
        return Ok(Vec::new());
    }
    let mut connection = RedisConnection::beside(client)?;
    let mut left = Vec::new();
    for Difference { command, is_unset } in
        differences(wanted, &read_shared_settings(&mut connection)?)
    {
        if may_change && is_unset {
            connection
                .call(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>(), |_| Some(()))?;
        } else {
            left.push(command);
        }
    }
    Ok(left)
}

/// Returns the commands that give the target the `wanted` settings. The rules of individual
/// databases come first, because they exempt those databases from the cluster-wide rule.
fn differences(
    wanted: &SharedDatabaseSettings,
    present: &SharedDatabaseSettings,
) -> Vec<Difference> {
    let mut all = Vec::new();
    // `begin` has already set the policy without the limit, so such a rule still counts as unset.
    let lacks_only_limit = |own: Rule, rule: Rule| own == Rule { len_max: 0, ..rule };
    for (database, rule) in &wanted.databases {
        let own = present.databases.get(database).copied();
        if own != Some(*rule) {
            all.push(Difference {
                command: format!("CACHE SET {database} {} {}", rule.len_max, rule.policy.name()),
                is_unset: own.is_none_or(|own| lacks_only_limit(own, *rule)),
            });
        }
    }
    if present.cluster != wanted.cluster {
        let Rule { len_max, policy } = wanted.cluster;
        all.push(Difference {
            command: format!("CONFIG SET maxmemory {len_max} maxmemory-policy {}", policy.name()),
            is_unset: present.cluster == Rule::default()
                || lacks_only_limit(present.cluster, wanted.cluster),
        });
    }

    let mut add_databases = |name: &str, wanted: &BTreeSet<u8>, present: &BTreeSet<u8>| {
        if !wanted.is_subset(present) {
            let list: Vec<_> = wanted.union(present).map(u8::to_string).collect();
            all.push(Difference {
                command: format!("CONFIG SET {name} {}", list.join(",")),
                is_unset: true,
            });
        }
    };
    add_databases("own-channels-databases", &wanted.own_channels, &present.own_channels);
    add_databases("relaxed-databases", &wanted.relaxed, &present.relaxed);
    if !wanted.event_letters.is_empty() && present.event_letters.is_empty() {
        let command = format!("CONFIG SET notify-keyspace-events {}", wanted.event_letters);
        all.push(Difference { command, is_unset: true });
    }
    all
}
