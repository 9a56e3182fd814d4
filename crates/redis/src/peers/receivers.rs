//! Counts the subscribers of all servers, for the reply to `PUBLISH` in a script.
//!
//! A run names its channels, and the next run has their counts. But a channel may depend on the
//! time or on a busy key, and differ in each run. Then the servers list their subscriptions.

use std::collections::BTreeMap;

use resp::{Arg, Reply, Writer};

use super::requests::{RECEIVERS, SUBSCRIPTIONS};
use crate::call::count;
use crate::glob;
use crate::pubsub::exchange::{Exchange, add_up, items_of};
use crate::pubsub::subscriptions::{Kind, Registry};

/// Most names that a server lists: a few milliseconds, in which messages wait behind its answer.
const LISTED_COUNT_MAX: usize = 10_000;

/// A channel or a pattern.
pub(crate) type Name = (Kind, Vec<u8>);

/// How many subscribers each name has.
#[derive(Clone, Debug)]
pub(crate) struct SubscriptionList(BTreeMap<Name, i64>);

impl SubscriptionList {
    /// Lists a server's subscriptions. Patterns come first, because each covers many channels.
    pub(super) fn of(registry: &Registry) -> Self {
        let names = registry.read();
        let all = [Kind::Pattern, Kind::Channel, Kind::Shard].into_iter().flat_map(|kind| {
            names.get(kind).iter().map(move |(name, all)| ((kind, name.clone()), count(all.len())))
        });
        Self(all.take(LISTED_COUNT_MAX).collect())
    }

    pub(super) fn write(&self, out: &mut Writer<'_>) {
        out.array(3 * self.0.len());
        for ((kind, name), subscriber_count) in &self.0 {
            out.bulk(kind.prefix());
            out.bulk(name);
            out.integer(*subscriber_count);
        }
    }

    /// Adds the list that another server has written.
    fn add(&mut self, answer: &[u8]) {
        for row in items_of(answer).as_chunks().0 {
            if let [Reply::Bulk(kind), Reply::Bulk(name), Reply::Integer(subscriber_count)] = row
                && let Some(kind) = Kind::of_prefix(kind)
            {
                let sum = self.0.entry((kind, name.to_vec())).or_default();
                *sum = sum.saturating_add(*subscriber_count);
            }
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        self.0.keys()
    }

    /// Returns how many subscribers a message would reach, by name or by pattern.
    pub(crate) fn receiver_count(&self, channel: &Name) -> i64 {
        let named_count = self.0.get(channel).copied().unwrap_or_default();
        let (Kind::Channel, name) = channel else { return named_count };
        let patterns = self.0.range((Kind::Pattern, Vec::new())..(Kind::Shard, Vec::new()));
        let matching = patterns.filter(|((_, pattern), _)| glob::matches(pattern, name));
        matching.fold(named_count, |sum, (_, more)| sum.saturating_add(*more))
    }
}

impl Exchange {
    /// Returns how many subscribers of all servers a message would reach, for each channel.
    pub(crate) fn receiver_counts(&self, channels: &[Name]) -> Vec<i64> {
        let registry = &self.shared.subscriptions;
        let own = channels.iter().map(|(kind, name)| count(registry.receiver_count(*kind, name)));
        let args = channels.iter().flat_map(|(kind, name)| [kind.prefix(), name]).map(Arg::from);
        add_up(own.collect(), &self.ask_peers(RECEIVERS, &args.collect::<Vec<_>>()))
    }

    /// Returns the subscriptions of all servers.
    pub(crate) fn list_subscriptions(&self) -> SubscriptionList {
        let mut list = SubscriptionList::of(&self.shared.subscriptions);
        for answer in self.ask_peers(SUBSCRIPTIONS, &[]) {
            list.add(&answer);
        }
        list
    }
}
