//! Answers the requests that other servers broadcast. `peers/exchange.rs` and `peers/requests.rs`
//! list the requests.

use records::questions::ClientsQuestion;
use resp::{Arg, Protocol, Writer};

use crate::base::digits::count;
use crate::connection::reach::Reach;
use crate::peers::exchange::has_messages;
use crate::peers::receivers::SubscriptionList;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::Message;
use crate::server_commands::client;
use crate::shared::Shared;

impl Shared {
    /// Handles another server's broadcast, and returns the answer. After a gap in that server's
    /// messages all subscribers are disconnected, so that none waits for a lost message (R56).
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
        if self.answer(words, &Reach::All, &mut out).is_none() {
            out.array(0);
        }
        answer
    }

    /// Handles a broadcast from a server that is *behind the fence*: it has not confirmed a change
    /// of the settings in time, and its connections may use settings as old as `revision` (R177).
    /// Its questions get empty answers. Its published messages are delivered, except to
    /// applications that have ended their connections since that revision.
    pub fn handle_broadcast_from_behind_fence(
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
        write_integers(&counts, &mut Writer::new(&mut answer, Protocol::Resp2));
        answer
    }

    /// Writes the answer to a question about the clients within `reach`. Writes nothing and returns
    /// `None` if there is no answer.
    fn answer(&self, words: &[Arg<'_>], reach: &Reach, out: &mut Writer<'_>) -> Option<()> {
        let (question, args) = ClientsQuestion::split(words)?;
        match question {
            // A wrapped question never has `Reach::All`, so this refuses a second level of
            // wrapping, and the recursion is bounded.
            ClientsQuestion::Within if *reach != Reach::All => return None,
            ClientsQuestion::Within => {
                let (reach, words) = args.split_first()?;
                self.answer(words, &Reach::of_word(reach)?, out)?;
            }
            ClientsQuestion::Publish => {
                let messages = args.as_chunks().0.iter().map(|[space, channel, payload]| {
                    Some(Message { space: ChannelSpace::of_word(space)?, channel, payload })
                });
                write_integers(&self.deliver(&messages.collect::<Option<Vec<_>>>()?), out);
            }
            ClientsQuestion::SubscriberCounts => {
                let (space, names) = args.split_first()?;
                write_integers(&self.subscriber_counts(ChannelSpace::of_word(space)?, names), out);
            }
            ClientsQuestion::SubscribedNames => {
                let [space, pattern] = args else { return None };
                let names = self.subscriptions.names(ChannelSpace::of_word(space)?, pattern);
                out.array(names.len());
                names.iter().for_each(|name| out.bulk(name));
            }
            ClientsQuestion::Candidate => write_text(&self.candidate()?.to_text(), out),
            ClientsQuestion::Addresses => write_text(&self.addresses_text()?, out),
            ClientsQuestion::KeyCounts => {
                self.key_counts.take_report(args)?;
                out.array(0);
            }
            ClientsQuestion::Receivers => {
                let counts = args.as_chunks().0.iter().map(|[space, channel]| {
                    Some(self.subscriptions.receiver_count(ChannelSpace::of_word(space)?, channel))
                });
                write_counts(&counts.collect::<Option<Vec<_>>>()?, out);
            }
            ClientsQuestion::Subscriptions => {
                let space = ChannelSpace::of_word(args.first().map_or(b"", |word| word))?;
                SubscriptionList::of(&self.subscriptions, space.databases).write(out);
            }
            ClientsQuestion::ClientList => {
                write_text(&client::list_here(self, reach, args).ok()?, out)
            }
            ClientsQuestion::ClientKill => {
                write_counts(&[client::kill_for_peer(self, reach, args).ok()?], out)
            }
            ClientsQuestion::ClientUnblock => {
                write_counts(&[client::unblock_here(self, reach, args).ok()?.into()], out)
            }
            ClientsQuestion::CursorRead => self.cursors.read_for_peer(args, out)?,
            ClientsQuestion::CursorDelete => {
                write_counts(&[self.cursors.delete_for_peer(args)?.into()], out)
            }
            ClientsQuestion::PasswordCounts => {
                write_counts(&self.applications.password_counts(args), out)
            }
            ClientsQuestion::ScriptKill => write_counts(&[reach.kill_long_runs()], out),
        }
        Some(())
    }
}

fn write_text(text: &str, out: &mut Writer<'_>) {
    out.array(1);
    out.bulk(text);
}

fn write_integers(numbers: &[i64], out: &mut Writer<'_>) {
    out.array(numbers.len());
    numbers.iter().for_each(|number| out.integer(*number));
}

fn write_counts(counts: &[usize], out: &mut Writer<'_>) {
    out.array(counts.len());
    for number in counts {
        out.integer(count(*number));
    }
}
