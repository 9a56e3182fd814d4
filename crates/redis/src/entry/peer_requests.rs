//! Answers what another server has sent to all. `peers/exchange.rs` and `peers/requests.rs` list
//! the requests.

use resp::{Arg, Protocol, Writer};

use crate::base::digits::count;
use crate::connection::reach::{Reach, WITHIN};
use crate::peers::exchange::{COUNT, NAMES, PUBLISH, has_messages};
use crate::peers::receivers::SubscriptionList;
use crate::peers::requests::{
    ADDRESSES, CANDIDATE, CLIENT_KILL, CLIENT_LIST, CLIENT_UNBLOCK, CURSOR_DELETE, CURSOR_READ,
    KEY_COUNTS, PASSWORD_COUNTS, RECEIVERS, SCRIPT_KILL, SUBSCRIPTIONS,
};
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::Message;
use crate::server_commands::client;
use crate::shared::Shared;

impl Shared {
    /// Takes what another server has sent to all, and returns the answer. After a gap in its
    /// messages all subscribers are disconnected, so that none waits for one of them (R56).
    pub fn hear(&self, has_gap: bool, hints: &[Arg<'_>], words: &[Arg<'_>]) -> Vec<u8> {
        let has_gap = has_gap && !mutant!("subscribers kept after a gap");
        if has_gap && let count @ 1.. = self.subscriptions.disconnect(|_, _| true, |_| true) {
            log::warn!(
                "disconnected {count} subscribers, because messages of another server were lost"
            );
        }
        hints.iter().for_each(|name| self.blocked.hint(name));
        let mut answer = Vec::new();
        let mut out = Writer::new(&mut answer, Protocol::Resp2);
        if self.answer(words, &mut out).is_none() {
            out.array(0);
        }
        answer
    }

    /// Takes what a server behind the fence has sent to all, whose connections go by `revision` or
    /// a later one (R177). Its questions get empty answers. Its messages are delivered, except to
    /// applications that have ended their connections since.
    pub fn hear_from_behind_fence(
        &self,
        revision: u64,
        has_gap: bool,
        words: &[Arg<'_>],
    ) -> Vec<u8> {
        let nothing = self.hear(has_gap, &[], &[]);
        let Some(messages) = words.get(1..).filter(|_| has_messages(words)) else { return nothing };
        let deliver = |[space, channel, payload]: &[Arg<'_>; 3]| match ChannelSpace::of_word(space)
        {
            Some(space) if !self.applications.has_newer_owner(space.databases, revision) => {
                self.deliver(&[Message { space, channel, payload }]).into_iter().sum()
            }
            _ => 0,
        };
        let counts: Vec<i64> = messages.as_chunks().0.iter().map(deliver).collect();
        let mut answer = Vec::new();
        let mut out = Writer::new(&mut answer, Protocol::Resp2);
        out.array(counts.len());
        counts.into_iter().for_each(|count| out.integer(count));
        answer
    }

    fn answer(&self, words: &[Arg<'_>], out: &mut Writer<'_>) -> Option<()> {
        let (verb, rest) = words.split_first()?;
        let counts = match (&**verb, rest) {
            (PUBLISH, _) => {
                let messages = rest.as_chunks().0.iter().map(|[space, channel, payload]| {
                    Some(Message { space: ChannelSpace::of_word(space)?, channel, payload })
                });
                self.deliver(&messages.collect::<Option<Vec<_>>>()?)
            }
            (COUNT, [space, names @ ..]) => {
                self.subscriber_counts(ChannelSpace::of_word(space)?, names)
            }
            (NAMES, [space, pattern]) => {
                let names = self.subscriptions.names(ChannelSpace::of_word(space)?, pattern);
                out.array(names.len());
                names.iter().for_each(|name| out.bulk(name));
                return Some(());
            }
            _ => return self.answer_peer(verb, rest, out),
        };
        out.array(counts.len());
        counts.into_iter().for_each(|count| out.integer(count));
        Some(())
    }

    /// Writes the answer to a request. Writes nothing and returns `None` if it has none.
    fn answer_peer(&self, name: &[u8], args: &[Arg<'_>], out: &mut Writer<'_>) -> Option<()> {
        let (reach, name, args) = match (name, args) {
            (WITHIN, [reach, name, args @ ..]) => (Reach::of_word(reach)?, &**name, args),
            _ => (Reach::All, name, args),
        };
        match name {
            CANDIDATE => write_text(&self.candidate()?.to_text(), out),
            ADDRESSES => write_text(&self.addresses_text()?, out),
            KEY_COUNTS => {
                self.key_counts.take_report(args)?;
                out.array(0);
            }
            RECEIVERS => {
                let counts = args.as_chunks().0.iter().map(|[space, channel]| {
                    Some(self.subscriptions.receiver_count(ChannelSpace::of_word(space)?, channel))
                });
                write_counts(&counts.collect::<Option<Vec<_>>>()?, out);
            }
            SUBSCRIPTIONS => {
                let space = ChannelSpace::of_word(args.first().map_or(b"", |word| word))?;
                SubscriptionList::of(&self.subscriptions, space.databases).write(out);
            }
            CLIENT_LIST => write_text(&client::list_here(self, &reach, args).ok()?, out),
            CLIENT_KILL => write_counts(&[client::kill_for_peer(self, &reach, args).ok()?], out),
            CLIENT_UNBLOCK => {
                write_counts(&[client::unblock_here(self, &reach, args).ok()?.into()], out)
            }
            CURSOR_READ => self.cursors.read_for_peer(args, out)?,
            CURSOR_DELETE => write_counts(&[self.cursors.delete_for_peer(args)?.into()], out),
            PASSWORD_COUNTS => write_counts(&self.applications.password_counts(args), out),
            SCRIPT_KILL => write_counts(&[reach.kill_long_runs()], out),
            _ => return None,
        }
        Some(())
    }
}

fn write_text(text: &str, out: &mut Writer<'_>) {
    out.array(1);
    out.bulk(text);
}

fn write_counts(counts: &[usize], out: &mut Writer<'_>) {
    out.array(counts.len());
    for number in counts {
        out.integer(count(*number));
    }
}
