//! The groups of a stream, their consumers and their pending entries.

use std::ops::{ControlFlow, Range, RangeInclusive};

use record_names::varint::{put_bytes, put_number, take_number};

use super::id::Id;
use crate::failure::Outcome;
use crate::stream::entries::{Stream, between};
use crate::tree::Order;

/// The maximum length of the name of a group or a consumer. Each pending entry stores both names.
pub const NAME_LEN_MAX: usize = 1024;

const CONSUMER: u8 = b'c';
const GROUP: u8 = b'g';
const OWNED: u8 = b'o';
const PENDING: u8 = b'p';

/// A consumer group.
#[derive(Clone, Debug)]
pub struct Group {
    /// The group's name.
    pub name: Vec<u8>,
    /// The last entry that was delivered.
    pub last_id: Id,
    /// How many entries were added up to `last_id`, if that is known.
    pub read_count: Option<u64>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Debug)]
pub struct Pending {
    /// The entry's id.
    pub id: Id,
    /// When the entry was last delivered.
    pub delivered_at_ms: u64,
    /// How often the entry was delivered.
    pub delivery_count: u64,
    /// The name of the consumer that owns the entry.
    pub consumer: Vec<u8>,
}

/// A consumer of a group.
#[derive(Clone, Debug)]
pub struct Consumer {
    /// The consumer's name.
    pub name: Vec<u8>,
    /// When the consumer last asked for entries.
    pub seen_at_ms: u64,
    /// When the consumer last received entries, if ever.
    pub active_at_ms: Option<u64>,
}

impl Consumer {
    /// Returns a consumer that receives entries at `now_ms`.
    pub fn active(name: &[u8], now_ms: u64) -> Self {
        Self { name: name.to_vec(), seen_at_ms: now_ms, active_at_ms: Some(now_ms) }
    }

    /// Parses a stored consumer. The value begins with the time when the consumer was last seen. If
    /// it was last active at a different time, that time follows, or 0 for never.
    fn parse(name: &[u8], mut value: &[u8]) -> Self {
        let seen_at_ms = take_number(&mut value).unwrap_or(0);
        let active_at_ms = Some(take_number(&mut value).unwrap_or(seen_at_ms)).filter(|ms| *ms > 0);
        Self { name: name.to_vec(), seen_at_ms, active_at_ms }
    }
}

impl Group {
    fn parse(name: &[u8], mut value: &[u8]) -> Self {
        let (last_id, read_count) = (Id::take(&mut value), take_number(&mut value));
        Self { name: name.to_vec(), last_id, read_count }
    }

    fn key(&self, tag: u8, rest: &[u8]) -> Vec<u8> {
        let mut key = vec![tag];
        put_bytes(&self.name, &mut key);
        key.extend_from_slice(rest);
        key
    }

    /// Returns the key prefix that precedes the ids of the group's pending entries, or of one
    /// consumer's pending entries.
    fn prefix(&self, consumer: Option<&[u8]>) -> Vec<u8> {
        let mut prefix = self.key(consumer.map_or(PENDING, |_| OWNED), &[]);
        consumer.inspect(|consumer| put_bytes(consumer, &mut prefix));
        prefix
    }

    fn pending_key(&self, consumer: Option<&[u8]>, id: Id) -> Vec<u8> {
        [&self.prefix(consumer)[..], &id.to_bytes()].concat()
    }
}

impl Pending {
    fn parse(id: Id, mut value: &[u8]) -> Self {
        let [delivered_at_ms, delivery_count] =
            [(); 2].map(|()| take_number(&mut value).unwrap_or(0));
        Self { id, delivered_at_ms, delivery_count, consumer: value.to_vec() }
    }

    /// Returns the time since the entry's last delivery.
    pub fn idle_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.delivered_at_ms)
    }
}

fn check_name(name: &[u8]) -> Outcome<()> {
    let error = || format!("ERR a group or consumer name has at most {NAME_LEN_MAX} bytes").into();
    if name.len() > NAME_LEN_MAX { Err(error()) } else { Ok(()) }
}

impl Stream<'_> {
    /// Returns the positions of the keys in `second` that begin with a prefix.
    fn under(&self, prefix: &[u8]) -> Range<usize> {
        let mut above = prefix.to_vec();
        while above.pop_if(|byte| *byte == u8::MAX).is_some() {}
        above.last_mut().into_iter().for_each(|byte| *byte += 1);
        self.trees.second.find(prefix).0..self.trees.second.find(&above).0
    }

    /// Calls `read` with each key under a prefix, without that prefix, and with its value. Returns
    /// the results.
    fn all_under<T>(&self, prefix: &[u8], read: impl Fn(&[u8], &[u8]) -> T) -> Vec<T> {
        let mut all = Vec::new();
        self.trees.second.each(self.under(prefix), Order::Ascending, |key, value| {
            all.push(read(key.strip_prefix(prefix).unwrap_or_default(), value));
        });
        all
    }

    /// Returns the group of this name.
    pub fn group(&self, name: &[u8]) -> Option<Group> {
        self.trees.second.find(&[&[GROUP], name].concat()).1.map(|value| Group::parse(name, &value))
    }

    /// Returns all groups, in the order of their names.
    pub fn groups(&self) -> Vec<Group> {
        self.all_under(&[GROUP], Group::parse)
    }

    /// Returns the number of groups.
    pub fn group_count(&self) -> usize {
        self.under(&[GROUP]).len()
    }

    /// Adds or changes a group, unless its name is too long.
    pub fn put_group(&mut self, group: &Group) -> Outcome<()> {
        check_name(&group.name)?;
        let mut value = group.last_id.to_bytes().to_vec();
        group.read_count.inspect(|count| put_number(*count, &mut value));
        self.trees.second.put(&[&[GROUP], &group.name[..]].concat(), &value);
        Ok(())
    }

    /// Removes a group with its consumers and pending entries.
    pub fn remove_group(&mut self, group: &Group) {
        self.trees.second.remove(&[&[GROUP], &group.name[..]].concat());
        for tag in [CONSUMER, OWNED, PENDING] {
            self.trees.second.remove_range(self.under(&group.key(tag, &[])));
        }
    }

    /// Returns a group's consumers, in the order of their names.
    pub fn consumers(&self, group: &Group) -> Vec<Consumer> {
        self.all_under(&group.key(CONSUMER, &[]), Consumer::parse)
    }

    /// Returns the number of a group's consumers.
    pub fn consumer_count(&self, group: &Group) -> usize {
        self.under(&group.key(CONSUMER, &[])).len()
    }

    /// Returns a group's consumer of this name.
    pub fn consumer(&self, group: &Group, name: &[u8]) -> Option<Consumer> {
        self.trees.second.find(&group.key(CONSUMER, name)).1.map(|it| Consumer::parse(name, &it))
    }

    /// Records that a consumer was seen at `now_ms` but received no new pending entry. Creates the
    /// consumer if it is new.
    pub fn see_consumer(&mut self, group: &Group, name: &[u8], now_ms: u64) -> Outcome<()> {
        let active_at_ms = self.consumer(group, name).and_then(|old| old.active_at_ms);
        self.put_consumer(group, &Consumer { active_at_ms, ..Consumer::active(name, now_ms) })
    }

    /// Like `see_consumer`, for a consumer that finds nothing. Does nothing if the consumer was
    /// seen in the last `period_ms`, so a polling consumer writes a record only now and then.
    pub fn see_idle_consumer(
        &mut self,
        group: &Group,
        name: &[u8],
        now_ms: u64,
        period_ms: u64,
    ) -> Outcome<()> {
        match self.consumer(group, name) {
            Some(old) if now_ms < old.seen_at_ms.saturating_add(period_ms) => Ok(()),
            _ => self.see_consumer(group, name, now_ms),
        }
    }

    /// Adds or changes a consumer, unless its name is too long.
    pub fn put_consumer(&mut self, group: &Group, consumer: &Consumer) -> Outcome<()> {
        let Consumer { name, seen_at_ms, active_at_ms } = consumer;
        check_name(name)?;
        let mut value = Vec::new();
        put_number(*seen_at_ms, &mut value);
        if *active_at_ms != Some(*seen_at_ms) {
            put_number(active_at_ms.unwrap_or(0), &mut value);
        }
        let old_count = self.trees.second.len();
        self.trees.second.put(&group.key(CONSUMER, name), &value);
        if self.trees.second.len() > old_count {
            self.trees.side_event = Some("xgroup-createconsumer");
        }
        Ok(())
    }

    /// Removes a consumer and its pending entries, and returns the number of those entries.
    pub fn remove_consumer(&mut self, group: &Group, name: &[u8]) -> usize {
        let prefix = group.prefix(Some(name));
        let ids = self.all_under(&prefix, |id, _| Id::ending(id));
        self.trees.second.remove_range(self.under(&prefix));
        self.trees.second.remove(&group.key(CONSUMER, name));
        for id in &ids {
            self.trees.second.remove(&group.pending_key(None, *id));
        }
        ids.len()
    }

    /// Returns the positions of the pending entries with these ids, for a whole group or for one of
    /// its consumers.
    pub fn pending_between(
        &self,
        (group, consumer): (&Group, Option<&[u8]>),
        ids: RangeInclusive<Id>,
    ) -> Range<usize> {
        between(&self.trees.second, &group.prefix(consumer), ids)
    }

    /// Like `pending_between`, for all ids.
    pub fn all_pending(&self, group: &Group, consumer: Option<&[u8]>) -> Range<usize> {
        self.pending_between((group, consumer), Id::MIN..=Id::MAX)
    }

    /// Returns the pending entries at `positions`, which come from `pending_between` or
    /// `all_pending`.
    pub fn pending_at(&self, group: &Group, positions: Range<usize>) -> Vec<Pending> {
        self.find_pending(group, positions, usize::MAX, |_| true)
    }

    /// Returns the first `count` pending entries at `positions` for which `is_wanted` holds.
    pub fn find_pending(
        &self,
        group: &Group,
        positions: Range<usize>,
        count: usize,
        is_wanted: impl Fn(&Pending) -> bool,
    ) -> Vec<Pending> {
        let mut all = Vec::new();
        self.trees.second.scan(positions, Order::Ascending, |key, value| {
            if all.len() == count {
                return ControlFlow::Break(());
            }
            let pending = match value {
                [] => self.pending(group, Id::ending(key)),
                _ => Some(Pending::parse(Id::ending(key), value)),
            };
            if let Some(pending) = pending.filter(&is_wanted) {
                self.trees.collect(size_of::<Pending>() + pending.consumer.len());
                all.push(pending);
            }
            ControlFlow::Continue(())
        });
        all
    }

    /// Returns a group's pending entry with this id.
    pub fn pending(&self, group: &Group, id: Id) -> Option<Pending> {
        self.trees.second.find(&group.pending_key(None, id)).1.map(|it| Pending::parse(id, &it))
    }

    /// Stores a pending entry. If another consumer owned the entry, the ownership is transferred.
    pub fn put_pending(&mut self, group: &Group, pending: &Pending) {
        let (Pending { id, consumer, .. }, mut value) = (pending, Vec::new());
        put_number(pending.delivered_at_ms, &mut value);
        put_number(pending.delivery_count, &mut value);
        value.extend_from_slice(consumer);
        let old = self.trees.second.put(&group.pending_key(None, *id), &value);
        let old_consumer = old.map(|old| Pending::parse(*id, &old).consumer);
        if old_consumer.as_ref() != Some(consumer) {
            old_consumer
                .and_then(|it| self.trees.second.remove(&group.pending_key(Some(&it), *id)));
            self.trees.second.put(&group.pending_key(Some(consumer), *id), &[]);
        }
    }

    /// Removes a pending entry, and returns whether there was one.
    pub fn remove_pending(&mut self, group: &Group, id: Id) -> bool {
        let Some(old) = self.trees.second.remove(&group.pending_key(None, id)) else {
            return false;
        };
        self.trees.second.remove(&group.pending_key(Some(&Pending::parse(id, &old).consumer), id));
        true
    }
}
