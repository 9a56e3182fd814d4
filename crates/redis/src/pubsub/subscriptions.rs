//! The registry of this server's subscriptions, and the delivery of messages to subscribers.
//!
//! Messages and confirmations are queued under the registry's lock, so a client gets a channel's
//! messages only between the confirmations of its subscribe and its unsubscribe. They are sent
//! after the lock is released.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use access::{Login, Need};
use eviction::Databases;
use resp::{Protocol, Writer};

use crate::base::digits::count;
use crate::base::glob;
use crate::base::memory_limits::Claim;
use crate::pubsub::space::{ChannelSpace, OwnChannels};
use crate::sentinel::channels::is_for_sentinels;

/// An upper bound on the protocol's overhead for one word of a message.
const WORD_HEAD_LEN: usize = 16;

/// The approximate memory of a subscription besides its name, which is stored twice. Most of it is
/// a node in the tree of subscribers.
const SUBSCRIPTION_HEAD_LEN: usize = 384;

/// Estimates the memory of a subscription.
pub(crate) fn subscription_len(name: &[u8]) -> usize {
    SUBSCRIPTION_HEAD_LEN + 2 * name.len()
}

/// A handle for sending a client messages that are not replies.
pub trait Outlet: fmt::Debug + Send + Sync {
    /// Queues a message, or closes the connection if the client is too slow. Never blocks.
    fn queue(&self, message: Arc<[u8]>);

    /// Queues the reply to a command of the client, in order with the messages. Never blocks, and
    /// never closes the connection for lack of memory.
    fn queue_reply(&self, reply: Vec<u8>) {
        self.queue(reply.into());
    }

    /// Sends the queued messages. Never blocks.
    fn flush(&self);

    /// Closes the connection.
    fn close(&self);
}

/// The kinds of subscriptions. Each kind has its own namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Channel,
    Pattern,
    Shard,
}

impl Kind {
    pub(crate) const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];

    /// Returns the prefix of this kind's commands and messages. Servers also use the prefix to name
    /// the kind.
    pub(crate) fn prefix(self) -> &'static [u8] {
        match self {
            Self::Channel => b"",
            Self::Pattern => b"p",
            Self::Shard => b"s",
        }
    }

    /// Returns the prefix shared by all channels that a subscription with this name matches.
    pub(crate) fn literal_part(self, name: &[u8]) -> &[u8] {
        let is_special = |byte: &u8| self == Self::Pattern && b"*?[\\".contains(byte);
        name.split(is_special).next().unwrap_or_default()
    }

    pub(crate) fn of_prefix(prefix: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.prefix() == prefix)
    }
}

/// One value for each [`Kind`].
#[derive(Debug, Default)]
pub(crate) struct ByKind<T> {
    channels: T,
    patterns: T,
    shards: T,
}

impl<T> ByKind<T> {
    pub(crate) fn get(&self, kind: Kind) -> &T {
        match kind {
            Kind::Channel => &self.channels,
            Kind::Pattern => &self.patterns,
            Kind::Shard => &self.shards,
        }
    }

    fn get_mut(&mut self, kind: Kind) -> &mut T {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shards,
        }
    }
}

/// A message for the subscribers of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Message<'a> {
    pub(crate) space: ChannelSpace,
    pub(crate) channel: &'a [u8],
    pub(crate) payload: &'a [u8],
}

/// A connection that receives messages.
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(crate) outlet: Box<dyn Outlet>,
    client: Mutex<(Protocol, Login)>,
}

impl Subscriber {
    fn client(&self) -> MutexGuard<'_, (Protocol, Login)> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn protocol(&self) -> Protocol {
        self.client().0
    }

    /// Returns whether the `db=` restriction of the subscriber's user, if any, allows a database.
    fn may_use(&self, database: u8) -> bool {
        let (_, login) = &mut *self.client();
        login.refresh();
        login.is_pending() || login.check(Need::Database(database)).is_ok()
    }

    /// Returns the subscriber's protocol, and whether its user's current permissions admit a
    /// message.
    fn admission(&self, admit: Admit<'_>) -> (Protocol, Admission) {
        let (protocol, login) = &mut *self.client();
        login.refresh();
        (*protocol, admit(login))
    }
}

/// Whether a subscriber's permissions let it receive a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Admission {
    Receives,
    Skips,
    /// The subscriber is no longer allowed its subscription, and is disconnected.
    Goes,
}

type Admit<'a> = &'a dyn Fn(&Login) -> Admission;

/// Subscribers by connection id.
pub(crate) type Subscribers = BTreeMap<i64, Arc<Subscriber>>;

/// The subscribers of one name, each with the database in which it has subscribed.
#[derive(Debug, Default)]
pub(crate) struct Listeners(BTreeMap<i64, (u8, Arc<Subscriber>)>);

impl Listeners {
    pub(crate) fn get(&self, id: i64) -> Option<&Arc<Subscriber>> {
        self.0.get(&id).map(|(_, subscriber)| subscriber)
    }

    /// Returns the subscribers that have subscribed in these databases, with their connection ids.
    pub(crate) fn within(
        &self,
        databases: Databases,
    ) -> impl Iterator<Item = (i64, &Arc<Subscriber>)> {
        let found = self.0.iter().filter(move |(_, (database, _))| databases.has(*database));
        found.map(|(id, (_, subscriber))| (*id, subscriber))
    }

    /// Returns the subscribers [`within`](Self::within) these databases. Skips a subscriber if its
    /// database has its own channels and its user may not use that database.
    fn hearing(
        &self,
        databases: Databases,
        own: OwnChannels,
    ) -> impl Iterator<Item = (i64, &Arc<Subscriber>)> {
        let found = self.0.iter().filter(move |(_, (database, subscriber))| {
            databases.has(*database) && (!own.has(*database) || subscriber.may_use(*database))
        });
        found.map(|(id, (_, subscriber))| (*id, subscriber))
    }

    pub(crate) fn count_within(&self, databases: Databases) -> usize {
        self.within(databases).count()
    }
}

type Names = ByKind<BTreeMap<Vec<u8>, Listeners>>;

/// The subscriptions of a server.
#[derive(Debug, Default)]
pub(crate) struct Registry(RwLock<Names>);

impl Registry {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Names> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Names> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the allowed messages to their subscribers, and returns how many subscribers each
    /// message reached.
    pub(crate) fn deliver(
        &self,
        messages: &[Message<'_>],
        own: OwnChannels,
        is_allowed: impl Fn(Message<'_>) -> bool,
    ) -> Vec<i64> {
        // A subscriber without read permission is disconnected, except on Sentinel's channels. Any
        // user may subscribe to those, so there the client's message is only skipped.
        self.deliver_to(messages, own, is_allowed, |login, channel| match login.may_read(channel) {
            true => Admission::Receives,
            false if is_for_sentinels(channel) && !login.is_pending() => Admission::Skips,
            false => Admission::Goes,
        })
    }

    /// Sends a message from the server itself to the chosen users. Receiving it needs no
    /// permission.
    pub(crate) fn announce(&self, message: Message<'_>, is_chosen: impl Fn(&Login) -> bool) {
        let admit = |login: &Login, _: &[u8]| match (login.is_pending(), is_chosen(login)) {
            (true, _) => Admission::Goes,
            (false, true) => Admission::Receives,
            (false, false) => Admission::Skips,
        };
        self.deliver_to(&[message], OwnChannels::NONE, |_| true, admit);
    }

    fn deliver_to(
        &self,
        messages: &[Message<'_>],
        own: OwnChannels,
        is_allowed: impl Fn(Message<'_>) -> bool,
        admit: impl Fn(&Login, &[u8]) -> Admission,
    ) -> Vec<i64> {
        let mut reached = Subscribers::new();
        let deliver = |&message: &Message<'_>| {
            if !is_allowed(message) {
                return 0;
            }
            let Message { space: ChannelSpace { kind, databases }, channel, payload } = message;
            let names = self.read();
            let head = [kind.prefix(), b"message"].concat();
            let admit = &|login: &Login| admit(login, channel);
            let named = names.get(kind).get(channel);
            let mut sum = named.map_or(0, |all| {
                queue(all.hearing(databases, own), &[&head, channel, payload], admit, &mut reached)
            });
            for (pattern, all) in names.patterns.iter().take_while(|_| kind == Kind::Channel) {
                // Check for subscribers before matching, so that another application's patterns
                // cost this application no time.
                let mut all = all.hearing(databases, own).peekable();
                if all.peek().is_some() && glob::matches(pattern, channel) {
                    let words: [&[u8]; 4] = [b"pmessage", pattern, channel, payload];
                    sum += queue(all, &words, admit, &mut reached);
                }
            }
            sum
        };
        let counts = messages.iter().map(deliver).collect();
        reached.values().for_each(|subscriber| subscriber.outlet.flush());
        counts
    }

    /// Disconnects the subscribers whose subscription satisfies `is_concerned` and whose user
    /// satisfies `is_affected`. Returns their number.
    pub(crate) fn disconnect(
        &self,
        is_concerned: impl Fn(Kind, &[u8]) -> bool,
        is_affected: impl Fn(&Login) -> bool,
    ) -> usize {
        let names = self.read();
        let mut all = Subscribers::new();
        for kind in Kind::ALL {
            for (_, subscribers) in names.get(kind).iter().filter(|it| is_concerned(kind, it.0)) {
                all.extend(subscribers.within(Databases::ALL).map(|(id, it)| (id, Arc::clone(it))));
            }
        }
        drop(names);
        all.retain(|_, subscriber| is_affected(&subscriber.client().1));
        all.values().for_each(|subscriber| subscriber.outlet.close());
        all.len()
    }

    /// Returns the names that have subscribers and match a pattern.
    pub(crate) fn names(&self, space: ChannelSpace, pattern: &[u8]) -> Vec<Vec<u8>> {
        let names = self.read();
        let matching = names.get(space.kind).iter().filter(|(name, all)| {
            glob::matches(pattern, name) && all.within(space.databases).next().is_some()
        });
        matching.map(|(name, _)| name.clone()).collect()
    }

    /// Returns how many names have subscribers.
    pub(crate) fn name_count(&self, kind: Kind) -> usize {
        self.read().get(kind).len()
    }

    /// Returns how many subscribers a message would reach, by name or by pattern.
    pub(crate) fn receiver_count(&self, space: ChannelSpace, channel: &[u8]) -> usize {
        let named_count = self.subscriber_count(space, channel);
        if space.kind != Kind::Channel {
            return named_count;
        }
        let names = self.read();
        let matching = names.patterns.iter().filter(|(pattern, _)| glob::matches(pattern, channel));
        named_count + matching.map(|(_, all)| all.count_within(space.databases)).sum::<usize>()
    }

    pub(crate) fn subscriber_count(&self, space: ChannelSpace, name: &[u8]) -> usize {
        self.read().get(space.kind).get(name).map_or(0, |all| all.count_within(space.databases))
    }
}

/// Queues a message for each admitted subscriber, and returns their number.
pub(crate) fn queue<'s>(
    subscribers: impl Iterator<Item = (i64, &'s Arc<Subscriber>)>,
    words: &[&[u8]],
    admit: Admit<'_>,
    reached: &mut Subscribers,
) -> i64 {
    let (mut in_resp2, mut in_resp3, mut sum) = (None, None, 0);
    for (id, subscriber) in subscribers {
        let protocol = match subscriber.admission(admit) {
            (protocol, Admission::Receives) => protocol,
            (_, Admission::Skips) => continue,
            (_, Admission::Goes) => {
                subscriber.outlet.close();
                continue;
            }
        };
        let written = if protocol == Protocol::Resp2 { &mut in_resp2 } else { &mut in_resp3 };
        let bytes = written.get_or_insert_with(|| {
            let mut bytes =
                Vec::with_capacity(words.iter().map(|it| it.len() + WORD_HEAD_LEN).sum());
            let mut out = Writer::new(&mut bytes, protocol);
            out.push(words.len());
            words.iter().for_each(|word| out.bulk(word));
            Arc::<[u8]>::from(bytes)
        });
        subscriber.outlet.queue(Arc::clone(bytes));
        reached.entry(id).or_insert_with(|| Arc::clone(subscriber));
        sum += 1;
    }
    sum
}

/// The subscriptions of one connection. Dropping this value ends them.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    registry: Arc<Registry>,
    id: i64,
    subscriber: Arc<Subscriber>,
    names: ByKind<BTreeSet<Vec<u8>>>,
    /// The memory of the names. The caller of [`add`](Self::add) claims it.
    pub(crate) claim: Claim,
    /// The changes that are held back during `EXEC`; `None` outside of `EXEC`.
    held: Option<Held>,
}

/// The subscription changes of a transaction, held back until its reply is complete.
#[derive(Debug, Default)]
struct Held {
    confirmations: Vec<u8>,
    /// The new subscriptions, which receive no messages yet.
    added: Vec<NewSubscription>,
}

#[derive(Debug)]
struct NewSubscription {
    kind: Kind,
    name: Vec<u8>,
    database: u8,
}

impl Subscriptions {
    /// Creates an empty set of subscriptions for the connection with this id.
    pub(crate) fn new(
        registry: &Arc<Registry>,
        (id, outlet): (i64, Box<dyn Outlet>),
        client: (Protocol, Login),
    ) -> Self {
        let subscriber = Arc::new(Subscriber { outlet, client: Mutex::new(client) });
        Self {
            registry: Arc::clone(registry),
            id,
            subscriber,
            names: ByKind::default(),
            claim: Claim::default(),
            held: None,
        }
    }

    /// Updates the connection's protocol and user.
    pub(crate) fn set_client(&self, client: (Protocol, Login)) {
        *self.subscriber.client() = client;
    }

    pub(crate) fn names(&self, kind: Kind) -> &BTreeSet<Vec<u8>> {
        self.names.get(kind)
    }

    /// Subscribes in a database, and queues the confirmation. A connection subscribes to a name in
    /// only one database at a time.
    pub(crate) fn add(&mut self, kind: Kind, name: &[u8], database: u8) {
        if !self.names.get_mut(kind).insert(name.to_vec()) {
            self.claim.shrink(subscription_len(name));
        }
        let confirmation = self.confirmation(kind, b"subscribe", Some(name));
        let new = NewSubscription { kind, name: name.to_vec(), database };
        match &mut self.held {
            Some(held) => {
                held.confirmations.extend(confirmation);
                held.added.push(new);
            }
            None => self.register(vec![new], confirmation),
        }
    }

    /// Registers new subscriptions and queues a reply under one lock, so that their messages follow
    /// the reply.
    fn register(&self, added: Vec<NewSubscription>, reply: Vec<u8>) {
        let mut names = self.registry.write();
        for NewSubscription { kind, name, database } in added {
            let Listeners(subscribers) = names.get_mut(kind).entry(name).or_default();
            subscribers.insert(self.id, (database, Arc::clone(&self.subscriber)));
        }
        self.subscriber.outlet.queue_reply(reply);
    }

    /// Starts holding back confirmations and new subscriptions, because they are part of a
    /// transaction.
    pub(crate) fn hold(&mut self) {
        self.held = Some(Held::default());
    }

    /// Returns the confirmations that were held back since the last call.
    pub(crate) fn take_confirmations(&mut self) -> Vec<u8> {
        self.held.as_mut().map(|held| std::mem::take(&mut held.confirmations)).unwrap_or_default()
    }

    /// Queues the transaction's reply. The transaction's subscriptions receive messages from then
    /// on.
    pub(crate) fn release(&mut self, reply: Vec<u8>) {
        let mut added = self.held.take().unwrap_or_default().added;
        added.retain(|new| self.names.get(new.kind).contains(&new.name));
        self.register(added, reply);
    }

    /// Unsubscribes, and queues the confirmation. If `name` is `None`, only queues the
    /// confirmation.
    pub(crate) fn remove(&mut self, kind: Kind, name: Option<&[u8]>) {
        if let Some(name) = name.filter(|name| self.names.get_mut(kind).remove(*name)) {
            self.unregister(kind, name);
            self.claim.shrink(subscription_len(name));
        }
        let confirmation = self.confirmation(kind, b"unsubscribe", name);
        match &mut self.held {
            Some(held) => held.confirmations.extend(confirmation),
            None => self.subscriber.outlet.queue_reply(confirmation),
        }
    }

    /// Sends the confirmations.
    pub(crate) fn flush(&self) {
        self.subscriber.outlet.flush();
    }

    fn unregister(&self, kind: Kind, name: &[u8]) {
        let mut names = self.registry.write();
        let Some(Listeners(subscribers)) = names.get_mut(kind).get_mut(name) else { return };
        subscribers.remove(&self.id);
        if subscribers.is_empty() {
            names.get_mut(kind).remove(name);
        }
    }

    fn confirmation(&self, kind: Kind, verb: &[u8], name: Option<&[u8]>) -> Vec<u8> {
        let (mut bytes, protocol) = (Vec::new(), self.subscriber.client().0);
        let mut out = Writer::new(&mut bytes, protocol);
        out.push(3);
        out.bulk([kind.prefix(), verb].concat());
        match name {
            Some(name) => out.bulk(name),
            None => out.null(),
        }
        let ByKind { channels, patterns, shards } = &self.names;
        let left = if kind == Kind::Shard { shards.len() } else { channels.len() + patterns.len() };
        out.integer(count(left));
        bytes
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for kind in Kind::ALL {
            self.names.get(kind).iter().for_each(|name| self.unregister(kind, name));
        }
    }
}
