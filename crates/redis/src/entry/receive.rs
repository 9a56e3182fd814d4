//! Receives a client's command: looks up its row, checks it, and then answers it, queues it, or
//! turns it into a request.

use std::ptr;

use resp::{Arg, Protocol, Writer};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::command::{Command, Run};
use crate::connection::permissions;
use crate::connection::session::{ReplyMode, Session};
use crate::host::Connection;
use crate::run_state::request::Request;
use crate::server_commands::sentinel::{SENTINEL_COMMANDS, check_at_sentinel};

/// How many bytes of an unknown command are shown in the error.
const SHOWN_LEN_MAX: usize = 128;

/// The outcome of receiving a command.
#[derive(Debug)]
pub enum Accepted<'a> {
    /// The server must execute the request, after the connection's earlier requests.
    Request(Request<'a>),
    /// The server must [publish](crate::Exchange::publish) the message, after the connection's
    /// earlier requests.
    Message(Call<'a>),
    /// The command has been answered.
    Answered(Call<'a>),
    /// The command is queued until `EXEC`, whose reply will include its result.
    Queued(Call<'a>),
    /// The command was answered with an error, and not executed. Holds the command's row, if it has
    /// one.
    Rejected(Option<&'static Command>),
}

impl Accepted<'_> {
    /// Returns the command's row, if it has one.
    #[must_use]
    #[inline]
    pub fn command(&self) -> Option<&'static Command> {
        match self {
            Self::Request(request) => Some(request.call().command),
            Self::Message(call) | Self::Answered(call) | Self::Queued(call) => Some(call.command),
            Self::Rejected(command) => *command,
        }
    }
}

/// The row of a command that is refused before it runs, if it has one, and the error.
pub(crate) type Rejection = (Option<&'static Command>, Vec<u8>);

impl Session {
    /// Receives a command. Unless the command becomes a request, its reply is appended to `out`.
    pub fn receive<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) -> Accepted<'a> {
        self.registration.info.activity.note_arrival(self.cx.now_ms);
        let accepted = self.take_command(args, connection, out);
        self.registration.info.activity.note_queued_count(self.queue.count());
        if self.tracking.is_some() {
            self.track(&accepted, connection);
        }
        accepted
    }

    #[inline]
    fn take_command<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) -> Accepted<'a> {
        // `CLIENT REPLY SKIP` silences exactly the next command.
        self.reply_mode = match self.reply_mode {
            ReplyMode::SkipNext => ReplyMode::SkipThis,
            ReplyMode::SkipThis => ReplyMode::On,
            mode => mode,
        };

        if self.awaited_opening.is_some()
            && let Err(Failure(text)) = self.await_opening(&args, connection)
        {
            return self.reject(None, text.as_bytes().to_vec(), out);
        }

        // Find the command, and check that this client may run it now.
        let call = match self.parse(args) {
            Ok(call) => call,
            Err((command, error)) => {
                if let Some(command) = command {
                    self.note_rejection(command, None);
                }
                return self.reject(command, error, out);
            }
        };
        if self.listed_command.replace(call.command).is_none_or(|it| !ptr::eq(it, call.command)) {
            self.registration.info.activity.note_command(call.command, self.cx.table);
        }
        if let Err(Failure(text)) = self.check(&call) {
            self.queue.note_refusal(call.command);
            self.note_rejection(call.command, Some(&call));
            return self.reject(Some(call.command), text.as_bytes().to_vec(), out);
        }
        if self.visit.is_none()
            && let Err(Failure(text)) = self.begin_visit(call.command)
        {
            return self.reject(Some(call.command), text.as_bytes().to_vec(), out);
        }

        // After `MULTI`, most commands are queued.
        if !self.queue.takes(call.command) {
            return self.begin(call, connection, out);
        }
        if call.command.is(Flag::NoAuth) && self.may_change_application(&call) {
            let error = b"ERR a login to or from an application is not supported in a transaction";
            return self.reject(Some(call.command), error.to_vec(), out);
        }
        let budget = self.client_budget();
        if let Err(error) = self.queue.push(&call, &budget) {
            return self.reject(Some(call.command), error.into_bytes(), out);
        }
        out.extend_from_slice(b"+QUEUED\r\n");
        Accepted::Queued(call)
    }

    /// Checks that the connection may run a command now.
    fn check(&self, call: &Call<'_>) -> Outcome<()> {
        call.check_lengths()?;
        if self.is_sentinel {
            check_at_sentinel(call.command)?;
        }
        permissions::check(&self.login, call)?;
        if self.cx.only_listens && !call.command.is(Flag::ForSubscribers) {
            let allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
            let name = call.command.name;
            let text =
                format!("ERR Can't execute '{name}': only {allowed} are allowed in this context");
            return Err(text.into());
        }
        self.check_selection(call)?;
        call.as_message().map_or(Ok(()), |message| call.cx.check_channel(message.channel))
    }

    /// Answers a command that is refused before it runs.
    #[cold]
    fn reject(
        &mut self,
        command: Option<&'static Command>,
        error: Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Accepted<'static> {
        Writer::new(out, Protocol::Resp2).error(self.queue.note_error(command, error));
        Accepted::Rejected(command)
    }

    fn begin<'a>(
        &mut self,
        mut call: Call<'a>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) -> Accepted<'a> {
        if self.shared.monitors.has_any() {
            self.show_to_monitors(&call);
        }
        // A blocking command with invalid arguments runs as an ordinary request, which reports the
        // error that Redis would find first.
        if let Ok(Some(wait)) = call.wait() {
            self.settle_invalidations(connection);
            return match self.block((&call, wait), connection, out) {
                Ok(()) => Accepted::Answered(call),
                Err(failure) => Self::fail(call, failure, out),
            };
        }
        let request = match call.command.run {
            Run::One(_) => return Accepted::Request(Request::of(call)),
            _ if call.command.publishes.is_some() => return Accepted::Message(call),
            Run::Keys(_) | Run::Collections(_) => match self.attach_script(&mut call, connection) {
                Ok(()) => self.request_of(call, None),
                Err(failure) => return Self::fail(call, failure, out),
            },
            Run::Plain(_) | Run::Session(_) => {
                self.answer_within_memory(&call, connection, out);
                let Some(mut request): Option<Request<'a>> = self.request.take() else {
                    return Accepted::Answered(call);
                };
                // Move the arguments into the call's vector, because the server reclaims that
                // memory from the request.
                call.args.clear();
                call.args.append(&mut request.call.args);
                request.call.args = call.args;
                request
            }
        };
        Accepted::Request(request)
    }

    /// Attaches a call's script or library, if it runs one.
    #[inline]
    fn attach_script(
        &mut self,
        call: &mut Call<'_>,
        connection: &mut dyn Connection,
    ) -> Outcome<()> {
        if call.command.is(Flag::Function) {
            self.attach_library(call, connection)
        } else {
            self.scripts().attach(call)
        }
    }

    fn fail<'a>(call: Call<'a>, Failure(text): Failure, out: &mut Vec<u8>) -> Accepted<'a> {
        Writer::new(out, Protocol::Resp2).error(text.as_bytes());
        Accepted::Answered(call)
    }

    /// Looks up the command, checks the number of its arguments, and returns the call.
    #[inline(always)]
    pub(crate) fn parse<'a>(&mut self, mut args: Vec<Arg<'a>>) -> Result<Call<'a>, Rejection> {
        let arg_count = args.len();
        let name = args.first().map_or(&[][..], |name| name);
        let last = self.last_command.filter(|last| last.name.as_bytes().eq_ignore_ascii_case(name));
        let command = match last {
            Some(last) => last,
            None => self.find(&args)?,
        };
        if !command.has_right_arity(arg_count) {
            return Err((Some(command), wrong_arity(command.name.as_bytes())));
        }
        if command.is(Flag::Sub) {
            args.remove(0);
        }
        // A queued `SELECT` applies to the commands that are queued after it.
        let database = self.queue.database.unwrap_or(self.cx.database);
        let cx = CallContext { database, ..self.cx };
        Ok(Call { command: command.form(args.len()), args, cx, script: None })
    }

    fn find(&mut self, args: &[Arg<'_>]) -> Result<&'static Command, Rejection> {
        let name = args.first().map_or(&[][..], |name| name);
        // The table names subcommands with `|`, but a client must not be able to send such a name,
        // so ignore those rows.
        let found = self.cx.table.find(name).filter(|found| !found.is(Flag::Sub));
        let has_command = self.has_command(name);
        let found = found.filter(|_| has_command);
        let is_plain = |found: &&Command| !found.is(Flag::HasSubs);
        if let Some(found) = found.filter(is_plain) {
            self.last_command = Some(found);
            return Ok(found);
        }
        let error = match (args.get(1), has_command && self.cx.table.has_subcommands(name)) {
            (None, true) => {
                return found.ok_or_else(|| (None, wrong_arity(&name.to_ascii_lowercase())));
            }
            (Some(sub), true) => match self.cx.table.find(&[name, b"|", sub].concat()) {
                Some(found) => return Ok(found),
                None => {
                    let (name, sub) =
                        (name.to_ascii_uppercase(), sub.get(..SHOWN_LEN_MAX).unwrap_or(sub));
                    [b"ERR unknown subcommand '", sub, b"'. Try ", &name, b" HELP."].concat()
                }
            },
            _ if [&b"post"[..], b"host:"].iter().any(|word| name.eq_ignore_ascii_case(word)) => {
                // This is an HTTP request, perhaps sent by a web page through a browser on a
                // trusted machine. Close the connection, so that the request's body is not executed
                // as commands.
                log::warn!("closed a connection of Redis's protocol that sent a request of HTTP");
                (self.is_closing, self.is_http, self.reply_mode) = (true, true, ReplyMode::Off);
                Vec::new()
            }
            _ => unknown_command(args),
        };
        Err((None, error))
    }

    /// Returns whether the connection's port accepts the command with this name.
    #[inline]
    fn has_command(&self, name: &[u8]) -> bool {
        if self.is_sentinel {
            SENTINEL_COMMANDS.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
        } else {
            !self.shared.appearance.has_sentinel_port || !name.eq_ignore_ascii_case(b"sentinel")
        }
    }

    /// Shows a command to the monitors. A transaction's commands are shown just before its `EXEC`.
    #[cold]
    fn show_to_monitors(&self, call: &Call<'_>) {
        let queued = if call.command.is(Flag::EndsMulti) { self.queue.calls() } else { &[] };
        for shown in queued.iter().chain([call]) {
            self.shared.monitors.show(&self.registration.info, shown);
        }
    }

    #[cold]
    fn track(&mut self, accepted: &Accepted<'_>, connection: &dyn Connection) {
        if let Accepted::Request(request) = accepted {
            self.track_reads(request, connection);
        }
        let answered =
            if let Accepted::Answered(call) = accepted { Some(call.command) } else { None };
        self.note_tracked_command(answered);
    }
}

fn wrong_arity(name: &[u8]) -> Vec<u8> {
    [b"ERR wrong number of arguments for '", name, b"' command"].concat()
}

fn unknown_command(args: &[Arg<'_>]) -> Vec<u8> {
    // Redis truncates the text at a zero byte.
    let text = |bytes: &[u8], len_max: usize| {
        let shown = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        shown.get(..len_max).unwrap_or(shown).to_vec()
    };
    let name = args.first().map_or(&[][..], |name| name);
    let name = text(name, SHOWN_LEN_MAX);
    let mut shown = Vec::new();
    for arg in args.get(1..).unwrap_or_default() {
        if shown.len() >= SHOWN_LEN_MAX {
            break;
        }
        let arg = text(arg, SHOWN_LEN_MAX - shown.len());
        shown.extend_from_slice(&[b"'", &arg[..], b"' "].concat());
    }
    [b"ERR unknown command '", &name[..], b"', with args beginning with: ", &shown].concat()
}
