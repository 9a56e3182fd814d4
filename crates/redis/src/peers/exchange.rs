//! Broadcasts pub/sub messages to all servers, and asks all servers about their subscribers. Also
//! broadcasts *hints*, which tell blocked clients that a key may be ready.
//!
//! | what a server sends to all others | their answers |
//! |---|---|
//! | `publish { <space> <channel> <payload> } …` | an array: how many subscribers each message has reached |
//! | `count <space> <name> …` | an array: how many subscribers each name has |
//! | `names <space> <pattern>` | an array of the matching names that have subscribers |

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use records::questions::ClientsQuestion;
use resp::{Arg, Reply, read_reply};

use crate::base::digits::count;
use crate::call::Call;
use crate::pubsub::envelope::Envelope;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::Message;
use crate::shared::Shared;

/// The other servers.
pub trait Peers: fmt::Debug + Send + Sync {
    /// Sends these words to all other servers, where each must [hear](Shared::hear) them. Returns
    /// the answers that arrive in time.
    fn broadcast(&self, words: &[&[u8]], have_messages: bool) -> Vec<Vec<u8>>;

    /// Tells every other server soon that the key with this name is ready. Does not block.
    fn hint(&self, name: &[u8]);
}

/// A server's access to the subscribers and blocked clients of all servers.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub(crate) shared: Arc<Shared>,
    pub(crate) peers: Arc<dyn Peers>,
}

/// Returns whether the words of a broadcast are clients' messages.
#[must_use]
pub fn has_messages(words: &[Arg<'_>]) -> bool {
    words.first().is_some_and(|verb| **verb == *ClientsQuestion::Publish.word())
}

pub(crate) fn items_of(answer: &[u8]) -> Vec<Reply<'_>> {
    if let Ok(Some((Reply::Array(items), _))) = read_reply(answer) { items } else { Vec::new() }
}

/// Adds the numbers in each answer to `sums`.
pub(crate) fn add_up(mut sums: Vec<i64>, answers: &[Vec<u8>]) -> Vec<i64> {
    for answer in answers {
        for (sum, item) in sums.iter_mut().zip(items_of(answer)) {
            *sum = sum.saturating_add(if let Reply::Integer(count) = item { count } else { 0 });
        }
    }
    sums
}

impl Exchange {
    /// Creates a server's exchange.
    #[must_use]
    pub fn new(shared: &Arc<Shared>, peers: impl Peers + 'static) -> Self {
        Self { shared: Arc::clone(shared), peers: Arc::new(peers) }
    }

    /// Executes calls that were [accepted as messages](crate::Accepted::Message), and returns how
    /// many subscribers each message reached.
    pub fn publish<'c>(&self, calls: impl Iterator<Item = &'c Call<'c>>) -> Vec<i64> {
        self.send(&calls.filter_map(Call::as_message).collect::<Vec<_>>())
    }

    /// Unwraps the final reply to a request: sends the messages and hints that its envelope
    /// carries, and returns the reply for the client. `await_commit` waits until the request's
    /// changes are durable, and returns `false` if they are not.
    #[inline]
    pub fn open<'r>(
        &self,
        reply: Cow<'r, [u8]>,
        await_commit: impl FnOnce() -> bool,
    ) -> Cow<'r, [u8]> {
        let opened = match &reply {
            Cow::Borrowed(bytes) => {
                Envelope::open(bytes).map(|it| self.announce(&it, await_commit))
            }
            Cow::Owned(bytes) => {
                Envelope::open(bytes).map(|it| self.announce(&it, await_commit).into_owned().into())
            }
        };
        opened.unwrap_or(reply)
    }

    /// Sends an envelope's hints and messages, and returns its reply.
    fn announce<'r>(
        &self,
        envelope: &Envelope<'r>,
        await_commit: impl FnOnce() -> bool,
    ) -> Cow<'r, [u8]> {
        for name in &envelope.names {
            self.shared.blocked.hint(name);
            self.peers.hint(name);
        }
        let is_sent = !envelope.messages.is_empty()
            && (mutant!("a message sent before its commit") || await_commit());
        if is_sent {
            envelope.reply_with(self.send(&envelope.messages)).into()
        } else {
            envelope.reply.into()
        }
    }

    fn send(&self, messages: &[Message<'_>]) -> Vec<i64> {
        let spaces: Vec<_> = messages.iter().map(|it| it.space.to_word()).collect();
        let words =
            messages.iter().zip(&spaces).flat_map(|(it, space)| [&**space, it.channel, it.payload]);
        let own = self.shared.deliver(messages);
        let words: Vec<_> = [ClientsQuestion::Publish.word()].into_iter().chain(words).collect();
        add_up(own, &self.peers.broadcast(&words, true))
    }

    /// Returns how many subscribers each name has.
    pub(crate) fn subscriber_counts(&self, space: ChannelSpace, names: &[Arg<'_>]) -> Vec<i64> {
        let word = space.to_word();
        let question = ClientsQuestion::SubscriberCounts.word();
        let words = [question, &*word].into_iter().chain(names.iter().map(|name| &**name));
        let answers = self.peers.broadcast(&words.collect::<Vec<_>>(), false);
        add_up(self.shared.subscriber_counts(space, names), &answers)
    }

    /// Returns the names that have subscribers and match a pattern.
    pub(crate) fn names(&self, space: ChannelSpace, pattern: &[u8]) -> BTreeSet<Vec<u8>> {
        let answers =
            self.ask_peers(ClientsQuestion::SubscribedNames, &[space.to_word(), pattern.into()]);
        let items = answers.iter().flat_map(|answer| items_of(answer));
        let theirs = items.filter_map(|it| if let Reply::Bulk(it) = it { Some(it) } else { None });
        theirs.map(<[u8]>::to_vec).chain(self.shared.subscriptions.names(space, pattern)).collect()
    }
}

impl Shared {
    /// Sends clients' messages to this server's subscribers, and returns how many each has reached.
    pub(crate) fn deliver(&self, messages: &[Message<'_>]) -> Vec<i64> {
        let own = self.applications.own_channels();
        self.subscriptions.deliver(messages, own, |message| !self.is_announcement(message))
    }

    pub(crate) fn subscriber_counts(&self, space: ChannelSpace, names: &[Arg<'_>]) -> Vec<i64> {
        names.iter().map(|name| count(self.subscriptions.subscriber_count(space, name))).collect()
    }
}
