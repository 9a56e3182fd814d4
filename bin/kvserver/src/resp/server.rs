//! What commands such as `SCAN` and `INFO` need from this server and its cluster.

use std::any::Any;
use std::ops::ControlFlow;
use std::time::Instant;

use cluster::execution::Wait;
use cluster::feed::Classes;
use cluster::{Feature, SlotId};
use names::token_of;
use node::request_counts::{Kind, note_blocked};
use redis::cache::HotKey;
use redis::{AwaitedKey, Exchange, Facts, Failure, KeyPage, Member, Request, RunTime};
use resp::Arg;

use super::collector::Retries;
use super::connection::Reach;
use super::exact_count;
use super::job::Job;
use super::messages::Outlet;
use super::questions::{self, CHANGING};
use super::replies::error;
use super::run_time;
use super::scans;
use super::window::Window;
use crate::cache;
use crate::context::ServerContext;
use crate::process_usage::{peak_resident_len, processor_times, resident_len};

const _: () = assert!(node::CURSOR_END == redis::CURSOR_END);

/// This server, and who asks it.
pub(super) enum ServerFor<'s, 'a, 'c> {
    /// A command of a client, on its connection's thread.
    Client(&'s mut Window<'a, 'c>),
    /// A command inside a run, which only reads (R88).
    Run(&'s Reach),
}

impl Window<'_, '_> {
    fn replies_to(&mut self, requests: Vec<Request<'_>>, retries: Retries) -> Vec<Vec<u8>> {
        let count = requests.len();
        let mut all = Vec::new();
        self.collect(requests.into_iter(), retries, |reply, _| {
            all.push(reply.to_vec());
            ControlFlow::Continue(())
        });
        // The client is gone if any is missing.
        all.resize(count, error(CHANGING));
        all
    }
}

impl<'a, 'c> ServerFor<'_, 'a, 'c> {
    fn reach(&self) -> &Reach {
        match self {
            Self::Client(window) => &window.connection.reach,
            Self::Run(reach) => reach,
        }
    }

    fn window(&mut self) -> &mut Window<'a, 'c> {
        let Self::Client(window) = self else { unreachable!("a run does not use its connection") };
        window
    }

    fn note_wait(&mut self) {
        if let Self::Client(window) = self {
            window.wait_count += 1;
        }
    }

    /// Asks the primaries of these slots, all at once.
    fn ask(
        &mut self,
        slots: impl IntoIterator<Item = SlotId>,
        words: &[Arg<'_>],
    ) -> Vec<redis::Outcome<Vec<u8>>> {
        self.note_wait();
        questions::ask(self.reach(), slots, words)
    }
}

/// Executes reads beside the connection's own requests, and returns their replies.
fn read_apart(reach: &Reach, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
    let mut reads: Vec<_> = requests.into_iter().map(|it| Job::new(&reach.node, it)).collect();
    let replies = questions::read_apart(&reach.node, reach.number, &mut reads).into_iter();
    replies.map(|reply| reply.unwrap_or_else(|Failure(text)| error(&text))).collect()
}

impl redis::Server for ServerFor<'_, '_, '_> {
    fn settle(&mut self) {
        self.window().flush();
    }

    fn execute(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        let Self::Run(reach) = self else {
            return self.window().replies_to(requests, Retries::Usual);
        };
        read_apart(reach, requests)
    }

    fn read_apart(&mut self, request: Request<'_>) -> Vec<u8> {
        read_apart(self.reach(), vec![request]).pop().unwrap_or_else(|| error(CHANGING))
    }

    fn execute_briefly(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        self.window().replies_to(requests, Retries::Brief)
    }

    fn report_waits(&mut self, keys: Vec<AwaitedKey>) -> Box<dyn Any> {
        let node = &self.reach().node;
        let wait_for = |AwaitedKey { name, condition }| Wait {
            slot: node.slot_of(token_of(&name)),
            key: name.into(),
            condition: condition.into(),
        };
        Box::new(node.report_waits(keys.into_iter().map(wait_for).collect()))
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        self.reach().node.slot_of(token_of(key)).index()
    }

    fn keys_from(&mut self, database: u8, cursor: u64, count: usize) -> redis::Outcome<KeyPage> {
        self.note_wait();
        scans::page(self.reach(), database, cursor, count)
    }

    fn key_count(&mut self, database: u8) -> redis::Outcome<usize> {
        self.note_wait();
        exact_count::count(self.reach(), database)
    }

    fn own_key_counts(&self, database: u8) -> (usize, usize) {
        let counts = self.reach().node.own_key_counts(database);
        (counts.live, counts.expiring)
    }

    fn recent_key_counts(&self) -> Vec<bitcask::KeyCounts> {
        super::key_counts::recent(&self.reach().common, &self.reach().node)
    }

    fn clearable_slot_count(&self) -> Option<u16> {
        let map = self.reach().node.map();
        if map.has_transactions() { Some(map.slot_count()) } else { None }
    }

    fn clearable_slot_count_in(&self, database: u8) -> Option<u16> {
        let is_known = database == 0 || self.reach().node.map().allows(Feature::DatabaseClearings);
        if is_known { self.clearable_slot_count() } else { None }
    }

    fn coldness(&mut self, name: &[u8]) -> Option<u32> {
        self.note_wait();
        cache::questions::coldness(&self.reach().common, &self.reach().node, name)
    }

    fn hot_keys(&mut self) -> Vec<HotKey> {
        self.note_wait();
        cache::questions::hot_keys(&self.reach().common, &self.reach().node)
    }

    fn wake_evictors(&mut self) {
        self.note_wait();
        cache::questions::wake_all(&self.reach().common, &self.reach().node);
    }

    fn begin_tracking(&mut self) -> redis::Outcome<()> {
        self.note_wait();
        let is_on = true;
        self.reach().node.switch_tracking(is_on).map_err(|error| format!("ERR {error}").into())
    }

    fn known_version(&self, name: &[u8]) -> Option<u64> {
        self.reach().node.version_by_permit(name)
    }

    fn spread_script(&mut self, source: &[u8]) {
        let slots = self.reach().node.live_primaries().into_values();
        self.ask(slots, &[b"script|load"[..].into(), source.into()]);
    }

    fn facts(&self) -> Facts {
        let ServerContext { facts, counts, .. } = &*self.reach().common;
        let node = &self.reach().node;
        let (id, run_id) = node.identity();
        Facts {
            id: id.0,
            run_id,
            is_cluster: node.cluster().is_some(),
            port: facts.address.port(),
            uptime_s: facts.started_at.elapsed().as_secs(),
            connection_count_max: facts.connection_count_max,
            refused_count: facts.connections.read().refused,
            request_count: Kind::ALL.iter().map(|(kind, _)| counts.total(*kind)).sum(),
        }
    }

    fn memory_len(&self) -> u64 {
        resident_len().unwrap_or_default()
    }

    fn memory_len_max(&self) -> u64 {
        self.reach().common.memory.read().limit_len
    }

    fn peak_memory_len(&self) -> u64 {
        peak_resident_len().unwrap_or_default()
    }

    fn system_memory_len(&self) -> Option<u64> {
        *crate::memory::MACHINE_LEN
    }

    fn processor_times(&self) -> Option<redis::ProcessorTimes> {
        processor_times()
    }

    fn is_disk_writable(&self) -> bool {
        let store = &self.reach().common.store;
        !store.is_full() && store.poison_cause().is_none()
    }

    fn peer_count(&self) -> usize {
        self.reach().node.map().servers().len().saturating_sub(1)
    }

    fn members(&self) -> Vec<Member> {
        let node = &self.reach().node;
        let map = node.map();
        let member = |id: cluster::ServerId| {
            Some(Member { id: id.0, address: map.servers().get(&id)?.address.parse().ok()? })
        };
        node.live_primaries().into_keys().filter_map(member).collect()
    }

    fn name_of(&self, member: &Member) -> Option<redis::HostPort> {
        let Reach { node, common, .. } = self.reach();
        let map = node.map();
        let id = cluster::ServerId(member.id);
        // A standalone server's map has no names.
        let is_own = id == node.identity().0;
        let names = if is_own { &common.facts.names } else { &map.servers().get(&id)?.names };
        names.for_redis.clone().or(names.own.clone()).map(crate::addresses::for_redis)
    }

    fn unavailable_slots(&self) -> (usize, usize) {
        let node = &self.reach().node;
        (node.unavailable_count(), node.map().slot_count().into())
    }

    fn other_copy_count(&self) -> usize {
        self.reach().node.other_copy_count()
    }

    fn is_syncing_each_write(&self) -> bool {
        self.reach().common.facts.sync == bitcask::SyncPolicy::Always
    }

    fn has_event_letter(&self, letter: u8) -> bool {
        self.reach().node.notification_setting().letters.has(letter)
    }

    fn set_event_letters(&mut self, letters: &[u8]) -> redis::Outcome<()> {
        self.note_wait();
        let changed = self.reach().node.change_notifications(Classes::of(letters.iter().copied()));
        changed.map_err(|error| format!("ERR {error}").into())
    }

    fn exchange(&self) -> &Exchange {
        &self.reach().exchange
    }

    fn outlet(&mut self) -> Box<dyn redis::Outlet> {
        Box::new(Outlet(self.window().replies.pusher()))
    }

    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64 {
        self.window().replies.flush_all();
        let begun_at = Instant::now();
        wait();
        note_blocked(begun_at.elapsed());
        self.note_wait();
        self.window().connection.meter.start();
        self.window().connection.pipeline.resume();
        node::wall_clock::now_ms()
    }

    fn take_time(&mut self) -> RunTime {
        run_time::take(node::wall_clock::now_us(), 1)
    }

    fn has_client_ended(&self) -> bool {
        matches!(self, Self::Client(window) if window.replies.has_peer_ended())
    }
}
