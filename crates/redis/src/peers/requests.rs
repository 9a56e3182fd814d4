//! What a server asks all others through the [`Exchange`], besides pub/sub. All need format level 5.
//!
//! | request | answer: an array of |
//! |---|---|
//! | `candidate` | the server as a [candidate](super::master::Candidate), once it takes clients |
//! | `key-counts <server> { <keys> <expiring keys> } …` | nothing |
//! | `receivers { <kind> <channel> } …` | how many subscribers a message would reach, for each channel |
//! | `subscriptions` | the kind, the name and the number of subscribers, for each name |
//! | `client-list <filter> …` | one text with the lines of its clients |
//! | `client-kill <filter> …`, `client-unblock <id> [reason]`, `script-kill` | how many it has ended |
//! | `addresses` | from format level 8 on: one text with where clients reach the server |
//! | `password-counts <digest> …` | from format level 8 on: how many connections each password has |
//! | `within <reach> <request>` | from format level 8 on: the answer about the clients within that [`Reach`] |

use resp::{Arg, Reply, Writer};

use super::receivers::SubscriptionList;
use crate::call::count;
use crate::commands::client;
use crate::connection::reach::{Reach, WITHIN};
use crate::pubsub::exchange::{Exchange, add_up, items_of};
use crate::pubsub::space::ChannelSpace;
use crate::script::kill_long_runs;
use crate::shared::Shared;

pub(crate) const ADDRESSES: &[u8] = b"addresses";
pub(super) const CANDIDATE: &[u8] = b"candidate";
pub(super) const KEY_COUNTS: &[u8] = b"key-counts";
pub(super) const RECEIVERS: &[u8] = b"receivers";
pub(super) const SUBSCRIPTIONS: &[u8] = b"subscriptions";
pub(crate) const CLIENT_LIST: &[u8] = b"client-list";
pub(crate) const CLIENT_KILL: &[u8] = b"client-kill";
pub(crate) const CLIENT_UNBLOCK: &[u8] = b"client-unblock";
pub(crate) const PASSWORD_COUNTS: &[u8] = b"password-counts";
pub(crate) const SCRIPT_KILL: &[u8] = b"script-kill";

impl Exchange {
    /// Returns the answers of the other servers that come in time.
    pub(super) fn ask_peers(&self, name: &[u8], args: &[Arg<'_>]) -> Vec<Vec<u8>> {
        let words: Vec<_> = [name].into_iter().chain(args.iter().map(|arg| &**arg)).collect();
        let have_messages = false;
        self.peers.broadcast(&words, have_messages)
    }

    /// Returns the sum of the numbers that the other servers answer.
    pub(crate) fn sum_of_peers(&self, name: &[u8], args: &[Arg<'_>]) -> i64 {
        add_up(vec![0], &self.ask_peers(name, args)).into_iter().sum()
    }

    /// Adds the numbers that the other servers answer to `own`, each to the one in its place.
    pub(crate) fn add_peers(&self, own: Vec<i64>, name: &[u8], args: &[Arg<'_>]) -> Vec<i64> {
        add_up(own, &self.ask_peers(name, args))
    }

    /// Returns the texts that the other servers answer.
    pub(crate) fn texts_of_peers(&self, name: &[u8], args: &[Arg<'_>]) -> Vec<String> {
        let text_of = |answer: &Vec<u8>| match items_of(answer)[..] {
            [Reply::Bulk(text)] => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        };
        self.ask_peers(name, args).iter().filter_map(text_of).collect()
    }
}

impl Shared {
    /// Writes the answer to a request. Writes nothing and returns `None` if it has none.
    pub(crate) fn answer_peer(
        &self,
        name: &[u8],
        args: &[Arg<'_>],
        out: &mut Writer<'_>,
    ) -> Option<()> {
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
            PASSWORD_COUNTS => write_counts(&self.applications.password_counts(args), out),
            SCRIPT_KILL => write_counts(&[kill_long_runs(&reach)], out),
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
