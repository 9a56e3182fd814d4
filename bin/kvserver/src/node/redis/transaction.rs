//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`.

use std::sync::Arc;

use net::Replies;
use resp::Writer;

use super::super::unsynced_replies::{UnsyncedReplies, Waiting};
use super::alone::Watched;
use super::redis_session::RedisSession;
use super::replies::{UNKNOWN, error_reply};
use super::scripts::run_without_keys;
use super::transaction_state::{CALLS_LEN_MAX, Transaction};
use crate::redis::call::{Call, Failure, Keyspace, Kind, Verb};
use crate::redis::command_rights::{check, check_key, execute_as};
use crate::redis::one_slot::{Step, Used};

impl RedisSession {
    pub(super) fn answer_transaction(
        &mut self,
        verb: Verb,
        call: &Call<'_>,
        replies: &mut Replies,
    ) {
        let is_begun = self.transaction.calls.is_some();
        let error = match verb {
            Verb::Multi if is_begun => "ERR MULTI calls can not be nested",
            Verb::Watch if is_begun => "ERR WATCH inside MULTI is not allowed",
            Verb::Exec if !is_begun => "ERR EXEC without MULTI",
            Verb::Discard if !is_begun => "ERR DISCARD without MULTI",
            Verb::Exec => return self.exec(replies),
            Verb::Multi => {
                self.transaction.calls = Some(Vec::new());
                return self.writer(replies).simple("OK");
            }
            Verb::Watch if !self.node.is_standalone() => return self.watch_versions(call, replies),
            Verb::Watch => {
                let keys = call.args_from(1).iter();
                self.transaction.watched.extend(keys.map(|key| self.node.watch(key)));
                return self.writer(replies).simple("OK");
            }
            Verb::Discard => {
                self.transaction = Transaction::default();
                return self.writer(replies).simple("OK");
            }
            _ => {
                self.transaction.watched.clear();
                self.transaction.versions.clear();
                return self.writer(replies).simple("OK");
            }
        };
        self.writer(replies).error(error);
    }

    fn exec(&mut self, replies: &mut Replies) {
        let transaction = std::mem::take(&mut self.transaction);
        let Transaction { calls, has_error, watched, versions, .. } = transaction;
        if has_error {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return self.writer(replies).error(text);
        }
        // The user's rights may have changed since the commands were queued.
        if let Err(Failure(text)) =
            calls.iter().flatten().try_for_each(|call| check(&self.login, call))
        {
            return self.writer(replies).error(text.as_bytes());
        }
        // What has nothing to do with keys is answered before the machine is locked. Times to live count from now.
        let (cx, mut free_len) = (self.context(), CALLS_LEN_MAX);
        let (calls, answered): (Vec<_>, Vec<_>) = calls
            .unwrap_or_default()
            .into_iter()
            .map(|call| self.answer_apart(Call { cx, ..call }, &mut free_len, replies))
            .unzip();
        if !self.node.is_standalone() {
            return self.exec_in_slot(&calls, &answered, &versions, replies);
        }
        let keys = calls.iter().flat_map(Call::named_keys);
        let work = |keyspace: &mut dyn Keyspace| self.execute_all(&calls, &answered, keyspace);
        self.run_alone(keys, &watched, work, replies);
    }

    /// Carries out the commands that are not answered yet, and returns the reply to `EXEC`.
    fn execute_all(
        &self,
        calls: &[Call<'_>],
        answered: &[Option<Vec<u8>>],
        keyspace: &mut dyn Keyspace,
    ) -> Vec<u8> {
        let mut reply = Vec::new();
        Writer::new(&mut reply, self.protocol).array(calls.len());
        for (call, answer) in calls.iter().zip(answered) {
            match answer {
                Some(answer) => reply.extend_from_slice(answer),
                None => execute_as(&self.login, call, keyspace, &mut reply),
            }
        }
        reply
    }

    /// Runs `work` on all keys at one moment, and replies with what it returns when its changes are as durable as `--sync` says.
    /// If a `watched` key has changed, the reply is that there is none.
    pub(super) fn run_alone(
        &self,
        keys: impl Iterator<Item = impl AsRef<[u8]>>,
        watched: &[Watched],
        work: impl FnOnce(&mut dyn Keyspace) -> Vec<u8>,
        replies: &mut Replies,
    ) {
        if !self.node.fetch(keys, replies) {
            return;
        }
        let (reply, position) = self.node.run_alone((watched, self.protocol), work);
        super::replies::count(&reply);
        let unsynced = self.node.unsynced_replies.as_ref().zip(position);
        let must_wait = |(unsynced, position): &(&Arc<UnsyncedReplies>, u64)| {
            !self.is_silent() && !unsynced.is_synced(*position)
        };
        match unsynced.filter(must_wait) {
            None => replies.buffer().extend_from_slice(&reply),
            Some((unsynced, position)) => {
                let ticket = replies.reserve();
                let waiting = Waiting::Encoded {
                    ticket,
                    done: reply,
                    given_up: error_reply(UNKNOWN),
                    unknown_count: 1,
                };
                unsynced.send_after_sync(position, waiting);
            }
        }
    }

    fn watch_versions(&mut self, call: &Call<'_>, replies: &mut Replies) {
        for key in call.args_from(1) {
            match self.version_of(key, replies) {
                Ok(version) => self.transaction.versions.push((key.to_vec(), version)),
                Err(reply) => return replies.buffer().extend_from_slice(&reply),
            }
        }
        self.writer(replies).simple("OK");
    }

    /// Carries out a transaction at the server of its keys.
    fn exec_in_slot(
        &mut self,
        calls: &[Call<'static>],
        answered: &[Option<Vec<u8>>],
        versions: &[(Vec<u8>, Vec<u8>)],
        replies: &mut Replies,
    ) {
        let of_calls = calls.iter().zip(answered).filter(|(_, answer)| answer.is_none());
        let used = of_calls.flat_map(|(call, _)| call.named_keys()).map(|key| (key, None));
        let watched = versions.iter().map(|(key, version)| (&**key, Some(&**version)));
        let keys: Vec<Used<'_>> = watched.chain(used).collect();
        if keys.is_empty() {
            let reply = run_without_keys(|keyspace| self.execute_all(calls, answered, keyspace));
            return replies.buffer().extend_from_slice(&reply);
        }
        // The slot's server does not know the user, and lets a script use all keys of its transaction.
        let script = calls
            .iter()
            .filter(|call| call.is_script())
            .min_by_key(|call| call.command.is("readonly"));
        let check_all =
            |script| keys.iter().try_for_each(|(key, _)| check_key(&self.login, script, 0, key));
        if let Some(Err(Failure(text))) = script.map(check_all) {
            return self.writer(replies).error(text.as_bytes());
        }
        let steps = calls.iter().zip(answered).map(|(call, answer)| match answer {
            Some(answer) => Step::Answered(answer),
            None => Step::Call(call),
        });
        self.run_in_slot(keys, steps, true, replies);
    }

    /// Returns a command as it is to be carried out, and its reply if it is no function of keys.
    fn answer_apart(
        &mut self,
        call: Call<'static>,
        free_len: &mut usize,
        replies: &mut Replies,
    ) -> (Call<'static>, Option<Vec<u8>>) {
        let Kind::Session(verb) = call.command.kind else { return (call, None) };
        let begin = replies.buffer().len();
        if call.is_script() {
            match self.with_source(verb, call.clone(), free_len) {
                Ok(call) => return (call, None),
                Err(Failure(text)) => self.writer(replies).error(text.as_bytes()),
            }
        } else {
            // Commands that close the connection do not wait for `EXEC`.
            self.answer_session(verb, &call, replies);
        }
        (call, Some(replies.buffer().split_off(begin)))
    }
}
