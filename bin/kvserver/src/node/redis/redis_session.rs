//! A connection of a Redis client: finds the commands in one read of the socket, checks them, and has them carried out in order.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Instant;

use access::Login;
use net::{Next, Peer, Refusal, Replies};
use protocol::Dialect;
use resp::{Arg, Limits, Protocol, RequestReader, Writer};

use super::super::host::Node;
use super::super::operations::Batch;
use super::clients::{ClientInfo, Registration};
use super::collected::Collected;
use super::request_ids::RequestIds;
use super::transaction_state::Transaction;
use crate::context::ServerContext;
use crate::redis::call::Keyspace;
use crate::redis::call::{Call, CallContext, Command, Failure, Kind as CommandKind};
use crate::redis::command_rights;
use crate::redis::execute::execute;
use crate::redis::table;
use crate::request_counts;
use crate::wall_clock::now_ms;

/// Most arguments of a request.
const ARG_COUNT_MAX: usize = 1024 * 1024;

/// How much of an unknown command is shown in the error.
const SHOWN_LEN_MAX: usize = 128;

/// Redis's error at its limit of connections.
pub(super) const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// Whether replies are sent: `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyMode {
    On,
    Off,
    /// The next command gets no reply. Then it is `On` again.
    SkipNext,
    SkipThis,
}

/// A connection of a Redis client.
#[derive(Debug)]
pub(crate) struct RedisSession {
    pub(super) common: Arc<ServerContext>,
    pub(super) node: Arc<Node>,
    /// Selects the connection's counters.
    pub(super) number: u64,
    pub(super) registration: Registration,
    pub(super) login: Login,
    pub(super) protocol: Protocol,
    pub(super) reply_mode: ReplyMode,
    pub(super) transaction: Transaction,
    reader: RequestReader,
    /// Ids of the writes in a cluster.
    pub(super) ids: RequestIds,
    /// The last batch, which is reused when it is answered.
    pub(super) batch: Arc<Batch>,
    /// A buffer for reading values.
    pub(super) record: Vec<u8>,
    /// Memory for the requests of the next read.
    spare: Collected<'static>,
    /// The last command without subcommands: the next one is often the same.
    last_command: Cell<Option<&'static Command>>,
    /// When the commands that are carried out now arrived.
    pub(super) now_ms: u64,
}

/// Returns a reader of requests with the server's limits.
pub(super) fn new_reader(common: &ServerContext) -> RequestReader {
    let arg_len_max = common.limits.value_len_max.max(common.limits.key_len_max);
    RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max })
}

/// Returns what a command that arrives now needs to know.
pub(super) fn context(common: &ServerContext, protocol: Protocol) -> CallContext {
    context_at(now_ms(), common, protocol)
}

fn context_at(now_ms: u64, common: &ServerContext, protocol: Protocol) -> CallContext {
    let protocol::Limits { key_len_max, value_len_max } = common.limits;
    CallContext { now_ms, protocol, key_len_max, value_len_max, find: table::find }
}

impl RedisSession {
    /// Returns the session of a new connection, with its `number` on this server.
    pub(in crate::node) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        peer: &Peer,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_idle(common.idle_timeouts.redis);
        let login = common.security.login(peer.remote);
        replies.limit_stranger(login.is_pending());
        replies.mark_client();
        let protocol = Protocol::Resp2;
        let info = ClientInfo {
            id: 0,
            remote: peer.remote,
            local: peer.local,
            begun_at: Instant::now(),
            name: Vec::new(),
            user: access::DEFAULT_USER.to_owned(),
            library: Default::default(),
            protocol_number: 2,
        };
        Self {
            common: Arc::clone(common),
            node: Arc::clone(node),
            number,
            registration: Registration::new(&node.redis.clients, info),
            login,
            protocol,
            reply_mode: ReplyMode::On,
            transaction: Transaction::default(),
            reader: new_reader(common),
            ids: node.redis.ids.take(),
            batch: Batch::of(Dialect::Native, [].into_iter()),
            record: Vec::new(),
            spare: Collected::default(),
            last_command: Cell::new(None),
            now_ms: 0,
        }
    }

    /// Answers all whole requests in `input`.
    pub(in crate::node) fn handle_input(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let mut requests: Collected<'_> = std::mem::take(&mut self.spare);
        let mut rest = input;
        self.now_ms = now_ms();
        self.login.refresh();
        let next = loop {
            let mut args = requests.take_args();
            match self.reader.read(rest, &mut args) {
                Ok(Some(len)) => {
                    rest = rest.get(len..).unwrap_or_default();
                    if args.is_empty() {
                        continue;
                    }
                    if self.answer(args, &mut requests, replies) == Next::Close || replies.is_dead()
                    {
                        break Next::Close;
                    }
                    replies.end_reply();
                }
                Ok(None) => {
                    requests.keep_args(args);
                    break Next::Continue;
                }
                Err(error) => {
                    self.submit(&mut requests, replies);
                    self.writer(replies).error(format!("ERR {error}"));
                    break Next::Close;
                }
            }
        };
        self.submit(&mut requests, replies);
        self.spare = requests.into_empty();
        replies.keep_rest(rest.len());
        replies.limit_stranger(self.login.is_pending());
        next
    }

    /// Returns the refusal of the connection in Redis's form.
    pub(in crate::node) fn refusal(refusal: Refusal) -> Vec<u8> {
        let mut out = Vec::new();
        let text = match refusal {
            Refusal::TooManyConnections { .. } | Refusal::NoThread => TOO_MANY_CLIENTS.to_owned(),
            Refusal::NeedsLogin => command_rights::NO_LOGIN.to_owned(),
            refusal => format!("ERR {refusal}"),
        };
        Writer::new(&mut out, Protocol::Resp2).error(text);
        out
    }

    pub(super) fn writer<'r>(&self, replies: &'r mut Replies) -> Writer<'r> {
        Writer::new(replies.buffer(), self.protocol)
    }

    /// Returns whether the reply to the present command is not sent. Then it may be written at once.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self.reply_mode, ReplyMode::Off | ReplyMode::SkipThis)
    }

    fn answer<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        requests: &mut Collected<'a>,
        replies: &mut Replies,
    ) -> Next {
        let is_silent = match self.reply_mode {
            ReplyMode::On => false,
            ReplyMode::Off | ReplyMode::SkipThis => true,
            ReplyMode::SkipNext => {
                self.reply_mode = ReplyMode::SkipThis;
                true
            }
        };
        if !is_silent {
            return self.answer_aloud(args, requests, replies);
        }
        self.submit(requests, replies);
        replies.wait_completed();
        replies.flush_all();
        let next = self.answer_aloud(args, requests, replies);
        self.submit(requests, replies);
        // `CLIENT REPLY ON` is answered.
        if self.reply_mode != ReplyMode::On {
            replies.buffer().clear();
        }
        if self.reply_mode == ReplyMode::SkipThis {
            self.reply_mode = ReplyMode::On;
        }
        next
    }

    fn answer_aloud<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        requests: &mut Collected<'a>,
        replies: &mut Replies,
    ) -> Next {
        let name = args.first().map_or(&[][..], |name| name);
        if [&b"post"[..], b"host:"].iter().any(|word| name.eq_ignore_ascii_case(word)) {
            // This is a request of HTTP, perhaps from a web page that its reader's machine trusts.
            log::warn!("closed a connection of Redis's protocol that sent a request of HTTP");
            self.submit(requests, replies);
            replies.buffer().clear();
            return Next::Close;
        }
        let is_exec = name.eq_ignore_ascii_case(b"exec");
        let allowed = |call| match command_rights::check(&self.login, &call) {
            Ok(()) => Ok(call),
            Err(Failure(text)) => Err(text.as_bytes().to_vec()),
        };
        let call = match self.call(args).and_then(allowed) {
            Ok(call) => call,
            Err(error) => {
                self.submit(requests, replies);
                let error = self.transaction.note_error(is_exec, error);
                self.writer(replies).error(error);
                return Next::Continue;
            }
        };
        if self.transaction.queues(call.command) {
            self.submit(requests, replies);
            match self.transaction.push(call.to_owned()) {
                Ok(()) => self.writer(replies).simple("QUEUED"),
                Err(error) => self.writer(replies).error(error),
            }
            return Next::Continue;
        }
        match call.command.kind {
            CommandKind::Read(_) | CommandKind::Write(_) => self.collect(call, requests, replies),
            CommandKind::Several(_) if !self.node.is_standalone() => {
                self.submit(requests, replies);
                self.common.counts.add(self.number, request_counts::Kind::Other);
                self.answer_several(&call, replies);
                self.now_ms = now_ms();
            }
            CommandKind::Several(_) => {
                self.submit(requests, replies);
                let keys = call.named_keys();
                let work = |keyspace: &mut dyn Keyspace| {
                    let mut reply = Vec::new();
                    execute(&call, keyspace, &mut reply);
                    reply
                };
                self.common.counts.add(self.number, request_counts::Kind::Other);
                self.run_alone(keys, &[], work, replies);
                self.now_ms = now_ms();
            }
            CommandKind::Session(verb) => {
                self.submit(requests, replies);
                self.common.counts.add(self.number, request_counts::Kind::Other);
                let next = self.answer_session(verb, &call, replies);
                self.now_ms = now_ms();
                return next;
            }
        }
        Next::Continue
    }

    /// Returns the command with its arguments, or the error.
    pub(super) fn call<'a>(&self, mut args: Vec<Arg<'a>>) -> Result<Call<'a>, Vec<u8>> {
        let arg_count = args.len();
        let name = args.first().map_or(&[][..], |name| name);
        if let Some(last) = self.last_command.get()
            && last.name.as_bytes().eq_ignore_ascii_case(name)
            && last.has_right_arity(arg_count)
        {
            return self.checked(last, args);
        }
        // The table has subcommands behind a bar, which is no part of a name.
        let mut found = Some(name).filter(|name| !name.contains(&b'|')).and_then(table::find);
        if let Some(sub) = args.get(1)
            && found.is_none_or(|found| found.name == "command")
            && table::has_subcommands(name)
        {
            found = table::find(&[name, b"|", sub].concat());
            let Some(_) = found else {
                let name = name.to_ascii_uppercase();
                let sub = sub.get(..SHOWN_LEN_MAX).unwrap_or(sub);
                return Err(
                    [b"ERR unknown subcommand '", sub, b"'. Try ", &name, b" HELP."].concat()
                );
            };
        }
        let Some(command) = found else {
            return Err(match table::has_subcommands(name) {
                true => wrong_arity(&name.to_ascii_lowercase()),
                false => unknown_command(&args),
            });
        };
        if command.name.contains('|') {
            args.remove(0);
        } else if command.name != "command" {
            self.last_command.set(Some(command));
        }
        if !command.has_right_arity(arg_count) {
            return Err(wrong_arity(command.name.as_bytes()));
        }
        self.checked(command, args)
    }

    /// Returns a command whose arguments are not too long.
    fn checked<'a>(
        &self,
        command: &'static Command,
        args: Vec<Arg<'a>>,
    ) -> Result<Call<'a>, Vec<u8>> {
        let cx = context_at(self.now_ms, &self.common, self.protocol);
        let call = Call { command: one_key_form(command, args.len()), args, cx };
        call.check_lengths().map_err(|Failure(text)| text.as_bytes().to_vec())?;
        Ok(call)
    }

    pub(super) fn context(&self) -> CallContext {
        context(&self.common, self.protocol)
    }
}

impl Drop for RedisSession {
    fn drop(&mut self) {
        self.node.redis.ids.give_back(self.ids);
    }
}

/// Returns the form of a command for one key, if it has one key.
fn one_key_form(command: &'static Command, arg_count: usize) -> &'static Command {
    match command.name {
        "del" | "unlink" if arg_count == 2 => &table::DEL_ONE,
        "exists" | "touch" if arg_count == 2 => &table::EXISTS_ONE,
        _ => command,
    }
}

fn wrong_arity(name: &[u8]) -> Vec<u8> {
    [b"ERR wrong number of arguments for '", name, b"' command"].concat()
}

fn unknown_command(args: &[Arg<'_>]) -> Vec<u8> {
    // Redis shows text up to a zero byte.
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
