//! Adds applications to the settings, and changes them. Each function may be repeated after a crash.
//!
//! The password comes last (R126): [`reserve`] gives an entry its databases, the operator's program
//! sets their form, and [`set_passwords`] lets clients in. After an error the settings may be half
//! changed, so the caller must not store them.
//!
//! Limit: only a key above database 15 raises a folder's version (R120). Until then a standalone
//! server before 0.1.15 opens the folder, and drops the applications at its next change of the
//! settings.

use eviction::Rule;
use record_names::{DATABASE_COUNT, Pinned, STORED_DATABASE_COUNT};

use crate::error::Error;
use crate::options::{LEN_MAX_DEFAULT, Options, Restored, check_name};
use crate::settings::{Application, Durability, Kind, Milestone, Settings, Stage, Task, Work};

/// Most passwords of an application: the old and the new one, while clients switch.
pub const PASSWORD_COUNT_MAX: usize = 2;

/// The hexadecimal digits of a password's digest.
const DIGEST_LEN: usize = 64;

/// What a change needs to know of the cluster.
pub struct Facts<'f> {
    /// The [id](next_id) of a new entry.
    pub new_id: u64,
    /// The pinned databases.
    pub pinned: Pinned,
    /// The plain clients' `notify-keyspace-events`, which adopted databases keep.
    pub event_letters: &'f str,
    /// Returns whether a stored database is known to have no keys.
    pub is_empty: &'f mut dyn FnMut(u8) -> bool,
    /// Returns whether a stored database may have search indexes.
    pub has_indexes: &'f dyn Fn(u8) -> bool,
    /// Whether all servers can swap an application with a sibling that has fewer databases (R185).
    pub allows_short_siblings: bool,
}

impl Facts<'_> {
    /// Returns whether a stored database is known to have neither keys nor indexes. Both belong to
    /// the stored database, so its next owner would get them.
    pub(crate) fn is_unused(&mut self, database: u8) -> bool {
        (self.is_empty)(database) && !(self.has_indexes)(database)
    }

    /// Checks that the application `name` can give up the stored `database`, which it calls `number`.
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

/// Returns the id of an entry that a change of these settings adds or marks: the revision that will
/// store the change. So an id tells whether its entry is older than a request (R126).
#[must_use]
pub fn next_id(settings: &Settings) -> u64 {
    settings.revision + 1
}

/// Returns the entry of an application that is not being removed.
///
/// # Errors
/// There is no such entry, or it is being removed.
pub fn entry_mut<'s>(settings: &'s mut Settings, name: &str) -> Result<&'s mut Application, Error> {
    check_name(name)?;
    match settings.applications.get_mut(name) {
        None => Err(Error::Unknown(name.to_owned())),
        Some(entry) if entry.stage == Stage::Removing => Err(Error::BeingRemoved(name.to_owned())),
        Some(entry) => Ok(entry),
    }
}

/// Adds an entry without a password, or takes the options of a half-added one anew. For an
/// application that is ready it only reserves the databases that a later [`set`] needs.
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
        // From now on the entry decides, so the setting ends with the application (R137).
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

    // Without a password no client can use a database before it has its form.
    if entry.stage == Stage::Adding {
        set(settings, name, options, facts)?;
    }
    Ok(())
}

/// Adds a new entry. After a swap another application may have its libraries under this name.
pub(crate) fn insert(settings: &mut Settings, name: &str, mut entry: Application) {
    if settings.applications.iter().any(|(other, it)| it.libraries_name(other) == name) {
        entry.libraries = Some(format!("{name}.{}", entry.id));
    }
    settings.applications.insert(name.to_owned(), entry);
}

/// Closes a new entry for the restore that adds it.
fn begin_restore(settings: &Settings, name: &str, entry: &mut Application, restored: &Restored) {
    entry.is_closed = true;
    entry.sibling_of.clone_from(&restored.sibling_of);
    let is_free = |digest: &String| check_digest(settings, name, digest).is_ok();
    entry.read_only_password = restored.read_only_password.clone().filter(is_free);
    entry.work = Some(Work {
        id: entry.id,
        task: Task::Restore(restored.moment.clone()),
        milestone: Milestone::FoundEmpty,
        partner: None,
        closed: if restored.stays_closed { Vec::new() } else { vec![name.to_owned()] },
    });
}

/// Checks that an application can get another number of databases. A sibling that is being filled has
/// the present number. And a new database needs a rule.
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

/// Returns the entry of databases that go on as they are, with copies of their rules and events.
/// These are plain ones, or those of an application whose entry was lost.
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

/// Returns the application that has or reserves a database.
fn holder_of(settings: &Settings, database: u8) -> Option<&str> {
    let holds = |entry: &Application| {
        entry.databases.contains(&database) || entry.reserved.contains(&database)
    };
    settings.applications.iter().find(|(_, entry)| holds(entry)).map(|(name, _)| name.as_str())
}

/// Returns databases that nobody holds and that have neither keys nor indexes. They are given in
/// turn, so a number rests for as long as possible before it gets its next owner.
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

/// Changes the options that are given. More databases come from the reserved ones. Those that are
/// given up become reserved, until [`release_reserved`].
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
        // `set_rule` and `wanted_count` take these.
        len_max: _,
        policy: _,
        database_count: _,
        // Only `reserve` takes these.
        adopted: _,
        restored: _,
    } = *options;
    set_rule(settings, name, options)?;
    check_count_may_change(settings, name, wanted_count(options)?)?;
    let entry = entry_mut(settings, name)?;
    let new_kind = kind.filter(|kind| *kind != entry.kind);
    let is_pinned = is_pinned.or(new_kind.map(Kind::is_pinned));
    entry.set_kind_and_form(new_kind.unwrap_or(entry.kind), is_pinned.unwrap_or(entry.is_pinned()));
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

/// Changes an application's limit and policy. Databases with different policies get one rule only
/// if the operator names its policy, because any choice may evict a queue (R156).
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

/// Frees those of `given_up` that are still reserved. All servers must have ended the connections
/// that could use them, so that an empty one stays empty.
///
/// If one has got keys or indexes meanwhile, none is freed. The application then gets that one back
/// with those before it, because neither clients nor backups reach a reserved database.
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

/// Gives an application exactly these passwords, the oldest first, and makes it ready. A closed one
/// needs none.
///
/// # Errors
/// There are none or too many, a digest is invalid, or another application has one.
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

/// Checks that a digest has the right form, and that no other application has it.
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

/// Gives an application a password that only reads, or ends the one that it has (R161).
///
/// # Errors
/// It has another such password, the digest is invalid, or any application has it already.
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

/// Adds a password to those that an application has, and makes it ready.
///
/// # Errors
/// Those of [`set_passwords`].
pub fn add_password(settings: &mut Settings, name: &str, digest: &str) -> Result<(), Error> {
    let mut digests = entry_mut(settings, name)?.passwords.clone();
    if !digests.iter().any(|known| known == digest) {
        digests.push(digest.to_owned());
    }
    set_passwords(settings, name, &digests)
}

/// Which of two passwords is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Age {
    /// The one that was added first.
    Old,
    /// The one that was added last.
    New,
}

/// Drops one of two passwords. A single one stays.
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
