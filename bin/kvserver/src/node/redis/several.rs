//! Commands for several keys, transactions and scripts in a cluster.
//!
//! `MGET`, `DEL`, `EXISTS` and their like go key by key. What must happen at one moment works for keys of one slot; for others it is refused, because
//! no half of it may be done. Redis's cluster refuses the same commands, unless the keys are in one of its hash slots.

use hashring::Token;
use net::Replies;
use resp::{Reply, read_reply};

use super::redis_session::RedisSession;
use crate::redis::call::{Call, Failure};
use crate::redis::one_slot::{Step, Used, for_keys};
use crate::redis::table::{DEL_ONE, EXISTS_ONE, VERSION, find};

impl RedisSession {
    /// Answers a command for several keys.
    pub(super) fn answer_several(&mut self, call: &Call<'_>, replies: &mut Replies) {
        let one = match call.command.name {
            "mget" => find(b"get"),
            "del" | "unlink" => Some(&DEL_ONE),
            "exists" | "touch" => Some(&EXISTS_ONE),
            _ => None,
        };
        let Some(one) = one else {
            let keys: Vec<Used<'_>> = call.named_keys().map(|key| (key, None)).collect();
            return self.run_in_slot(keys, [Step::Call(call)].into_iter(), false, replies);
        };
        let of_key = |key: &resp::Arg<'_>| {
            let args = vec![one.name.as_bytes().into(), key.to_vec().into()];
            Call { command: one, args, cx: call.cx }
        };
        let calls = call.args_from(1).iter().map(of_key);
        if call.command.name == "mget" {
            if !self.is_silent() {
                self.writer(replies).array(calls.len());
                self.route_and_reply(calls, replies);
            }
            return;
        }
        let mut sum = 0;
        for answer in &self.route_and_collect(calls, replies) {
            match read_reply(answer) {
                Ok(Some((Reply::Integer(number), _))) => sum += number,
                // An error of one key is that of the command.
                _ => return replies.buffer().extend_from_slice(answer),
            }
        }
        self.writer(replies).integer(sum);
    }

    /// Carries out commands at the server of their keys, which must be in one slot, and replies.
    pub(super) fn run_in_slot<'a>(
        &mut self,
        mut keys: Vec<Used<'_>>,
        steps: impl Iterator<Item = Step<'a>>,
        is_transaction: bool,
        replies: &mut Replies,
    ) {
        // Of a key that is named twice, the watched one remains. A key that is watched twice must still have the first version.
        keys.sort_by_key(|(key, version)| (*key, version.is_none()));
        keys.dedup_by_key(|(key, _)| *key);
        let mut slots = keys.iter().map(|(key, _)| self.node.slot_of(Token::of_key(key)));
        let first = slots.next();
        let call = match slots.all(|slot| Some(slot) == first) {
            true => for_keys(&keys, steps, is_transaction, self.context()),
            false => Err(Failure::NOT_ONE_SLOT),
        };
        match call.and_then(|call| call.check_lengths().map(|()| call)) {
            Ok(call) => self.route_and_reply([call], replies),
            Err(Failure(text)) => self.writer(replies).error(text.as_bytes()),
        }
    }

    /// Returns the version of a key's value as text, or the error reply.
    pub(super) fn version_of(
        &mut self,
        key: &[u8],
        replies: &mut Replies,
    ) -> Result<Vec<u8>, Vec<u8>> {
        let args = vec![VERSION.name.as_bytes().into(), key.to_vec().into()];
        let call = Call { command: &VERSION, args, cx: self.context() };
        let answer = self.route_and_collect([call], replies).pop().unwrap_or_default();
        match read_reply(&answer) {
            Ok(Some((Reply::Bulk(version), _))) => Ok(version.to_vec()),
            _ => Err(answer),
        }
    }
}
