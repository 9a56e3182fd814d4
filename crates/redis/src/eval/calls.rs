//! Executes the commands that a script calls with `redis.call`, on its request's keyspace.

use resp::{Arg, Protocol, Writer};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::counts::hits;
use crate::run_state::dispatch;
use crate::run_state::keyspace::{Keyspace, MemoryUse};
use crate::script::Commands;

/// The context in which one script's commands execute.
pub(super) struct ScriptCalls<'s, 'r> {
    pub(super) keyspace: &'s mut Keyspace<'r>,
    /// The context of the command that runs the script.
    pub(super) cx: &'s CallContext,
    pub(super) is_read_only: bool,
    /// The database that the script has selected last.
    pub(super) database: u8,
}

impl ScriptCalls<'_, '_> {
    /// Executes a command and appends its reply, if scripts may call it.
    fn execute_call(&mut self, call: &Call<'_>, reply: &mut Vec<u8>) -> Outcome<()> {
        self.keyspace.guard.admit(call)?;
        if call.command.is(Flag::NoScript) {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        if self.is_read_only && (call.command.is(Flag::Write) || call.as_message().is_some()) {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        hits::note_scripted();
        if call.command.is(Flag::Selects) {
            self.database = call.database(1)?;
            Writer::new(reply, call.cx.protocol).simple("OK");
            return Ok(());
        }
        call.check_lengths()?;
        self.keyspace.guard.active.is_timed = true;
        dispatch::execute(call, self.keyspace, reply);
        self.keyspace.guard.active.is_timed = false;
        Ok(())
    }
}

impl Commands for ScriptCalls<'_, '_> {
    fn execute<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        protocol: Protocol,
        reply: &mut Vec<u8>,
    ) -> Vec<Arg<'a>> {
        let cx = CallContext { protocol, database: self.database, is_in_script: true, ..*self.cx };
        let (executed, args) = match Call::parse(args, cx) {
            Ok(call) => (self.execute_call(&call, reply), call.args),
            Err(text) => (Err(text.into()), Vec::new()),
        };
        if let Err(Failure(text)) = executed {
            Writer::new(reply, protocol).error(text.as_bytes());
        }
        args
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
