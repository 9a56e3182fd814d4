//! Quotas: how much of a server's resources one application may hold (R123).
//!
//! One formula divides every resource: an application may hold three quarters of what the others
//! have left. So an application that leaks stops at three quarters, the next one at three
//! sixteenths, and something is always left. Applications that all want more end up with equal
//! parts, if they can release some of what they hold.
//!
//! Connections are counted at login, against the lower of `--max-connections` and what the memory
//! allows. No application gets the last 16 connections, and `APP USE` is never refused. Disk and
//! memory have quotas only if there are two or more applications. Otherwise a quarter of the server
//! would be reserved for nobody.
//!
//! A sibling (the closed copy of an application that a rewind or a change of placement fills) gets
//! a smaller quota while it is being filled. So the copy never causes another application's write
//! to be refused (R186).
//!
//! A server runs two long scripts at once if they belong to different applications. Clients without
//! an application together count as one application. A script waits about a millisecond for each
//! script that has just arrived. A third application waits until one of the two long scripts ends,
//! and then goes first. If both scripts loop forever, that takes `--max-script-ms`.

use eviction::{Amount, Databases, Holdings, Pool, Space, millionths};

use crate::settings::{Application, Milestone, Settings};

/// Number of a server's connections that no application gets. They are reserved for the operator.
const RESERVED_CONNECTION_COUNT: u64 = 16;

/// A sibling that is being filled must leave a margin free: its available space divided by this
/// number. The margin is for other applications' writes, and for the data that the copy stores
/// between two rounds of measurement.
const COPY_MARGIN_PART: u64 = 8;

/// The name under which a server reports whether a change of placement would fit into the sibling's
/// memory quota. The amount *held* is then the expected size of the whole copy.
pub const MEMORY_FOR_COPY: &str = "memory for the whole copy";
/// The name under which a server reports whether a change of placement would fit into the sibling's
/// disk quota.
pub const DISK_FOR_COPY: &str = "disk for the whole copy";

/// An application's quota of one resource: how much it holds, and how much it may hold now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// What the application holds.
    pub held: u64,
    /// The most that the application may hold, given what the others hold now.
    pub limit: u64,
}

impl Quota {
    /// Returns the quota of an application that holds `held` out of `whole`. `all_held` includes
    /// `held`.
    #[must_use]
    pub fn of(whole: u64, all_held: u64, held: u64) -> Self {
        Self { held, limit: client_memory::quota_limit(whole, all_held.saturating_sub(held)) }
    }

    /// Returns the connection quota of an application that has `held_count` connections at a server
    /// that can accept `free_count` more.
    #[must_use]
    pub fn of_connections(held_count: u64, free_count: u64) -> Self {
        let left_by_others = held_count.saturating_add(free_count);
        let quota = Self::of(left_by_others, held_count, held_count);
        let unreserved_count = left_by_others.saturating_sub(RESERVED_CONNECTION_COUNT);
        Self { limit: quota.limit.min(unreserved_count), ..quota }
    }

    /// Returns whether the application may take `more` in addition to what it holds.
    #[must_use]
    pub fn admits(self, more: u64) -> bool {
        self.held.saturating_add(more) <= self.limit
    }

    /// Returns how much of its quota the application holds, in percent.
    #[must_use]
    pub fn percent(self) -> u64 {
        self.held.saturating_mul(100) / self.limit.max(1)
    }
}

/// An application's quotas at one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quotas {
    /// The quota of connections.
    pub connections: Quota,
    /// The quota of bytes for scripts loaded with `SCRIPT LOAD`.
    pub scripts: Quota,
    /// The quota of bytes for open transactions, watched keys, subscriptions and the like.
    pub client_memory: Quota,
    /// The memory quota for keys that cannot be evicted. `None` while this is the only application.
    pub key_memory: Option<Quota>,
    /// The disk quota for keys that cannot be evicted. `None` while this is the only application.
    pub disk: Option<Quota>,
}

impl Quotas {
    /// Returns each quota with the name of its resource.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, Quota)> {
        let all = [
            ("connections", Some(self.connections)),
            ("loaded scripts", Some(self.scripts)),
            ("memory of transactions and subscriptions", Some(self.client_memory)),
            ("memory for keys", self.key_memory),
            ("disk", self.disk),
        ];
        all.into_iter().filter_map(|(what, quota)| Some((what, quota?)))
    }
}

/// An application's quotas of one kind of space: the disk, or the memory for keys.
///
/// Caches yield to data that must be kept, and get only a part of the space that such data leaves
/// free (R93). So the two kinds of data have separate quotas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceQuota {
    /// The quota for data that cannot be evicted, out of the whole space.
    pub kept: Quota,
    /// The quota for evictable data, out of the space for all caches. `None` unless at least two
    /// applications evict.
    pub evictable: Option<Quota>,
}

/// An application's disk and memory quotas for keys at one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyQuotas {
    /// `None` if the disk does not report its free space.
    pub disk: Option<SpaceQuota>,
    /// `None` if the memory has no limit.
    pub memory: Option<SpaceQuota>,
}

impl KeyQuotas {
    fn spaces(self) -> impl Iterator<Item = SpaceQuota> {
        self.disk.into_iter().chain(self.memory)
    }

    /// Returns whether the application's writes that add data must be refused.
    #[must_use]
    pub fn is_over(self) -> bool {
        self.spaces().any(|space| !space.kept.admits(0))
    }

    /// Returns the fraction of the application's evictable data that must be evicted, in parts per
    /// million.
    #[must_use]
    pub fn surplus_ppm(self) -> u64 {
        let caches = self.spaces().filter_map(|space| space.evictable);
        let surplus_ppm = |Quota { held, limit }| millionths(held.saturating_sub(limit), held);
        caches.map(surplus_ppm).max().unwrap_or(0)
    }
}

/// Divides one server's disk, and its memory for keys, into quotas.
#[derive(Debug)]
pub struct KeySpaces<'h> {
    holdings: &'h Holdings,
    evicting_pools: Vec<Pool>,
    all: Data,
    /// The total evictable data of the applications, if two or more of them evict. The caches of
    /// clients without an application do not count: they have no quota, and would displace all
    /// others.
    caches: Option<Amount>,
}

/// The space that a set of databases takes at a server.
#[derive(Clone, Copy, Debug, Default)]
struct Data {
    live: Amount,
    evictable: Amount,
}

/// Selects from an amount either its bytes on disk or its bytes in memory.
type LenOf = fn(Amount) -> u64;

impl Data {
    /// Returns the bytes that cannot be evicted.
    fn kept_len(self, len_of: LenOf) -> u64 {
        len_of(self.live).saturating_sub(len_of(self.evictable))
    }
}

impl<'h> KeySpaces<'h> {
    /// Returns the key spaces of a server that has measured `holdings` under these settings.
    #[must_use]
    pub fn new(settings: &Settings, holdings: &'h Holdings) -> Self {
        // The time only decides which evictions are paused. Pauses do not matter here, so any time
        // will do.
        let mut evicting_pools = settings.rules(0).pools;
        evicting_pools.retain(|pool| pool.rule.policy.evicts());
        let spaces = Self { holdings, evicting_pools, all: Data::default(), caches: None };
        let evicts = |databases: &Databases| {
            spaces.evicting_pools.iter().any(|pool| pool.within(*databases).is_some())
        };
        let caches: Vec<_> =
            settings.applications.values().map(|entry| entry.mask()).filter(evicts).collect();
        let evictable = caches.iter().map(|databases| spaces.data_of(*databases).evictable).sum();
        let all = spaces.data_of(Databases::ALL);
        Self { all, caches: (caches.len() > 1).then_some(evictable), ..spaces }
    }

    fn data_of(&self, databases: Databases) -> Data {
        let held = &self.holdings.held;
        let parts = self.evicting_pools.iter().filter_map(|pool| pool.within(databases));
        Data { live: held.of(databases), evictable: parts.map(|part| held.evictable(part)).sum() }
    }

    /// Returns an application's quotas, or `None` if it has none. A sole application starves no
    /// other, so it may fill the space. An application's siblings do not count against its quota,
    /// but have their own (R159).
    #[must_use]
    pub fn quotas_of(&self, settings: &Settings, name: &str) -> Option<KeyQuotas> {
        if let Some((original, work)) = settings.work_with(name)
            && settings.is_temporary(name)
            && work.milestone == Milestone::Begun
        {
            return self.quotas_of_copy(settings, name, original);
        }
        let is_sibling = |entry: &&Application| entry.sibling_of.as_deref() == Some(name);
        let siblings: Vec<_> = settings.applications.values().filter(is_sibling).collect();
        if settings.applications.len() <= 1 + siblings.len() {
            return None;
        }
        let spared = siblings.iter().flat_map(|entry| entry.mask().iter()).collect();
        Some(self.divide(settings.applications.get(name)?.mask(), spared))
    }

    /// Returns the quotas of the application that owns `databases`, as if the `spared` databases
    /// were empty.
    fn divide(&self, databases: Databases, spared: Databases) -> KeyQuotas {
        let own = self.data_of(databases);
        let spared = self.data_of(spared);
        self.for_each_space(|space, len_of| {
            let kept_len = |data: Data| data.kept_len(len_of);
            let all_kept_len = kept_len(self.all).saturating_sub(kept_len(spared));
            let caches_len =
                space.caches_len_max(len_of(self.all.live), len_of(self.all.evictable));
            SpaceQuota {
                kept: Quota::of(space.len_max, all_kept_len, kept_len(own)),
                evictable: self
                    .caches
                    .map(|all| Quota::of(caches_len, len_of(all), len_of(own.evictable))),
            }
        })
    }

    /// Returns the quotas of the sibling `name`, which receives a copy of the current or past data
    /// of `original`.
    fn quotas_of_copy(&self, settings: &Settings, name: &str, original: &str) -> Option<KeyQuotas> {
        let own = self.data_of(settings.applications.get(name)?.mask());
        let originals = self.data_of(settings.applications.get(original)?.mask());
        let neighbours = settings.applications.iter();
        let neighbours =
            neighbours.filter(|(it, entry)| *it != original && entry.sibling_of.is_none());
        let neighbours: Vec<_> = neighbours.map(|(_, it)| self.data_of(it.mask())).collect();
        Some(self.for_each_space(|space, len_of| {
            let held = len_of(own.live);
            // Count the original's evictable data too: nothing is evicted from the original once it
            // is closed.
            let others_len =
                self.all.kept_len(len_of).saturating_sub(held) + len_of(originals.evictable);
            let room_len = space.len_max.saturating_sub(others_len);

            // Leave enough space for the other applications: each stays within its quota as long as
            // the free space is at least a third of what it holds. Ignore any that is already over
            // its quota, because it must not prevent every rewind.
            let needs = neighbours.iter().map(|data| data.kept_len(len_of).div_ceil(3));
            let needed_len = needs.filter(|len| *len <= room_len).max().unwrap_or(0);
            let quota_len = client_memory::quota_limit(room_len, needed_len);

            // Also limit by the space that is free now: caches and deleted keys release their space
            // only later, and a full server refuses writes from all applications.
            let used_len_max = space.len_max - room_len / COPY_MARGIN_PART;
            let free_len = used_len_max.saturating_add(held).saturating_sub(space.used_len);
            SpaceQuota { kept: Quota { held, limit: quota_len.min(free_len) }, evictable: None }
        }))
    }

    fn for_each_space(&self, divide: impl Fn(Space, LenOf) -> SpaceQuota) -> KeyQuotas {
        KeyQuotas {
            disk: self.holdings.disk.map(|space| divide(space, |amount| amount.len)),
            memory: self.holdings.memory.map(|space| divide(space, |amount| amount.memory_len)),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::Kind;
    use eviction::Rule;

    use super::*;

    #[test]
    fn an_application_may_hold_three_quarters_of_what_the_others_have_left_r123() {
        for (whole, others, limit) in
            [(1600, 0, 1200), (1600, 1200, 300), (1600, 1599, 0), (1600, 1700, 0), (7, 0, 5)]
        {
            let quota = Quota::of(whole, others + limit, limit);
            assert_eq!(quota, Quota { held: limit, limit });
            assert!(quota.admits(0) && !quota.admits(1));
        }
        assert!(Quota::of(u64::MAX, 0, 0).admits(1 << 62));
    }

    #[test]
    fn no_application_gets_the_last_16_connections_r123() {
        for (held_count, free_count, is_admitted) in
            [(74, 26, true), (75, 25, false), (0, 17, true), (1, 16, false), (0, 0, false)]
        {
            let quota = Quota::of_connections(held_count, free_count);
            assert_eq!(quota.admits(1), is_admitted, "{held_count} {free_count}");
        }
    }

    #[test]
    fn a_sibling_has_its_own_quota_and_does_not_reduce_its_applications_r159() {
        let disk = Some(Space { len_max: 10_000, used_len: 0 });
        let mut holdings = Holdings { disk, ..Holdings::default() };
        holdings.held.0[16] = [1, 0, 4000, 0].into();
        holdings.held.0[17] = [1, 0, 2000, 0].into();
        let limit = |settings: &Settings, name| {
            let quotas = KeySpaces::new(settings, &holdings).quotas_of(settings, name)?;
            Some(quotas.disk?.kept.limit)
        };
        let entry = |database| Application::new(1, Kind::Store, vec![database]);
        let sibling = Application { sibling_of: Some("shop".into()), ..entry(17) };
        let applications = [("shop".into(), entry(16)), ("shop-before".into(), sibling)].into();
        let mut settings = Settings { applications, ..Settings::default() };
        assert_eq!((limit(&settings, "shop"), limit(&settings, "shop-before")), (None, Some(4500)));
        settings.applications.insert("mail".into(), entry(18));
        assert_eq!((limit(&settings, "shop"), limit(&settings, "mail")), (Some(7500), Some(3000)));
    }

    #[test]
    fn a_copy_leaves_other_applications_their_quotas_and_fills_no_server_r186() {
        let entry = |database| Application::new(1, Kind::Store, vec![database]);
        let work = crate::settings::Work {
            id: 1,
            task: crate::settings::Task::Reshape { is_pinned: true },
            milestone: Milestone::Begun,
            partner: Some("shop-before".into()),
            closed: Vec::new(),
        };
        let applications = [
            ("shop".into(), Application { work: Some(work), ..entry(16) }),
            ("shop-before".into(), Application { sibling_of: Some("shop".into()), ..entry(17) }),
            ("jobs".into(), entry(18)),
        ];
        let settings = Settings { applications: applications.into(), ..Settings::default() };
        for (shop_len, jobs_len, dead_len, expected) in [
            (4000, 0, 0, 4500),
            (4000, 3000, 0, 1500),
            (4000, 0, 3000, 2250),
            (4000, 0, 6000, 0),
            (100, 7900, 0, 1500),
        ] {
            for copy_len in [0, expected] {
                let used_len = shop_len + copy_len + jobs_len + dead_len;
                let disk = Some(Space { len_max: 10_000, used_len });
                let mut holdings = Holdings { disk, ..Holdings::default() };
                for (database, len) in [(16, shop_len), (17, copy_len), (18, jobs_len)] {
                    holdings.held.0[database] = [1, 0, len, 0].into();
                }
                let spaces = KeySpaces::new(&settings, &holdings);
                let quotas = |name| spaces.quotas_of(&settings, name).unwrap();
                let quota = quotas("shop-before").disk.unwrap().kept;
                assert_eq!(quota, Quota { held: copy_len, limit: expected }, "{used_len}");
                assert_eq!(quotas("jobs").is_over(), jobs_len == 7900);
            }
        }
    }

    #[test]
    fn non_evictable_data_and_caches_have_separate_quotas_r123() {
        let entry = |database: u8, kind: Kind| {
            let rule = Some(Rule { len_max: 0, policy: kind.policy() });
            let entry = Application { rule, ..Application::new(1, kind, vec![database]) };
            (format!("app{database}"), entry)
        };
        // Databases 0 and 1 keep their keys. Databases 2 and 3 are caches, and so are the shared
        // databases from 4 on.
        let kinds = [Kind::Queue, Kind::Store, Kind::Cache, Kind::Cache];
        let settings = Settings {
            cluster: Rule { len_max: 0, policy: Kind::Cache.policy() },
            applications: (0..).zip(kinds).map(|(database, kind)| entry(database, kind)).collect(),
            ..Settings::default()
        };
        for (lens, database, is_over, surplus_ppm) in [
            ([6000, 2000, 500, 0, 1000], 0, false, 0),
            ([6001, 2000, 500, 0, 1000], 0, true, 0),
            ([6001, 2000, 500, 0, 1000], 1, false, 0),
            ([10_000, 0, 0, 0, 1000], 1, false, 0),
            ([2000, 0, 3000, 800, 1000], 2, false, 0),
            ([2000, 0, 4000, 800, 1000], 2, false, 250_000),
            ([2000, 0, 3000, 800, 1000], 3, false, 0),
        ] {
            let space = Some(Space { len_max: 10_000, used_len: 0 });
            for (disk, memory) in [(space, None), (None, space)] {
                let mut holdings = Holdings { disk, memory, ..Holdings::default() };
                for (amount, len) in holdings.held.0.iter_mut().zip(lens) {
                    *amount = [1, 0, len, len].into();
                }
                let spaces = KeySpaces::new(&settings, &holdings);
                let quotas = spaces.quotas_of(&settings, &format!("app{database}")).unwrap();
                let found = (quotas.is_over(), quotas.surplus_ppm());
                assert_eq!(found, (is_over, surplus_ppm), "{lens:?} {database}");
            }
        }
    }
}
