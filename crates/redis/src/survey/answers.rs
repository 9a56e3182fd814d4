//! The questions of a request, and how the client's server answers them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError};

use access::Login;
use resp::{Protocol, Writer};

use super::listing::{Filter, Listing};
use crate::call::{Call, Failure, Outcome};
use crate::command::Run;
use crate::commands::all_keys::{PAGE_COUNT, walk};
use crate::connection::session::Context;
use crate::memory_limits::check_request;
use crate::peers::receivers::{Name, SubscriptionList};

/// Most bytes of a survey: as much as a script's own memory.
const LEN_MAX: usize = 256 << 20;

/// What a key or a page takes besides its bytes.
pub(super) const ITEM_HEAD_LEN: usize = 64;

/// What a question counts besides its bytes. Each goes to all servers, so this limits their number.
const QUESTION_HEAD_LEN: usize = 16 << 10;

/// How often the channels of one request are counted by name. If it then has still other ones, all
/// subscriptions are fetched, which costs more.
const CHANNEL_ROUND_COUNT_MAX: usize = 2;

/// What a run wants to know.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Question {
    KeyCount { database: u8 },
    Keys(Filter),
    Scan { filter: Filter, cursor: u64, count: usize },
    Reply(Wording),
}

/// Channels whose subscribers a run wants to count. They are all fetched together.
pub(super) type Channels = BTreeSet<Name>;

/// Questions, each with the first call that has asked it.
pub(super) type Questions = BTreeMap<Question, Call<'static>>;

/// A call whose reply does not depend on the request's changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Wording {
    args: Vec<Vec<u8>>,
    is_resp3: bool,
}

impl Wording {
    pub(super) fn of(call: &Call<'_>) -> Self {
        let args = call.args.iter().map(|arg| arg.to_vec()).collect();
        Self { args, is_resp3: call.protocol() == Protocol::Resp3 }
    }
}

/// The bytes that a survey has taken.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Budget {
    pub(super) len: usize,
}

impl Budget {
    pub(super) fn take(&mut self, len: usize) -> Outcome<()> {
        self.len += len;
        if self.len > LEN_MAX {
            let text =
                "ERR this request lists too many keys or channels; use one step of SCAN in each";
            return Err(text.into());
        }
        check_request(self.len)
    }

    pub(super) fn take_question(&mut self, call: &Call<'_>) -> Outcome<()> {
        let args_len = call.byte_len() + ITEM_HEAD_LEN * call.args.len();
        self.take(QUESTION_HEAD_LEN + 2 * args_len)
    }
}

/// The answers for one request. They have only what its user may read.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    pub(super) login: Login,
    pub(super) key_counts: BTreeMap<u8, usize>,
    pub(super) keys: BTreeMap<Filter, Vec<Vec<u8>>>,
    pub(super) listings: BTreeMap<Filter, Listing>,
    pub(super) replies: BTreeMap<Wording, Outcome<Vec<u8>>>,
    receiver_counts: BTreeMap<Name, i64>,
    subscriptions: Option<SubscriptionList>,
    channel_round_count: usize,
    pub(super) budget: Budget,
    /// What the last run has lacked.
    questions: Arc<Mutex<(Questions, Channels)>>,
}

impl Survey {
    pub(super) fn new(login: Login) -> Self {
        Self {
            login,
            key_counts: BTreeMap::new(),
            keys: BTreeMap::new(),
            listings: BTreeMap::new(),
            replies: BTreeMap::new(),
            receiver_counts: BTreeMap::new(),
            subscriptions: None,
            channel_round_count: 0,
            budget: Budget::default(),
            questions: Arc::default(),
        }
    }

    /// Returns whether a run of so many commands may go through too many keys for the server's lock.
    pub(crate) fn is_long_for(&self, call_count: usize) -> bool {
        /// So many keys take some milliseconds.
        const SHORT_KEY_COUNT_MAX: usize = 20_000;
        (self.budget.len / ITEM_HEAD_LEN + call_count) * call_count > SHORT_KEY_COUNT_MAX
    }

    pub(super) fn set_questions(&self, questions: Questions, channels: Channels) {
        *self.questions.lock().unwrap_or_else(PoisonError::into_inner) = (questions, channels);
    }

    pub(super) fn take_questions(&self) -> (Questions, Channels) {
        std::mem::take(&mut self.questions.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns how many subscribers a message would reach, if that is known.
    pub(super) fn receiver_count(&self, channel: &Name) -> Option<i64> {
        let listed = || Some(self.subscriptions.as_ref()?.receiver_count(channel));
        self.receiver_counts.get(channel).copied().or_else(listed)
    }

    /// Counts the subscribers of channels at all servers.
    pub(super) fn fetch_counts(&mut self, channels: Channels, cx: &Context<'_>) -> Outcome<()> {
        let len_of = |(_, name): &Name| ITEM_HEAD_LEN + name.len();
        if self.channel_round_count == CHANNEL_ROUND_COUNT_MAX {
            let list = self.subscriptions.insert(cx.server.exchange().list_subscriptions());
            self.budget.take(list.names().map(len_of).sum())?;
        }
        // A list may be incomplete, so these channels are counted by name as well.
        self.budget.take(channels.iter().map(len_of).sum())?;
        self.channel_round_count += 1;
        let channels = Vec::from_iter(channels);
        let counts = cx.server.exchange().receiver_counts(&channels);
        self.receiver_counts.extend(channels.into_iter().zip(counts));
        Ok(())
    }

    /// Asks the servers, and keeps their answer.
    pub(super) fn fetch(
        &mut self,
        question: Question,
        call: &Call<'_>,
        cx: &mut Context<'_>,
    ) -> Outcome<()> {
        self.budget.take_question(call)?;
        match question {
            Question::KeyCount { database } => {
                self.key_counts.insert(database, cx.server.key_count(database)?);
            }
            Question::Keys(filter) => {
                let keys = self.fetch_keys(&filter, cx)?;
                self.keys.insert(filter, keys);
            }
            Question::Scan { filter, cursor, count } => {
                let listing = self.listings.entry(filter.clone()).or_insert(Listing::new(filter));
                listing.extend(cursor, count, call, cx, &mut self.budget)?;
            }
            Question::Reply(wording) => {
                let Run::Session(run) = call.command.run else { return Err(Failure::SYNTAX) };
                let mut reply = Vec::new();
                let ran = run(call, cx, &mut Writer::new(&mut reply, call.protocol()));
                self.budget.take(reply.len())?;
                self.replies.insert(wording, ran.map(|()| reply));
            }
        }
        Ok(())
    }

    fn fetch_keys(&mut self, filter: &Filter, cx: &mut Context<'_>) -> Outcome<Vec<Vec<u8>>> {
        let mut found = Vec::new();
        let mut taken = Ok(());
        walk(cx, (filter.database, 0, PAGE_COUNT), |mut page, _| {
            page.keys.retain(|key| filter.matches(key));
            taken = self.budget.take(page.keys.iter().map(|key| ITEM_HEAD_LEN + key.len()).sum());
            found.append(&mut page.keys);
            if taken.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        taken.map(|()| found)
    }
}
