//! Tests of the changes to applications' entries.

use eviction::Policy;

use super::*;

/// A cluster's settings, and the databases that have keys or indexes.
#[derive(Default)]
struct Site {
    settings: Settings,
    filled: Vec<u8>,
    indexed: Vec<u8>,
}

type Change = fn(&mut Settings, &str, &Options, &mut Facts<'_>) -> Result<(), Error>;

impl Site {
    /// Applies a change as a server does: a refused change is not stored.
    fn change(&mut self, change: Change, name: &str, options: Options) -> Result<(), Error> {
        let is_empty = &mut |database| !self.filled.contains(&database);
        let pinned = Pinned::from_iter([5]);
        let facts = &mut Facts {
            new_id: 1,
            pinned,
            event_letters: "xE",
            is_empty,
            has_indexes: &|database| self.indexed.contains(&database),
            allows_short_siblings: true,
        };
        let mut changed = self.settings.clone();
        change(&mut changed, name, &options, facts)?;
        self.settings = changed;
        Ok(())
    }

    fn add(&mut self, name: &str, options: Options) -> Result<&Application, Error> {
        self.change(reserve, name, options)?;
        let digest = name.bytes().fold(0_u64, |sum, byte| sum * 256 + u64::from(byte));
        add_password(&mut self.settings, name, &format!("{digest:064x}"))?;
        Ok(&self.settings.applications[name])
    }
}

fn of_kind(kind: Kind) -> Options {
    Options { kind: Some(kind), ..Options::default() }
}

fn with_count(count: u8) -> Options {
    Options { database_count: Some(count), ..of_kind(Kind::Store) }
}

fn adopting(databases: &[u8]) -> Options {
    Options { adopted: Some(databases.to_vec()), ..Options::default() }
}

#[test]
fn databases_are_allocated_round_robin_and_only_if_empty_r126() {
    let mut site = Site { filled: vec![17], ..Site::default() };
    assert_eq!(site.add("a", with_count(2)).unwrap().databases, [16, 18]);
    site.settings.applications.clear();
    assert_eq!(site.add("b", with_count(16)).unwrap().home(), 19);
    site.add("c", with_count(16)).unwrap();
    assert_eq!(site.add("d", with_count(16)), Err(Error::Ownerless(17)));
    assert!(site.add("d", with_count(15)).unwrap().databases.ends_with(&[63, 16, 18]));
    assert_eq!(site.add("e", with_count(17)), Err(Error::DatabaseCount));
    site.filled.clear();
    let refusal = Error::NoFreeDatabases { free_count: 1, needed_count: 2 };
    assert_eq!(site.add("e", with_count(2)), Err(refusal));
}

#[test]
fn a_repeated_addition_keeps_the_databases_and_does_not_change_a_ready_entry() {
    let mut site = Site::default();
    site.change(reserve, "a", of_kind(Kind::Queue)).unwrap();
    let entry = site.add("a", of_kind(Kind::Cache)).unwrap().clone();
    let rule = Rule { len_max: LEN_MAX_DEFAULT, policy: Policy::AllkeysLru };
    assert_eq!((&*entry.databases, entry.rule), (&[16][..], Some(rule)));
    assert_eq!(site.add("a", of_kind(Kind::Queue)), Ok(&entry));
}

#[test]
fn adopted_databases_get_a_copy_of_their_rule_and_their_events_r156() {
    let mut site = Site::default();
    let rule = Rule { len_max: 9, policy: Policy::VolatileLru };
    site.settings.cluster = rule;
    let entry = site.add("a", adopting(&[4, 3])).unwrap();
    assert_eq!((entry.kind, entry.rule, &*entry.event_letters), (Kind::Cache, Some(rule), "xE"));
    site.change(set, "a", Options { len_max: Some(5), ..Options::default() }).unwrap();
    let pool = site.settings.pool_of(3);
    assert_eq!(pool.databases.iter().collect::<Vec<_>>(), [3, 4]);
    assert_eq!(pool.rule, Rule { len_max: 5, policy: Policy::VolatileLru });
    assert!(!site.settings.pool_of(0).databases.has(3));

    assert_eq!(site.add("b", adopting(&[5])).unwrap().kind, Kind::Queue);
    assert_eq!(site.add("c", adopting(&[3])), Err(Error::Adopted(3, "a".into())));
    assert_eq!(site.add("c", adopting(&[16])), Err(Error::NotAdoptable(16)));
    assert_eq!(site.add("c", adopting(&[6, 6])), Err(Error::NotAdoptable(6)));
    assert_eq!(site.add("b", adopting(&[6])), Err(Error::OtherDatabases("b".into())));
}

#[test]
fn databases_with_different_policies_get_a_common_one_only_from_an_operator_r156() {
    let mut site = Site { filled: vec![20], ..Site::default() };
    site.settings.cluster = Rule { len_max: 9, policy: Policy::AllkeysLru };
    site.settings.databases.insert(4, Rule { len_max: 1, policy: Policy::Noeviction });
    let as_cache = Options { kind: Some(Kind::Cache), ..adopting(&[3, 4]) };
    assert_eq!(site.add("a", as_cache.clone()), Err(Error::PoliciesDiffer));
    let policy = Policy::VolatileTtl;
    let entry = site.add("a", Options { policy: Some(policy), ..as_cache }).unwrap();
    assert_eq!(entry.rule, Some(Rule { len_max: 10, policy }));
    // A database without an owner has never had the cluster's rule.
    assert_eq!(site.add("b", adopting(&[20])).unwrap().rule, Some(Rule::default()));

    site.settings.applications.get_mut("a").unwrap().rule = None;
    let refusal = Err(Error::NoCommonRule("a".into()));
    assert_eq!(site.change(set, "a", Options { len_max: Some(5), ..Options::default() }), refusal);
    assert_eq!(site.change(reserve, "a", with_count(3)), refusal);
}

#[test]
fn a_database_with_keys_is_never_given_up_r126() {
    let mut site = Site::default();
    site.add("a", with_count(1)).unwrap();
    assert_eq!(site.change(set, "a", with_count(3)), Err(Error::NotReserved("a".into())));
    site.change(reserve, "a", with_count(3)).unwrap();
    assert_eq!(site.settings.applications["a"].databases, [16]);
    site.change(set, "a", with_count(3)).unwrap();

    let has_keys = Err(Error::HasKeys { name: "a".into(), number: 2 });
    site.filled = vec![18];
    assert_eq!(site.change(set, "a", with_count(1)), has_keys);
    site.filled.clear();
    site.change(set, "a", with_count(1)).unwrap();

    // Simulate a connection that writes to a given-up database before its server has closed the
    // connection.
    let release: Change = |settings, name, _, it| release_reserved(settings, name, &[17, 18], it);
    site.filled = vec![18];
    site.change(release, "a", Options::default()).unwrap();
    assert_eq!(site.settings.applications["a"].databases, [16, 17, 18]);
    site.filled.clear();
    site.change(set, "a", with_count(1)).unwrap();
    site.change(release, "a", Options::default()).unwrap();
    assert_eq!(site.settings.applications["a"].reserved, [0; 0]);
}

#[test]
fn an_application_has_one_or_two_passwords_that_no_other_has_r118() {
    let mut site = Site::default();
    let first = site.add("a", with_count(1)).unwrap().passwords[0].clone();
    site.add("b", with_count(1)).unwrap();
    let settings = &mut site.settings;
    let [second, third] = ["1", "2"].map(|digit| digit.repeat(DIGEST_LEN));
    assert_eq!(add_password(settings, "b", &first), Err(Error::PasswordInUse("a".into())));
    assert_eq!(add_password(settings, "a", "rca_x"), Err(Error::InvalidDigest));
    for _ in 0..2 {
        add_password(settings, "a", &second).unwrap();
    }
    assert_eq!(add_password(settings, "a", &third), Err(Error::PasswordCount("a".into())));
    for _ in 0..2 {
        drop_password(settings, "a", Age::Old).unwrap();
    }
    assert_eq!(settings.applications["a"].passwords, [second]);
}

#[test]
fn only_a_cache_is_relaxed_unless_an_operator_says_otherwise_r137() {
    let mut site = Site::default();
    site.settings.relaxed = [3, 4, 6].into();
    site.settings.cluster.policy = Policy::AllkeysLru;
    let synced = Options { durability: Some(Durability::Synced), ..of_kind(Kind::Cache) };
    for (name, options, durability) in [
        ("queue", of_kind(Kind::Queue), Durability::Synced),
        ("store", of_kind(Kind::Store), Durability::Synced),
        ("cache", of_kind(Kind::Cache), Durability::Relaxed),
        ("careful", synced, Durability::Synced),
        ("relaxed", adopting(&[3]), Durability::Relaxed),
        ("mixed", adopting(&[4, 2]), Durability::Synced),
        ("evicting", adopting(&[1]), Durability::Synced),
    ] {
        assert_eq!(site.add(name, options).unwrap().durability, durability, "{name}");
    }
    let relaxed = |site: &Site| site.settings.relaxed_databases().iter().collect::<Vec<_>>();
    assert_eq!(relaxed(&site), [3, 6, 18]);
    site.change(set, "cache", of_kind(Kind::Store)).unwrap();
    site.change(set, "careful", of_kind(Kind::Cache)).unwrap();
    site.settings.applications.remove("relaxed");
    assert_eq!(relaxed(&site), [6]);
}

#[test]
fn a_database_with_indexes_is_neither_given_up_nor_given_to_another_r126() {
    let mut site = Site { indexed: vec![16, 18], ..Site::default() };
    let has_indexes = Err(Error::HasIndexes { name: "a".into(), number: 1 });
    assert_eq!(site.add("a", with_count(2)).unwrap().databases, [17, 19]);
    assert_eq!(site.add("b", adopting(&[18])).unwrap().databases, [18]);
    site.indexed = vec![19];
    assert_eq!(site.change(set, "a", with_count(1)), has_indexes);

    // Simulate a connection that creates an index before its server has closed the connection.
    site.indexed.clear();
    site.change(set, "a", with_count(1)).unwrap();
    site.indexed = vec![19];
    let release: Change = |settings, name, _, it| release_reserved(settings, name, &[19], it);
    site.change(release, "a", Options::default()).unwrap();
    assert!(site.settings.applications["a"].databases.contains(&19));
}
