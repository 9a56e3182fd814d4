//! The requests other than pub/sub that a server broadcasts through the [`Exchange`].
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

use records::questions::ClientsQuestion;
use resp::{Arg, Reply};

use crate::peers::exchange::{Exchange, add_up, items_of};

impl Exchange {
    /// Broadcasts a question to the other servers, and returns the answers that arrive in time.
    pub(crate) fn ask_peers(&self, question: ClientsQuestion, args: &[Arg<'_>]) -> Vec<Vec<u8>> {
        let words: Vec<_> =
            [question.word()].into_iter().chain(args.iter().map(|arg| &**arg)).collect();
        let have_messages = false;
        self.peers.broadcast(&words, have_messages)
    }

    /// Returns the sum of the numbers that the other servers answer.
    pub(crate) fn sum_of_peers(&self, question: ClientsQuestion, args: &[Arg<'_>]) -> i64 {
        add_up(vec![0], &self.ask_peers(question, args)).into_iter().sum()
    }

    /// Adds the numbers that the other servers answer to `own`, element by element.
    pub(crate) fn add_peers(
        &self,
        own: Vec<i64>,
        question: ClientsQuestion,
        args: &[Arg<'_>],
    ) -> Vec<i64> {
        add_up(own, &self.ask_peers(question, args))
    }

    /// Returns the texts that the other servers answer.
    pub(crate) fn texts_of_peers(
        &self,
        question: ClientsQuestion,
        args: &[Arg<'_>],
    ) -> Vec<String> {
        let text_of = |answer: &Vec<u8>| match items_of(answer)[..] {
            [Reply::Bulk(text)] => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        };
        self.ask_peers(question, args).iter().filter_map(text_of).collect()
    }
}
