//! Builds a request from the commands that `MULTI` has queued.
//!
//! Commands about the connection or the server, such as `SELECT`, have effects that no abort could
//! undo. So they are *deferred*: a placeholder stands for each in the request's reply, and they are
//! executed when the request is committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use resp::Writer;

use super::all_keys::is_flush_mode;
use super::pubsub;
use crate::base::failure::{Failure, Outcome, RESULT_GONE};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::command::Run;
use crate::connection::session::Context;
use crate::counts::hits;
use crate::host::Retries;
use crate::pubsub::subscriptions::Subscriptions;
use crate::run_state::request::{Multi, MultiStep};
use crate::script::cache::{KnownScript, NO_SCRIPT, ScriptCache};
use crate::script::sha1_hex;

/// A transaction that is being assembled.
#[derive(Default)]
pub(super) struct Execution {
    transaction: Multi<'static>,
    deferred: Vec<Call<'static>>,
    /// The placeholder for the replies of deferred commands. It is random, so no other reply
    /// contains it.
    placeholder: Option<Vec<u8>>,
    /// The scripts that the commands so far load into the server, by their hashes.
    new_scripts: BTreeMap<Vec<u8>, Arc<KnownScript>>,
    /// Whether the commands so far flush all other scripts.
    has_flushed_scripts: bool,
    /// The remaining budget for the sources of scripts, in bytes. It is needed because a short
    /// request can name a long script.
    free_len: usize,
    /// The total length of the replies that are already known.
    answered_len: usize,
}

impl Execution {
    pub(super) fn new(watched: Vec<(Vec<u8>, Vec<u8>)>, free_len: usize) -> Self {
        let transaction = Multi { watched, steps: Vec::new() };
        Self { transaction, free_len, ..Self::default() }
    }

    /// Adds the queued commands. They get the context `present`, but keep their databases.
    pub(super) fn add_all(
        &mut self,
        calls: Vec<Call<'static>>,
        present: CallContext,
        cx: &mut Context<'_>,
    ) {
        let step_of = |mut call: Call<'static>| {
            call.cx = CallContext { database: call.cx.database, ..present };
            self.step_of(call, cx)
        };
        // The steps reuse the allocation of `calls`.
        self.transaction.steps = calls.into_iter().map(step_of).collect();
    }

    fn step_of(&mut self, mut call: Call<'static>, cx: &mut Context<'_>) -> MultiStep<'static> {
        let mut reply = Vec::new();
        match call.command.run {
            _ if call.command.is(Flag::ShowsTime) => MultiStep::Time,
            _ if call.command.is(Flag::AbortsOnError) => MultiStep::AbortOnError,
            Run::Session(_) if call.command.is(Flag::AllKeys) => MultiStep::Call(call),
            Run::Session(_) => self.defer(call),
            Run::Plain(_) => {
                cx.session.answer(&call, cx.connection, &mut reply);
                if let Err(Failure(text)) = cx.reserve_reply(self.answered_len, reply.len()) {
                    reply = Vec::new();
                    Writer::new(&mut reply, call.cx.protocol).error(text.as_bytes());
                }
                self.answered_len += reply.len();
                MultiStep::Answered(reply)
            }
            _ => match self.attach(&mut call, cx) {
                Ok(()) => MultiStep::Call(call),
                Err(Failure(text)) => {
                    Writer::new(&mut reply, call.cx.protocol).error(text.as_bytes());
                    MultiStep::Answered(reply)
                }
            },
        }
    }

    fn defer(&mut self, call: Call<'static>) -> MultiStep<'static> {
        if call.command.is(Flag::LoadsScript) {
            self.note_script(Arc::new(KnownScript::new(sha1_hex(call.arg(1)), call.arg(1))));
        } else if call.command.is(Flag::FlushesScripts)
            && call.args_from(1).iter().all(|mode| is_flush_mode(mode))
        {
            self.new_scripts.clear();
            self.has_flushed_scripts = true;
        }
        self.deferred.push(call);
        let draw = || format!("+{:032x}\r\n", fastrand::u128(..)).into_bytes();
        MultiStep::Answered(self.placeholder.get_or_insert_with(draw).clone())
    }

    fn note_script(&mut self, script: Arc<KnownScript>) {
        self.new_scripts.insert(script.sha.clone().into_bytes(), script);
    }

    /// Attaches a call's script or library. No command in a transaction can change a library.
    fn attach(&mut self, call: &mut Call<'_>, cx: &mut Context<'_>) -> Outcome<()> {
        if !call.command.is(Flag::Function) {
            return self.attach_script(call, cx.session.scripts());
        }
        cx.session.attach_library(call, cx.connection)?;
        self.count_source(call)
    }

    /// Attaches a call's script, as if the deferred commands before the call had been executed.
    fn attach_script(&mut self, call: &mut Call<'_>, cache: &ScriptCache) -> Outcome<()> {
        if !call.command.is(Flag::Hashed) {
            cache.attach(call)?;
            if let Some(script) = &call.script {
                self.note_script(Arc::clone(script));
            }
            return Ok(());
        }
        match self.new_scripts.get(&call.arg(1).to_ascii_lowercase()) {
            Some(script) => call.script = Some(Arc::clone(script)),
            None if self.has_flushed_scripts => return Err(NO_SCRIPT.into()),
            None => cache.attach(call)?,
        }
        self.count_source(call)
    }

    fn count_source(&mut self, call: &Call<'_>) -> Outcome<()> {
        let too_long = "ERR the scripts of this transaction are too long together";
        self.free_len = self.free_len.checked_sub(call.source().len()).ok_or(too_long)?;
        Ok(())
    }

    /// Hands the request to the server to execute and answer. If there are deferred commands, this
    /// function executes and answers the request itself, because the connection's next command
    /// depends on them.
    pub(super) fn begin(
        self,
        exec: Call<'static>,
        cx: &mut Context<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let queued_count = self.transaction.steps.len();
        let request = cx.session.request_of(exec, Some(Box::new(self.transaction)));
        let Some(placeholder) = self.placeholder else {
            cx.session.request = Some(request);
            return Ok(());
        };
        cx.session.track_reads(&request, cx.connection);
        let reply = cx.connection.execute(vec![request], Retries::Usual).pop().unwrap_or_default();
        hits::count_queued(queued_count, &reply);
        let error = reply.strip_prefix(b"-");
        if error.is_some_and(|text| text.starts_with(RESULT_GONE.as_bytes())) {
            for call in &self.deferred {
                cx.session.answer(call, cx.connection, &mut Vec::new());
            }
        }
        // Execute each deferred command, and put its reply in place of its placeholder. The reply
        // to a transaction that was aborted or refused has no placeholders.
        let mut start = 0;
        let listens = error.is_none() && self.deferred.iter().any(Call::changes_subscriptions);
        if listens {
            pubsub::change(cx, Subscriptions::hold);
        }
        for (offset, call) in memchr::memmem::find_iter(&reply, &placeholder).zip(&self.deferred) {
            out.raw(reply.get(start..offset).unwrap_or_default());
            cx.session.answer(call, cx.connection, out.buffer());
            if let Some(subscriptions) = &mut cx.session.subscriptions {
                out.raw(&subscriptions.take_confirmations());
            }
            start = offset + placeholder.len();
        }
        out.raw(reply.get(start..).unwrap_or_default());
        if listens {
            pubsub::change(cx, |own| own.release(std::mem::take(out.buffer())));
            // The reply has bypassed the connection's limits, so if it is large, wait for the
            // client to read it.
            cx.connection.settle();
        }
        Ok(())
    }
}
