//! Executes the commands that a script gives with `redis.call`, on its request's keyspace.

use resp::{Arg, Protocol, Writer};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::counts::hits;
use crate::run_state::dispatch;
use crate::run_state::keyspace::{Keyspace, MemoryUse};
use crate::script::Commands;

/// Bytes of most replies to a script's commands.
const USUAL_REPLY_LEN: usize = 64;

/// What the commands of one script work on.
pub(super) struct ScriptCalls<'s, 'r> {
    pub(super) keyspace: &'s mut Keyspace<'r>,
    /// The context of the command that runs the script.
    pub(super) cx: &'s CallContext,
    pub(super) is_read_only: bool,
    /// The database that the script has selected last.
    pub(super) database: u8,
}

impl ScriptCalls<'_, '_> {
    /// Executes a command if scripts may give it, and returns its reply.
    fn reply_to(&mut self, args: Vec<Arg<'_>>, protocol: Protocol) -> Vec<u8> {
        let keyspace = &mut *self.keyspace;
        let mut reply = Vec::with_capacity(USUAL_REPLY_LEN);
        let cx = CallContext { protocol, database: self.database, is_in_script: true, ..*self.cx };
        let call = Call::parse(args, cx);
        let admitted = match &call {
            Ok(call) => keyspace.guard.admit(call).map(|()| call),
            Err(text) => Err(Failure::from(*text)),
        };
        let refused: &str = match admitted {
            Err(Failure(ref text)) => text,
            Ok(call) if call.command.is(Flag::NoScript) => {
                "ERR This Redis command is not allowed from script"
            }
            Ok(call)
                if self.is_read_only
                    && (call.command.is(Flag::Write) || call.as_message().is_some()) =>
            {
                "ERR Write commands are not allowed from read-only scripts."
            }
            Ok(call) if call.command.is(Flag::Selects) => {
                hits::note_scripted();
                let mut out = Writer::new(&mut reply, protocol);
                match call.database(1).map(|database| self.database = database) {
                    Ok(()) => out.simple("OK"),
                    Err(Failure(text)) => out.error(text.as_bytes()),
                }
                return reply;
            }
            Ok(call) => {
                hits::note_scripted();
                match call.check_lengths() {
                    Ok(()) => dispatch::execute(call, keyspace, &mut reply),
                    Err(Failure(text)) => Writer::new(&mut reply, protocol).error(text.as_bytes()),
                }
                return reply;
            }
        };
        Writer::new(&mut reply, protocol).error(refused);
        reply
    }
}

impl Commands for ScriptCalls<'_, '_> {
    fn execute(&mut self, args: Vec<Arg<'_>>, protocol: Protocol) -> Vec<u8> {
        self.keyspace.guard.active.is_timed = true;
        let reply = self.reply_to(args, protocol);
        self.keyspace.guard.active.is_timed = false;
        reply
    }

    fn is_allowed(&mut self, args: Vec<Arg<'_>>) -> Outcome<bool> {
        let cx = CallContext { database: self.database, is_in_script: true, ..*self.cx };
        Ok(self.keyspace.guard.is_allowed(&Call::parse(args, cx)?))
    }

    fn reserve(&mut self, len: usize) -> Outcome<()> {
        self.keyspace.reserve(MemoryUse::Script, len)
    }

    fn claimed_len(&self) -> usize {
        self.keyspace.claimed_len()
    }

    fn exit_for_claim(&mut self, len: usize) {
        self.keyspace.exit_for_claim(len);
    }
}
