//! The scripts that a server knows: `EVALSHA` and `SCRIPT`.

use std::borrow::Cow;

use net::Replies;

use super::redis_session::RedisSession;
use crate::redis::call::{Call, Failure, Keyspace, Look, Outcome, Verb};
use crate::redis::command_rights::execute_as;
use crate::redis::execute::execute;
use crate::redis::one_slot::{Step, Used};
use crate::redis::script::check;
use crate::redis::table::find;

const UNKNOWN: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The keys that a script finds in a cluster if it declares none.
pub(super) struct NoKeys;

impl Keyspace for NoKeys {
    fn look_at(&mut self, _: &[u8], _: Look<'_>) -> Outcome<()> {
        Err("ERR in a cluster, a script can only use a key that it declares".into())
    }

    fn room_len(&self) -> usize {
        0
    }
}

impl RedisSession {
    /// Returns an `EVAL` or `EVALSHA` with the script's source.
    pub(super) fn with_source<'a>(&self, verb: Verb, mut call: Call<'a>) -> Outcome<Call<'a>> {
        let (name, is_hash) = match verb {
            Verb::Eval => ("eval", false),
            Verb::EvalRo => ("eval_ro", false),
            Verb::Evalsha => ("eval", true),
            _ => ("eval_ro", true),
        };
        let scripts = &self.node.redis.scripts;
        if is_hash {
            let source = scripts.get(call.arg(1)).ok_or(Failure::from(UNKNOWN))?;
            if let Some(place) = call.args.get_mut(1) {
                *place = Cow::Owned(source.to_vec());
            }
        } else {
            scripts.add(call.arg(1));
        }
        call.command = find(name.as_bytes()).unwrap_or(call.command);
        Ok(call)
    }

    pub(super) fn eval(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        let call = match self.with_source(verb, call.clone()) {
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
        execute(call, &mut NoKeys, &mut reply);
        replies.buffer().extend_from_slice(&reply);
    }

    pub(super) fn answer_scripts(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        let scripts = &self.node.redis.scripts;
        match verb {
            Verb::ScriptLoad => match check(call.arg(1)) {
                Ok(()) => {
                    let sha = scripts.add(call.arg(1));
                    // Clients may use it at another server. One that cannot be reached asks for the source.
                    for id in self.node.other_servers() {
                        drop(self.node.ask(id, &[b"script|load", call.arg(1)]));
                    }
                    self.writer(replies).bulk(sha);
                }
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
