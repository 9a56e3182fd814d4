//! `PUBLISH`, `SUBSCRIBE`, `PUBSUB` and related commands. Channels belong to no slot. All databases
//! share the channels, except for databases that have their own (R104).
//!
//! `PUBSUB` counts the whole cluster. Cluster clients sum the replies of all nodes, so a replica
//! reports no subscribers to them (R163).

use std::iter;

use access::Need;
use resp::{Arg, Writer};

use super::cluster::is_at_replica;
use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{Fast, Loading, NoScript, PubSub, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::{Keys, Session};
use crate::command::{Command, command};
use crate::connection::permissions::{check_channel, check_own_channels};
use crate::connection::session::Context;
use crate::events::channels::is_for_events;
use crate::peers::sentinel::receives_master_changes;
use crate::pubsub::envelope::NO_COUNT;
use crate::pubsub::subscriptions::Kind::{self, Channel, Pattern, Shard};
use crate::pubsub::subscriptions::{Subscriptions, subscription_len};
use crate::queries::Inquiry;
use crate::run_state::keyspace::Keyspace;
use crate::sentinel::channels::is_for_sentinels;
use crate::tracking::INVALIDATIONS_CHANNEL;

/// The flags of commands that change subscriptions.
const LISTENS: &[Flag] = &[Flag::ForSubscribers];

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("psubscribe", -2, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| subscribe(call, cx, Pattern)), Group::PubSub.since("2.0.0"), "Listens to the channels that match patterns").with_all(LISTENS),
    command("publish", 3, &[PubSub, Loading, Stale, Fast], (0, 0, 0), Keys(publish), Group::PubSub.since("2.0.0"), "Sends a message to a channel").publishes(Channel),
    command("pubsub|channels", -2, &[PubSub, Loading, Stale], (0, 0, 0), Session(|call, cx, out| client_channels(call, cx, out, Channel)), Group::PubSub.since("2.8.0"), "Lists the channels that have subscribers").query(|view, call, keyspace, out| view.reply(|call, cx, out| channels(call, cx, out, Channel), call, keyspace, out)),
    command("pubsub|numpat", 2, &[PubSub, Loading, Stale], (0, 0, 0), Session(client_numpat), Group::PubSub.since("2.8.0"), "Counts the patterns that have subscribers").query(|view, call, keyspace, out| view.reply(numpat, call, keyspace, out)),
    command("pubsub|numsub", -2, &[PubSub, Loading, Stale], (0, 0, 0), Session(|call, cx, out| client_numsub(call, cx, out, Channel)), Group::PubSub.since("2.8.0"), "Counts the subscribers of channels").query(|view, call, keyspace, out| view.reply(|call, cx, out| numsub(call, cx, out, Channel), call, keyspace, out)),
    command("pubsub|shardchannels", -2, &[PubSub, Loading, Stale], (0, 0, 0), Session(|call, cx, out| client_channels(call, cx, out, Shard)), Group::PubSub.since("7.0.0"), "Lists the shard channels that have subscribers").query(|view, call, keyspace, out| view.reply(|call, cx, out| channels(call, cx, out, Shard), call, keyspace, out)),
    command("pubsub|shardnumsub", -2, &[PubSub, Loading, Stale], (0, 0, 0), Session(|call, cx, out| client_numsub(call, cx, out, Shard)), Group::PubSub.since("7.0.0"), "Counts the subscribers of shard channels").query(|view, call, keyspace, out| view.reply(|call, cx, out| numsub(call, cx, out, Shard), call, keyspace, out)),
    command("punsubscribe", -1, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| unsubscribe(call, cx, Pattern)), Group::PubSub.since("2.0.0"), "Stops listening to patterns").with_all(LISTENS),
    command("spublish", 3, &[PubSub, Loading, Stale, Fast], (0, 0, 0), Keys(publish), Group::PubSub.since("7.0.0"), "Sends a message to a shard channel").publishes(Shard),
    command("ssubscribe", -2, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| subscribe(call, cx, Shard)), Group::PubSub.since("7.0.0"), "Listens to shard channels").with_all(LISTENS),
    command("subscribe", -2, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| subscribe(call, cx, Channel)), Group::PubSub.since("2.0.0"), "Listens to channels").with_all(LISTENS),
    command("sunsubscribe", -1, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| unsubscribe(call, cx, Shard)), Group::PubSub.since("7.0.0"), "Stops listening to shard channels").with_all(LISTENS),
    command("unsubscribe", -1, &[PubSub, NoScript, Loading, Stale], (0, 0, 0), Session(|call, cx, _| unsubscribe(call, cx, Channel)), Group::PubSub.since("2.0.0"), "Stops listening to channels").with_all(LISTENS),
];

/// Maximum number of subscriptions of one kind per connection.
const SUBSCRIPTION_COUNT_MAX: usize = 1 << 20;

/// The number of confirmations that are queued at once. With typical names they take a few
/// kilobytes.
const CONFIRMATION_COUNT_MAX: usize = 64;

impl Call<'_> {
    /// Returns whether the call subscribes or unsubscribes.
    pub(super) fn changes_subscriptions(&self) -> bool {
        self.command.is(Flag::ForSubscribers) && self.command.is(PubSub)
    }
}

/// `PUBLISH` in a transaction or a script. The message is sent after the commit.
fn publish(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let Some(message) = call.as_message() else { unreachable!("its row has the kind") };
    call.cx.check_channel(message.channel)?;
    keyspace.publish(message, Some(out.written_len()))?;
    if call.cx.is_in_script {
        out.integer(keyspace.receiver_count(message)?);
    } else {
        // Write a placeholder: a transaction gets the count after its commit.
        out.raw(NO_COUNT);
    }
    Ok(())
}

/// Changes the connection's subscriptions. The confirmations follow its earlier replies.
pub(super) fn change<T>(cx: &mut Context<'_>, change: impl FnOnce(&mut Subscriptions) -> T) -> T {
    let (session, outlet) = (&mut *cx.session, cx.connection.outlet());
    let subscriptions = session.subscriptions.get_or_insert_with(|| {
        let (id, client) =
            (session.registration.info.id, (session.cx.protocol, session.login.clone()));
        let shared = &session.shared;
        let registry = if session.is_sentinel {
            &shared.sentinel.subscriptions
        } else {
            &shared.subscriptions
        };
        Box::new(Subscriptions::new(registry, (id, outlet), client))
    });
    let outcome = change(subscriptions);
    subscriptions.flush();
    session.follow_subscriptions();
    outcome
}

/// Changes the subscription of each name. Waits for a slow reader between chunks of names, so that
/// the confirmations of a long command need little memory.
fn change_each(
    cx: &mut Context<'_>,
    names: &[impl AsRef<[u8]>],
    change_one: impl Fn(&mut Subscriptions, &[u8]),
) {
    for (index, chunk) in names.chunks(CONFIRMATION_COUNT_MAX).enumerate() {
        if index > 0 {
            cx.connection.settle();
        }
        change(cx, |own| chunk.iter().for_each(|name| change_one(own, name.as_ref())));
    }
}

fn subscribe(call: &Call<'_>, cx: &mut Context<'_>, kind: Kind) -> Outcome<()> {
    let names = call.args_from(1);
    for name in names {
        call.cx.check_channel(name)?;
        // A subscription to keyspace events needs only some read permission, because each event is
        // later checked against the permissions for its key.
        let need = if is_for_events(kind, name) {
            Need::ReadSome
        } else if kind != Shard && is_for_sentinels(name) {
            Need::Login
        } else {
            if **name != *INVALIDATIONS_CHANNEL {
                check_own_channels(&cx.session.login, call)?;
            }
            Need::Read(kind.literal_part(name))
        };
        check_channel(&cx.session.login, need)?;
    }
    let old_count = cx.session.subscriptions.as_ref().map_or(0, |own| own.names(kind).len());
    if old_count + names.len() > SUBSCRIPTION_COUNT_MAX {
        return Err(
            format!("ERR a connection has at most {SUBSCRIPTION_COUNT_MAX} subscriptions").into()
        );
    }
    if names.iter().any(|name| receives_master_changes(kind, name)) {
        // Look up the current master now, so that later changes are announced.
        cx.servers().exchange().look_up_masters(&[]);
    }
    let budget = cx.session.client_budget();
    let len = names.iter().map(|name| subscription_len(name)).sum();
    change(cx, |own| own.claim.grow(len, &budget))?;
    change_each(cx, names, |own, name| own.add(kind, name, call.cx.subscribing_database()));
    Ok(())
}

fn unsubscribe(call: &Call<'_>, cx: &mut Context<'_>, kind: Kind) -> Outcome<()> {
    let remove = |own: &mut Subscriptions, name: &[u8]| own.remove(kind, Some(name));
    match call.args_from(1) {
        [] => {
            let names = Vec::from_iter(change(cx, |own| own.names(kind).clone()));
            if names.is_empty() {
                change(cx, |own| own.remove(kind, None));
            }
            change_each(cx, &names, remove);
        }
        names => change_each(cx, names, remove),
    }
    Ok(())
}

/// Reserves memory for the names of all subscriptions, and returns the servers to ask for them.
fn listing<'c>(cx: &'c mut Context<'_>) -> Outcome<Inquiry<'c>> {
    cx.reserve(cx.session.shared.client_held_len())?;
    Ok(cx.inquiry())
}

/// `PUBSUB CHANNELS` outside scripts and transactions.
fn client_channels(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    if is_at_replica(cx) {
        out.array(0);
        return Ok(());
    }
    channels(call, &listing(cx)?, out, kind)
}

/// `PUBSUB NUMPAT` outside scripts and transactions.
fn client_numpat(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if is_at_replica(cx) {
        out.integer(0);
        return Ok(());
    }
    numpat(call, &listing(cx)?, out)
}

/// `PUBSUB NUMSUB` outside scripts and transactions.
fn client_numsub(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
    kind: Kind,
) -> Outcome<()> {
    if is_at_replica(cx) {
        write_counts(call.args_from(1), iter::repeat(0), out);
        return Ok(());
    }
    numsub(call, &cx.inquiry(), out, kind)
}

/// `PUBSUB CHANNELS [pattern]`. Omits the channels that the user may not read.
fn channels(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>, kind: Kind) -> Outcome<()> {
    let pattern = match call.args_from(1) {
        [] => &b"*"[..],
        [pattern] => pattern,
        _ => return Err(call.wrong_subcommand()),
    };
    call.cx.check_channel(pattern)?;
    let mut names = cx.servers.exchange().names(call.cx.channel_space(kind), pattern);
    names.retain(|name| cx.may_read(name));
    out.array(names.len());
    names.iter().for_each(|name| out.bulk(name));
    Ok(())
}

fn numpat(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(cx.servers.exchange().names(call.cx.channel_space(Pattern), b"*").len()));
    Ok(())
}

fn numsub(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>, kind: Kind) -> Outcome<()> {
    let names = call.args_from(1);
    if let Some(login) = cx.login {
        names.iter().try_for_each(|name| check_channel(login, Need::Read(name)))?;
    }
    let space = call.cx.channel_space(kind);
    write_counts(names, cx.servers.exchange().subscriber_counts(space, names), out);
    Ok(())
}

fn write_counts(names: &[Arg<'_>], counts: impl IntoIterator<Item = i64>, out: &mut Writer<'_>) {
    out.array(2 * names.len());
    for (name, count) in names.iter().zip(counts) {
        out.bulk(name);
        out.integer(count);
    }
}
