//! Adds applications to the settings, and changes them. Each function can safely be repeated after
//! a crash.
//!
//! The password is set last (R126): [`reserve`] gives an application's entry its databases, the
//! operator's program sets their placement, and [`set_passwords`] lets clients in. After an error
//! the settings may be partly changed, so the caller must not store them.
//!
//! Limit: a data folder's format version is raised only when a key is stored in a database above 15
//! (R120). Until then, a standalone server older than 0.1.15 can open the folder. That server drops
//! the applications the next time it changes the settings.

use eviction::Rule;
use record_names::{DATABASE_COUNT, Pinned, STORED_DATABASE_COUNT};

use crate::error::Error;
use crate::options::{LEN_MAX_DEFAULT, Options, Restored, check_name};
use crate::settings::{Application, Durability, Kind, Milestone, Settings, Stage, Task, Work};

/// Maximum number of passwords of an application: the old and the new one, while clients switch.
pub const PASSWORD_COUNT_MAX: usize = 2;

/// The number of hexadecimal digits in a password's digest.
const DIGEST_LEN: usize = 64;

/// The facts about the cluster that a change needs.
pub struct Facts<'f> {
    /// The [id](next_id) of a new entry.
    pub new_id: u64,
    /// The pinned databases.
    pub pinned: Pinned,
    /// The `notify-keyspace-events` of clients without an application. Adopted databases keep this
    /// setting.
    pub event_letters: &'f str,
    /// Returns whether a stored database is known to have no keys.
    pub is_empty: &'f mut dyn FnMut(u8) -> bool,
    /// Returns whether a stored database may have search indexes.
    pub has_indexes: &'f dyn Fn(u8) -> bool,
    /// Whether all servers can swap an application with a sibling that has fewer databases (R185).
    /// A *sibling* is a closed application that is filled with new data, and then swapped with the
    /// original.
    pub allows_short_siblings: bool,
}

impl Facts<'_> {
    /// Returns whether a stored database is known to have neither keys nor indexes. Both belong to
    /// the stored database, so its next owner would inherit them.
    pub(crate) fn is_unused(&mut self, database: u8) -> bool {
        (self.is_empty)(database) && !(self.has_indexes)(database)
    }

    /// Checks that the application `name` can give up the stored `database`, which its clients call
    /// `number`.
    fn check_unused(&mut self, name: &str, number: usize, database: u8) -> Result<(), Error> {
        let name = name.to_owned();
        if !(self.is_empty)(database) {
            return Err(Error::HasKeys { name, number });
        }
        if (self.has_indexes)(database) {
            return Err(Error::HasIndexes { name, number });
        }
        Ok(())
    }
}

/// Returns the id for an entry that the next change of these settings adds or marks. The id is the
/// revision that will store the change, so it tells whether the entry is older than a request
/// (R126).
#[must_use]
pub fn next_id(settings: &Settings) -> u64 {
    settings.revision + 1
}

/// Returns the entry of an application that is not being removed.
///
/// # Errors
/// There is no such application, or it is being removed.
pub fn entry_mut<'s>(settings: &'s mut Settings, name: &str) -> Result<&'s mut Application, Error> {
    check_name(name)?;
    match settings.applications.get_mut(name) {
        None => Err(Error::Unknown(name.to_owned())),
        Some(entry) if entry.stage == Stage::Removing => Err(Error::BeingRemoved(name.to_owned())),
        Some(entry) => Ok(entry),
    }
}

/// Adds an entry without a password, or applies the options again to a half-added entry. For an
/// application that is ready, it only reserves the databases that a later [`set`] needs.
///
/// # Errors
/// The name or an option is invalid, or too few databases are free.
pub fn reserve(
    settings: &mut Settings,
    name: &str,
    options: &Options,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    check_name(name)?;
    let count = wanted_count(options)?;
    if !settings.applications.contains_key(name) {
        let mut entry = match &options.adopted {
            Some(adopted) => adopting_entry(settings, adopted, options, facts)?,
            None => fresh_entry(settings, count.unwrap_or(1), options, facts)?,
        };
        if let Some(restored) = &options.restored {
            begin_restore(settings, name, &mut entry, restored);
        }
        // The entry now decides these databases' durability. Drop their own setting, so that they
        // are not relaxed again after the application is removed (R137).
        settings.relaxed.retain(|database| !entry.databases.contains(database));
        insert(settings, name, entry);
    }
    check_count_may_change(settings, name, count)?;

    let entry = entry_mut(settings, name)?;
    if options.adopted.as_ref().is_some_and(|adopted| !entry.databases.starts_with(adopted)) {
        return Err(Error::OtherDatabases(name.to_owned()));
    }
    let held_count = entry.databases.len() + entry.reserved.len();
    let lacking_count = count.unwrap_or(0).saturating_sub(held_count);
    let more = take_free_databases(settings, lacking_count, facts)?;
    let entry = entry_mut(settings, name)?;
    entry.reserved.extend(more);

    // The options can be applied now: without a password, no client can use a database before its
    // placement is set.
    if entry.stage == Stage::Adding {
        set(settings, name, options, facts)?;
    }
    Ok(())
}

/// Adds a new entry. After a swap, another application may be storing its libraries under this
/// name. The new entry then gets a different name for its libraries.
pub(crate) fn insert(settings: &mut Settings, name: &str, mut entry: Application) {
    if settings.applications.iter().any(|(other, it)| it.libraries_name(other) == name) {
        entry.libraries = Some(format!("{name}.{}", entry.id));
    }
    settings.applications.insert(name.to_owned(), entry);
}

/// Marks a new entry as closed, and records the restore that is adding it.
fn begin_restore(settings: &Settings, name: &str, entry: &mut Application, restored: &Restored) {
    entry.is_closed = true;
    entry.sibling_of.clone_from(&restored.sibling_of);
    let is_free = |digest: &String| check_digest(settings, name, digest).is_ok();
    entry.read_only_password = restored.read_only_password.clone().filter(is_free);
    entry.work = Some(Work {
        id: entry.id,
        task: Task::Restore(restored.restore_point.clone()),
        milestone: Milestone::FoundEmpty,
        partner: None,
        closed: if restored.stays_closed { Vec::new() } else { vec![name.to_owned()] },
    });
}

/// Checks that an application's number of databases may change. It may not while a sibling is being
/// filled, because the sibling was created with the current number. The application must also have
/// one rule (limit and policy) for all its databases, because a new database needs that rule.
fn check_count_may_change(
    settings: &mut Settings,
    name: &str,
    count: Option<usize>,
) -> Result<(), Error> {
    let entry = entry_mut(settings, name)?;
    if count.is_none_or(|count| count == entry.databases.len()) || entry.stage == Stage::Adding {
        return Ok(());
    }
    if entry.rule.is_none() {
        return Err(Error::NoCommonRule(name.to_owned()));
    }
    check_has_no_partner(settings, name)
}

/// Checks that no command is about to exchange an application's data.
pub(crate) fn check_has_no_partner(settings: &Settings, name: &str) -> Result<(), Error> {
    match settings.work_with(name) {
        Some((_, work)) if work.partner.is_some() => crate::work::check_is_free(settings, name),
        _ => Ok(()),
    }
}

fn wanted_count(options: &Options) -> Result<Option<usize>, Error> {
    match options.database_count {
        Some(count) if !(1..=DATABASE_COUNT).contains(&count) => Err(Error::DatabaseCount),
        count => Ok(count.map(usize::from)),
    }
}

fn fresh_entry(
    settings: &mut Settings,
    count: usize,
    options: &Options,
    facts: &mut Facts<'_>,
) -> Result<Application, Error> {
    let kind = options.kind.ok_or(Error::NoKind)?;
    let databases = take_free_databases(settings, count, facts)?;
    let rule = Rule { len_max: LEN_MAX_DEFAULT, policy: kind.policy() };
    Ok(Application { rule: Some(rule), ..Application::new(facts.new_id, kind, databases) })
}

/// Returns an entry that adopts existing databases unchanged, with copies of their rules and
/// keyspace event settings. They are shared databases, or those of an application whose entry was
/// lost.
fn adopting_entry(
    settings: &Settings,
    adopted: &[u8],
    options: &Options,
    facts: &mut Facts<'_>,
) -> Result<Application, Error> {
    let home = *adopted.first().ok_or(Error::DatabaseCount)?;
    let count = options.database_count.map_or(adopted.len(), usize::from);
    if !(adopted.len()..=DATABASE_COUNT.into()).contains(&count) {
        return Err(Error::DatabaseCount);
    }
    for &database in adopted {
        if let Some(owner) = holder_of(settings, database) {
            return Err(Error::Adopted(database, owner.to_owned()));
        }
        let is_repeated = adopted.iter().filter(|it| **it == database).count() > 1;
        let is_there = database < DATABASE_COUNT
            || database < STORED_DATABASE_COUNT && !facts.is_unused(database);
        if is_repeated || !is_there {
            return Err(Error::NotAdoptable(database));
        }
    }
    if options.policy.is_none() && !settings.have_one_policy(adopted) {
        return Err(Error::PoliciesDiffer);
    }

    let present_rule = settings.merged_rule(adopted);
    let present_kind = if facts.pinned.has(home) {
        Kind::Queue
    } else if present_rule.policy.evicts() {
        Kind::Cache
    } else {
        Kind::Store
    };
    let policy = options.kind.map_or(present_rule.policy, Kind::policy);
    let are_relaxed = adopted.iter().all(|database| settings.relaxed.contains(database));
    let present_durability = if are_relaxed { Durability::Relaxed } else { Durability::Synced };
    let event_letters = if home < DATABASE_COUNT { facts.event_letters } else { "" };
    Ok(Application {
        rule: Some(Rule { policy, ..present_rule }),
        event_letters: event_letters.to_owned(),
        durability: options.kind.map_or(present_durability, Kind::durability),
        ..Application::new(facts.new_id, options.kind.unwrap_or(present_kind), adopted.to_vec())
    })
}

/// Returns the application that owns or has reserved a database.
fn holder_of(settings: &Settings, database: u8) -> Option<&str> {
    let holds = |entry: &Application| {
        entry.databases.contains(&database) || entry.reserved.contains(&database)
    };
    settings.applications.iter().find(|(_, entry)| holds(entry)).map(|(name, _)| name.as_str())
}

/// Allocates databases that no application holds, and that have neither keys nor indexes. They are
/// allocated round-robin, so that a number stays unused for as long as possible before it gets its
/// next owner.
pub(crate) fn take_free_databases(
    settings: &mut Settings,
    needed_count: usize,
    facts: &mut Facts<'_>,
) -> Result<Vec<u8>, Error> {
    let next = settings.next_database.clamp(DATABASE_COUNT, STORED_DATABASE_COUNT);
    let in_turn = (next..STORED_DATABASE_COUNT).chain(DATABASE_COUNT..next);
    let free = in_turn.filter(|it| holder_of(settings, *it).is_none() && facts.is_unused(*it));
    let taken: Vec<u8> = free.take(needed_count).collect();
    if taken.len() < needed_count {
        let mut others = (DATABASE_COUNT..STORED_DATABASE_COUNT).filter(|it| !taken.contains(it));
        if let Some(database) = others.find(|it| holder_of(settings, *it).is_none()) {
            return Err(Error::Ownerless(database));
        }
        return Err(Error::NoFreeDatabases { free_count: taken.len(), needed_count });
    }
    if let Some(last) = taken.last() {
        settings.next_database = last + 1;
    }
    Ok(taken)
}

/// Applies the options that are given. Additional databases are taken from the reserved ones.
/// Databases that are given up become reserved until [`release_reserved`].
///
/// # Errors
/// The application is unknown, or its databases cannot change as asked.
pub fn set(
    settings: &mut Settings,
    name: &str,
    options: &Options,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let Options {
        kind,
        durability,
        has_cluster_clients,
        ref event_letters,
        is_pinned,
        ref denied,
        // `set_rule` and `wanted_count` handle these fields.
        len_max: _,
        policy: _,
        database_count: _,
        // Only `reserve` handles these fields.
        adopted: _,
        restored: _,
    } = *options;
    set_rule(settings, name, options)?;
    check_count_may_change(settings, name, wanted_count(options)?)?;
    let entry = entry_mut(settings, name)?;
    let new_kind = kind.filter(|kind| *kind != entry.kind);
    let is_pinned = is_pinned.or(new_kind.map(Kind::is_pinned));
    entry.set_kind_and_placement(
        new_kind.unwrap_or(entry.kind),
        is_pinned.unwrap_or(entry.is_pinned()),
    );
    if let Some(denied) = denied {
        entry.denied.clone_from(denied);
    }
    let durability = durability.or(new_kind.map(Kind::durability));
    entry.durability = durability.unwrap_or(entry.durability);
    entry.has_cluster_clients = has_cluster_clients.unwrap_or(entry.has_cluster_clients);
    if let Some(letters) = event_letters {
        entry.event_letters.clone_from(letters);
    }
    match wanted_count(options)? {
        Some(count) => set_database_count(entry, name, count, facts),
        None => Ok(()),
    }
}

/// Changes an application's limit and policy. Databases with different policies get a common rule
/// only if the operator names the policy, because any automatic choice might evict a queue's keys
/// (R156).
fn set_rule(settings: &mut Settings, name: &str, options: &Options) -> Result<(), Error> {
    let entry = entry_mut(settings, name)?;
    let new_kind = options.kind.filter(|kind| *kind != entry.kind);
    let policy = options.policy.or(new_kind.map(Kind::policy));
    if options.len_max.is_none() && policy.is_none() {
        return Ok(());
    }
    if entry.rule.is_none() && options.policy.is_none() {
        return Err(Error::NoCommonRule(name.to_owned()));
    }
    let databases = entry.databases.clone();
    let present = settings.merged_rule(&databases);
    entry_mut(settings, name)?.rule = Some(Rule {
        len_max: options.len_max.unwrap_or(present.len_max),
        policy: policy.unwrap_or(present.policy),
    });
    settings.forget_rules_of(&databases);
    Ok(())
}

fn set_database_count(
    entry: &mut Application,
    name: &str,
    count: usize,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    for (number, database) in entry.databases.iter().enumerate().skip(count) {
        facts.check_unused(name, number, *database)?;
    }
    entry.databases.append(&mut entry.reserved);
    if entry.databases.len() < count {
        return Err(Error::NotReserved(name.to_owned()));
    }
    entry.reserved = entry.databases.split_off(count);
    Ok(())
}

/// Frees the databases in `given_up` that are still reserved. All servers must have ended the
/// connections that could use these databases, so that an empty database stays empty.
///
/// If any of them has gained keys or indexes meanwhile, none is freed. The application then gets
/// that database back, along with the reserved ones before it, because neither clients nor backups
/// can reach a reserved database.
///
/// # Errors
/// There is no such application.
pub fn release_reserved(
    settings: &mut Settings,
    name: &str,
    given_up: &[u8],
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let entry = entry_mut(settings, name)?;
    let is_used = |database: &u8| given_up.contains(database) && !facts.is_unused(*database);
    match entry.reserved.iter().rposition(is_used) {
        Some(last_index) => entry.databases.extend(entry.reserved.drain(..=last_index)),
        None => entry.reserved.retain(|database| !given_up.contains(database)),
    }
    Ok(())
}

/// Gives an application exactly these passwords, the oldest first, and makes it ready. A closed
/// application needs no password.
///
/// # Errors
/// There are no passwords or too many, a digest is invalid, or a password is already in use.
pub fn set_passwords(settings: &mut Settings, name: &str, digests: &[String]) -> Result<(), Error> {
    let entry = entry_mut(settings, name)?;
    let mut digests = digests.to_vec();
    digests.dedup();
    if digests.is_empty() && !entry.is_closed || digests.len() > PASSWORD_COUNT_MAX {
        return Err(Error::PasswordCount(name.to_owned()));
    }
    if entry.read_only_password.as_ref().is_some_and(|digest| digests.contains(digest)) {
        return Err(Error::PasswordInUse(name.to_owned()));
    }
    digests.iter().try_for_each(|digest| check_digest(settings, name, digest))?;
    let entry = entry_mut(settings, name)?;
    entry.passwords = digests;
    entry.stage = Stage::Ready;
    Ok(())
}

/// Checks that a digest is well-formed, and that no other application uses it.
fn check_digest(settings: &Settings, name: &str, digest: &str) -> Result<(), Error> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if digest.len() != DIGEST_LEN || !digest.bytes().all(is_digit) {
        return Err(Error::InvalidDigest);
    }
    let mut others = settings.applications.iter().filter(|(other, _)| *other != name);
    match others.find(|(_, entry)| entry.digests().any(|it| it == digest)) {
        Some((other, _)) => Err(Error::PasswordInUse(other.clone())),
        None => Ok(()),
    }
}

/// Sets an application's read-only password, or with `None` revokes it (R161).
///
/// # Errors
/// The application already has a different read-only password, the digest is invalid, or the
/// password is already in use.
pub fn set_read_only_password(
    settings: &mut Settings,
    name: &str,
    digest: Option<&str>,
) -> Result<(), Error> {
    digest.map_or(Ok(()), |digest| check_digest(settings, name, digest))?;
    let entry = entry_mut(settings, name)?;
    if let Some(digest) = digest {
        if entry.passwords.iter().any(|it| it == digest) {
            return Err(Error::PasswordInUse(name.to_owned()));
        }
        if entry.read_only_password.as_ref().is_some_and(|it| it != digest) {
            return Err(Error::HasReadOnlyPassword(name.to_owned()));
        }
    }
    entry.read_only_password = digest.map(str::to_owned);
    Ok(())
}

/// Adds a password to an application's passwords, and makes the application ready.
///
/// # Errors
/// The same errors as [`set_passwords`].
pub fn add_password(settings: &mut Settings, name: &str, digest: &str) -> Result<(), Error> {
    let mut digests = entry_mut(settings, name)?.passwords.clone();
    if !digests.iter().any(|known| known == digest) {
        digests.push(digest.to_owned());
    }
    set_passwords(settings, name, &digests)
}

/// Selects one of an application's two passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// The one that was added first.
    Old,
    /// The one that was added last.
    New,
}

/// Drops one of two passwords. If the application has only one, it is kept.
///
/// # Errors
/// The application is unknown.
pub fn drop_password(settings: &mut Settings, name: &str, age: Age) -> Result<(), Error> {
    let passwords = &mut entry_mut(settings, name)?.passwords;
    if passwords.len() > 1 {
        passwords.remove(if age == Age::Old { 0 } else { passwords.len() - 1 });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
