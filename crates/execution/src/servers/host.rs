//! Implements what Redis's commands need from the servers: [`Servers`], [`Status`],
//! [`Tenancy`], [`Compactions`] and [`Caches`].

use std::time::Duration;

use cluster::feed::Classes;
use node::request_counts::Kind;
use record_names::{Pinned, token_of};
use records::questions::PrimaryQuestion;
use redis::cache::HotKey;
use redis::host::{Caches, Compactions, MemoryUsage, Servers, Status, Tenancy};
use redis::{Exchange, Facts, Failure, KeyPage, KeySearch, Request};

use super::handle::ServerHandle;
use super::{copy_counts, exact_count, key_counts, questions, scans, sync_waits};
use crate::activity::gathering;
use crate::context::process_usage::{peak_resident_len, processor_times, resident_len};
use crate::context::server_context::ServerContext;
use crate::request::job::Job;
use crate::request::reads::run_apart;
use crate::wire::errors::error;
use crate::{cache, delivery};

const _: () = assert!(node::CURSOR_END == redis::CURSOR_END);

impl Servers for ServerHandle {
    fn status(&self) -> &dyn Status {
        self
    }

    fn caches(&self) -> &dyn Caches {
        self
    }

    fn tenancy(&self) -> &dyn Tenancy {
        self
    }

    fn is_cluster(&self) -> bool {
        self.node.cluster().is_some()
    }

    fn pinned(&self) -> Pinned {
        self.node.placements().pinned
    }

    fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        self.node.slot_of(token_of(key)).index()
    }

    fn keys_from(&self, search: KeySearch<'_>) -> redis::Outcome<KeyPage> {
        scans::page(self, search)
    }

    fn sample_key(&self, database: u8) -> redis::Outcome<Option<Vec<u8>>> {
        scans::sample_key(self, database)
    }

    fn key_count(&self, database: u8) -> redis::Outcome<usize> {
        exact_count::count(self, database)
    }

    fn read(&self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        let job_of = |request| Job::new(&self.node, None, request);
        let mut reads: Vec<_> = requests.into_iter().map(job_of).collect();
        let replies = run_apart(&self.node, self.number, &mut reads).into_iter();
        replies.map(|reply| reply.unwrap_or_else(|Failure(text)| error(&text))).collect()
    }

    fn spread_script(&self, source: &[u8], application: Option<&str>) {
        let slots = self.node.live_primaries().into_values();
        let mut words = vec![PrimaryQuestion::LoadScript.word().into(), source.into()];
        words.extend(application.map(|name| name.as_bytes().into()));
        questions::ask(self, slots, &words);
    }
}

impl Status for ServerHandle {
    fn facts(&self) -> Facts {
        let ServerContext { facts, counts, .. } = &*self.context;
        let (id, run_id) = self.node.identity();
        Facts {
            id: id.0,
            run_id,
            is_cluster: self.is_cluster(),
            port: facts.address.port(),
            uptime_s: facts.started_at.elapsed().as_secs(),
            connection_count_max: self.context.connection_count_max(),
            refused_count: facts.connections.read().refused,
            request_count: Kind::ALL.iter().map(|(kind, _)| counts.total(*kind)).sum(),
        }
    }

    fn memory(&self) -> MemoryUsage {
        MemoryUsage {
            len: resident_len().unwrap_or_default(),
            peak_len: peak_resident_len().unwrap_or_default(),
            len_max: self.context.memory.read().limit_len,
            system_len: self.context.facts.machine_memory_len,
        }
    }

    fn processor_times(&self) -> Option<redis::ProcessorTimes> {
        processor_times()
    }

    fn is_disk_writable(&self) -> bool {
        let store = &self.context.store;
        !store.is_full() && store.poison_cause().is_none()
    }

    fn compactions(&self) -> &dyn Compactions {
        self
    }

    fn settings(&self) -> redis::ServerSettings {
        let ServerContext { facts, idle_timeouts, .. } = &*self.context;
        redis::ServerSettings {
            sync: Some(facts.sync),
            relaxed: self.node.relaxed_databases(),
            idle_timeout: idle_timeouts.redis,
            cluster_id: self.node.cluster(),
        }
    }

    fn traffic(&self) -> redis::Traffic {
        let listeners = self.context.facts.listeners();
        redis::Traffic {
            received_len: listeners.iter().map(|counters| counters.received_len()).sum(),
            sent_len: listeners.iter().map(|counters| counters.sent_len()).sum(),
        }
    }

    fn recent_key_counts(&self) -> Vec<bitcask::KeyCounts> {
        key_counts::recent(&self.context, &self.node)
    }

    fn slot_count(&self) -> u16 {
        self.node.map().slot_count()
    }

    fn peer_count(&self) -> usize {
        self.node.map().servers().count().saturating_sub(1)
    }

    fn unavailable_slots(&self) -> (usize, usize) {
        (self.node.unavailable_count(), self.node.map().slot_count().into())
    }

    fn other_copy_count(&self, limit: Option<Duration>) -> usize {
        copy_counts::replica_count(self, limit)
    }
}

impl Tenancy for ServerHandle {
    fn allows_short_siblings(&self) -> bool {
        self.node.map().level().allows(cluster::Feature::SpareDatabases)
    }

    fn allows_closing_the_site(&self) -> bool {
        self.node.map().allows(cluster::Feature::ClosedSite)
    }

    fn has_fences(&self) -> bool {
        !self.node.is_standalone() && self.node.map().allows(cluster::Feature::Fence)
    }

    fn unconfirmed(&self, revision: u64, needed: applications::Needed) -> Vec<String> {
        delivery::questions::unconfirmed(&self.context, &self.node, revision, needed)
    }

    fn knows_of_full_server(&self) -> bool {
        self.node.knows_of_full_disk()
    }

    fn report(&self, report: redis::host::Report<'_>) -> Vec<u8> {
        gathering::report(&self.context, &self.node, report)
    }
}

impl Compactions for ServerHandle {
    fn request_all(&self) -> redis::Outcome<()> {
        self.node.request_all_compactions().map_err(|refusal| format!("ERR {refusal}").into())
    }

    fn is_running(&self) -> bool {
        self.node.is_compacting()
    }

    fn has_failed(&self) -> bool {
        self.node.has_compaction_failed()
    }
}

impl Caches for ServerHandle {
    fn allows_new_searches(&self) -> bool {
        self.node.map().allows(cluster::Feature::SearchAnswers)
    }

    fn indexes(&self) -> &dyn redis::host::Indexes {
        self
    }

    fn coldness(&self, name: &[u8]) -> Option<u32> {
        cache::questions::coldness(&self.context, &self.node, name)
    }

    fn expired_count(&self) -> u64 {
        key_counts::expired(&self.context, &self.node)
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        cache::questions::hot_keys(&self.context, &self.node)
    }

    fn reread_settings(&self) {
        delivery::questions::wake_all(&self.context, &self.node);
    }

    fn announce_pause(&self, databases: eviction::Databases, until_ms: u64) {
        delivery::questions::pause_all(&self.context, &self.node, databases, until_ms);
    }

    fn await_relaxed_writes(&self, limit: Option<Duration>) -> bool {
        sync_waits::await_syncs(self, limit)
    }

    fn begin_tracking(&self) -> redis::Outcome<()> {
        let is_on = true;
        self.node.switch_tracking(is_on).map_err(|error| format!("ERR {error}").into())
    }

    fn known_version(&self, name: &[u8]) -> Option<u64> {
        self.node.version_by_permit(name)
    }

    fn has_event_letter(&self, letter: u8) -> bool {
        self.node.notification_setting().letters.has(letter)
    }

    fn set_event_letters(&self, letters: &[u8]) -> redis::Outcome<()> {
        let changed = self.node.change_notifications(Classes::of(letters.iter().copied()));
        // Wake the primary of the settings' slot, which records the letters in the settings.
        self.reread_settings();
        changed.map_err(|error| format!("ERR {error}").into())
    }
}
