//! The scripts that a server knows: `EVALSHA` and `SCRIPT`.

use std::borrow::Cow;

use cluster::Current;
use net::Replies;

use super::known_scripts::LOADED_LEN_MAX;
use super::redis_session::RedisSession;
use crate::redis::call::{Call, Failure, Keyspace, Outcome, Verb};
use crate::redis::command_rights::execute_as;
use crate::redis::execute::execute;
use crate::redis::one_slot::{Step, Used};
use crate::redis::overlay::{Overlay, Source};
use crate::redis::script::{check, take_turn};
use crate::redis::table::find;

const UNKNOWN: &str = "NOSCRIPT No matching script. Please use EVAL.";

const TOO_LONG: &str = "ERR the scripts of this transaction are too long together";

/// The keys that a script finds in a cluster if it declares none.
struct NoKeys;

impl Source for NoKeys {
    fn read(&mut self, _: &[u8], _: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        Err("ERR in a cluster, a script can only use a key that it declares".into())
    }
}

/// Runs scripts that declare no keys, without the machine's lock.
pub(super) fn run_without_keys<T>(work: impl FnOnce(&mut dyn Keyspace) -> T) -> T {
    take_turn(|| work(&mut Overlay::new(NoKeys, 0)))
}

impl RedisSession {
    /// Returns an `EVAL` or `EVALSHA` with the script's source. A source that the server adds
    /// counts against `free_len`, since a short request can name a long script.
    pub(super) fn with_source<'a>(
        &self,
        verb: Verb,
        mut call: Call<'a>,
        free_len: &mut usize,
    ) -> Outcome<Call<'a>> {
        let (name, is_hash) = match verb {
            Verb::Eval => ("eval", false),
            Verb::EvalRo => ("eval_ro", false),
            Verb::Evalsha => ("eval", true),
            _ => ("eval_ro", true),
        };
        let scripts = &self.node.redis.scripts;
        if is_hash {
            let source = scripts.get(call.arg(1)).ok_or(Failure::from(UNKNOWN))?;
            *free_len = free_len.checked_sub(source.len()).ok_or(Failure::from(TOO_LONG))?;
            if let Some(place) = call.args.get_mut(1) {
                *place = Cow::Owned(source.to_vec());
            }
        } else {
            scripts.add_evaluated(call.arg(1));
        }
        call.command = find(name.as_bytes()).unwrap_or(call.command);
        Ok(call)
    }

    pub(super) fn eval(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        let mut free_len = usize::MAX;
        let call = match self.with_source(verb, call.clone(), &mut free_len) {
            Ok(call) => call,
            Err(Failure(text)) => return self.writer(replies).error(text.as_bytes()),
        };
        if !self.node.is_standalone() {
            return self.eval_in_slot(&call, replies);
        }
        let keys = call.named_keys();
        let work = |keyspace: &mut dyn Keyspace| {
            let mut reply = Vec::new();
            execute_as(&self.login, &call, keyspace, &mut reply);
            reply
        };
        self.run_alone(keys, &[], work, replies);
    }

    /// Runs a script at the server of its keys.
    fn eval_in_slot(&mut self, call: &Call<'_>, replies: &mut Replies) {
        let keys: Vec<Used<'_>> = call.named_keys().map(|key| (key, None)).collect();
        if !keys.is_empty() {
            return self.run_in_slot(keys, [Step::Call(call)].into_iter(), false, replies);
        }
        // Without keys it can run anywhere, and finds none.
        let mut reply = Vec::new();
        run_without_keys(|keyspace| execute(call, keyspace, &mut reply));
        replies.buffer().extend_from_slice(&reply);
    }

    /// Keeps a script until `SCRIPT FLUSH`, and returns its hash.
    fn load(&self, source: &[u8]) -> Outcome<String> {
        check(source)?;
        let sha = self.node.redis.scripts.add(source).ok_or_else(|| {
            format!(
                "ERR the scripts of SCRIPT LOAD have at most {LOADED_LEN_MAX} bytes together; \
                 SCRIPT FLUSH removes them"
            )
        })?;
        // Clients may use it at another server. One that cannot be reached, or has no space, asks
        // for the source.
        for id in self.node.other_servers() {
            drop(self.node.ask(id, &[b"script|load", source]));
        }
        Ok(sha)
    }

    pub(super) fn answer_scripts(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        let scripts = &self.node.redis.scripts;
        match verb {
            Verb::ScriptLoad => match self.load(call.arg(1)) {
                Ok(sha) => self.writer(replies).bulk(sha),
                Err(Failure(text)) => self.writer(replies).error(text.as_bytes()),
            },
            Verb::ScriptExists => {
                let known: Vec<_> =
                    call.args_from(1).iter().map(|sha| scripts.get(sha).is_some()).collect();
                let mut writer = self.writer(replies);
                writer.array(known.len());
                known.into_iter().for_each(|is_known| writer.integer(i64::from(is_known)));
            }
            _ => {
                let is_mode = |mode: &[u8]| {
                    mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async")
                };
                if call.args.len() > 2 || call.args.get(1).is_some_and(|mode| !is_mode(mode)) {
                    let text = "ERR SCRIPT FLUSH only support SYNC|ASYNC option";
                    return self.writer(replies).error(text);
                }
                scripts.clear();
                self.writer(replies).simple("OK");
            }
        }
    }
}
