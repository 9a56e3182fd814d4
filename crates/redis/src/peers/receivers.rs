//! Counts the subscribers of all servers, for the reply to `PUBLISH` in a script.
//!
//! A run blocks while it fetches a count (R88). The requests of a batch share the counts. A run
//! that publishes to many channels fetches the list of all servers' subscriptions instead.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use eviction::Databases;
use records::questions::ClientsQuestion;
use resp::{Arg, Reply, Writer};

use crate::base::digits::count;
use crate::base::glob;
use crate::peers::exchange::{Exchange, add_up, items_of};
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::{Kind, Registry};

/// Maximum number of names that a server lists. Listing them takes a few milliseconds, during which
/// messages queue behind the answer.
const LISTED_COUNT_MAX: usize = 10_000;

/// After a run has fetched this many counts one by one, it fetches the list of all subscriptions.
const SINGLE_COUNT_MAX: usize = 16;

/// Maximum number of counts that a server caches: enough for two counts for each request of a
/// batch.
const RECENT_COUNT_MAX: usize = 1024;

/// A channel or a pattern.
pub(crate) type Name = (ChannelSpace, Vec<u8>);

/// The latest subscriber counts of channels, each with the time at which the servers were asked.
#[derive(Debug, Default)]
pub(crate) struct RecentReceivers(Mutex<BTreeMap<Name, (Instant, i64)>>);

impl RecentReceivers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, (Instant, i64)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The subscriber counts that one run has fetched.
#[derive(Debug, Default)]
pub(crate) struct ReceiverCounts {
    by_name: BTreeMap<Name, i64>,
    /// The subscriptions of all servers; `None` if the list was not fetched, or may be truncated.
    list: Option<SubscriptionList>,
}

impl ReceiverCounts {
    pub(crate) fn get(&self, channel: &Name) -> Option<i64> {
        let listed = || self.list.as_ref()?.receiver_count(channel);
        self.by_name.get(channel).copied().or_else(listed)
    }

    /// Fetches a channel's count. May reuse a count that another request has fetched after `since`.
    pub(crate) fn fetch(&mut self, channel: &Name, since: Option<Instant>, exchange: &Exchange) {
        let count = match since {
            Some(since) => exchange.receiver_count_since(channel, since),
            None => exchange.receiver_count(channel),
        };
        self.by_name.insert(channel.clone(), count);
        if self.by_name.len() == SINGLE_COUNT_MAX {
            let list = exchange.list_subscriptions(channel.0.databases);
            if list.counts.len() < LISTED_COUNT_MAX {
                self.list = Some(list);
            }
        }
    }
}

/// The number of subscribers of each channel and pattern, within a set of databases.
#[derive(Clone, Debug)]
pub(crate) struct SubscriptionList {
    databases: Databases,
    counts: BTreeMap<(Kind, Vec<u8>), i64>,
}

impl SubscriptionList {
    /// Lists a server's subscriptions. Patterns come first, because each covers many channels.
    pub(crate) fn of(registry: &Registry, databases: Databases) -> Self {
        let names = registry.read();
        let all = [Kind::Pattern, Kind::Channel, Kind::Shard].into_iter().flat_map(|kind| {
            names.get(kind).iter().filter_map(move |(name, all)| {
                match all.count_within(databases) {
                    0 => None,
                    subscriber_count => Some(((kind, name.clone()), count(subscriber_count))),
                }
            })
        });
        Self { databases, counts: all.take(LISTED_COUNT_MAX).collect() }
    }

    pub(crate) fn write(&self, out: &mut Writer<'_>) {
        out.array(3 * self.counts.len());
        for ((kind, name), subscriber_count) in &self.counts {
            out.bulk(kind.prefix());
            out.bulk(name);
            out.integer(*subscriber_count);
        }
    }

    /// Adds the list in another server's answer.
    fn add(&mut self, answer: &[u8]) {
        for row in items_of(answer).as_chunks().0 {
            if let [Reply::Bulk(kind), Reply::Bulk(name), Reply::Integer(subscriber_count)] = row
                && let Some(kind) = Kind::of_prefix(kind)
            {
                let sum = self.counts.entry((kind, name.to_vec())).or_default();
                *sum = sum.saturating_add(*subscriber_count);
            }
        }
    }

    /// Returns how many subscribers a message would reach, by name or by pattern. Returns `None` if
    /// the list covers different databases.
    fn receiver_count(&self, (space, name): &Name) -> Option<i64> {
        if space.databases != self.databases {
            return None;
        }
        let named_count = self.counts.get(&(space.kind, name.clone())).copied().unwrap_or_default();
        if space.kind != Kind::Channel {
            return Some(named_count);
        }
        let patterns = self.counts.range((Kind::Pattern, Vec::new())..(Kind::Shard, Vec::new()));
        let matching = patterns.filter(|((_, pattern), _)| glob::matches(pattern, name));
        Some(matching.fold(named_count, |sum, (_, more)| sum.saturating_add(*more)))
    }
}

impl Exchange {
    /// Returns how many subscribers on all servers a message would reach.
    fn receiver_count(&self, (space, name): &Name) -> i64 {
        let own = count(self.shared.subscriptions.receiver_count(*space, name));
        let answers =
            self.ask_peers(ClientsQuestion::Receivers, &[space.to_word(), Arg::from(name)]);
        add_up(vec![own], &answers).into_iter().sum()
    }

    fn receiver_count_since(&self, channel: &Name, since: Instant) -> i64 {
        let recent = &self.shared.recent_receivers;
        if let Some(&(asked_at, count)) = recent.lock().get(channel)
            && asked_at > since
        {
            return count;
        }
        let asked_at = Instant::now();
        let count = self.receiver_count(channel);
        let mut recent = recent.lock();
        if recent.len() >= RECENT_COUNT_MAX {
            recent.clear();
        }
        recent.insert(channel.clone(), (asked_at, count));
        count
    }

    /// Returns the subscriptions of all servers in these databases.
    fn list_subscriptions(&self, databases: Databases) -> SubscriptionList {
        let mut list = SubscriptionList::of(&self.shared.subscriptions, databases);
        let space = ChannelSpace { kind: Kind::Channel, databases };
        for answer in self.ask_peers(ClientsQuestion::Subscriptions, &[space.to_word()]) {
            list.add(&answer);
        }
        list
    }
}
