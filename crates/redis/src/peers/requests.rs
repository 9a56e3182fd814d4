//! What a server asks all others through the [`Exchange`], besides pub/sub.
//!
//! | request | answer: an array of |
//! |---|---|
//! | `candidate` | the server as a [candidate](crate::sentinel::master::Candidate), once it takes clients |
//! | `key-counts <server> { <keys> <expiring keys> } …` | nothing |
//! | `receivers { <kind> <channel> } …` | how many subscribers a message would reach, for each channel |
//! | `subscriptions` | the kind, the name and the number of subscribers, for each name |
//! | `client-list <filter> …` | one text with the lines of its clients |
//! | `client-kill <filter> …`, `client-unblock <id> [reason]`, `script-kill` | how many it has ended |
//! | `addresses` | one text with where clients reach the server |
//! | `password-counts <digest> …` | how many connections each password has |
//! | `cursor-read <cursor> …` | the next [page](crate::cursors::routing) of a cursor, if it has that |
//! | `cursor-delete <cursor>` | how many it has deleted |
//! | `within <reach> <request>` | the answer about the clients within that [`Reach`](crate::connection::reach::Reach) |

use resp::{Arg, Reply};

use crate::peers::exchange::{Exchange, add_up, items_of};

pub(crate) const ADDRESSES: &[u8] = b"addresses";
pub(crate) const CANDIDATE: &[u8] = b"candidate";
pub(crate) const KEY_COUNTS: &[u8] = b"key-counts";
pub(crate) const RECEIVERS: &[u8] = b"receivers";
pub(crate) const SUBSCRIPTIONS: &[u8] = b"subscriptions";
pub(crate) const CLIENT_LIST: &[u8] = b"client-list";
pub(crate) const CLIENT_KILL: &[u8] = b"client-kill";
pub(crate) const CLIENT_UNBLOCK: &[u8] = b"client-unblock";
pub(crate) const CURSOR_DELETE: &[u8] = b"cursor-delete";
pub(crate) const CURSOR_READ: &[u8] = b"cursor-read";
pub(crate) const PASSWORD_COUNTS: &[u8] = b"password-counts";
pub(crate) const SCRIPT_KILL: &[u8] = b"script-kill";

impl Exchange {
    /// Returns the answers of the other servers that come in time.
    pub(crate) fn ask_peers(&self, name: &[u8], args: &[Arg<'_>]) -> Vec<Vec<u8>> {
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
