//! A connection of a Redis client: checks each command, and answers it or makes a request of it.

use std::ptr;
use std::sync::Arc;

use access::Login;
use resp::{Arg, Protocol, Writer};

use crate::applications::Membership;
use crate::call::{Call, CallContext, Failure, Outcome};
use crate::command::{Command, Run};
use crate::commands::sentinel::{SENTINEL_COMMANDS, check_at_sentinel};
use crate::commands::transactions::Queue;
use crate::connection::clients::{Endpoints, Registration};
use crate::connection::monitors::Monitoring;
use crate::connection::permissions;
use crate::connection::stats::Meter;
use crate::execution::request::{Multi, Request, Scope};
use crate::flag::Flag;
use crate::functions::CheckedCatalog;
use crate::host::{Connection, Servers, Status};
use crate::memory_limits::Claim;
use crate::peers::address::HostPort;
use crate::pubsub::subscriptions::{Kind, Subscriptions};
use crate::shared::Shared;
use crate::table;
use crate::tracking::session::Tracking;

/// How much of an unknown command is shown in the error.
const SHOWN_LEN_MAX: usize = 128;

/// Whether replies are sent: `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    On,
    Off,
    /// The next command gets no reply. Then it is `On` again.
    SkipNext,
    SkipThis,
}

/// A connection of a Redis client.
#[derive(Debug)]
pub struct Session {
    /// Who the client is.
    pub login: Login,
    /// The limits, the protocol, and the time at which the present command arrived.
    pub cx: CallContext,
    pub(crate) shared: Arc<Shared>,
    pub(crate) registration: Registration,
    /// `None` for a plain connection.
    pub(crate) membership: Option<Membership>,
    /// The version of the server's applications and channels that `cx` goes by.
    pub(crate) directory_version: u64,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) queue: Queue,
    /// The memory of the transactions that the server is executing.
    pub(crate) executing: Vec<Claim>,
    /// The memory of the names that the client has given itself and its library.
    pub(crate) names_claim: Claim,
    /// The memory that the present command has failed to reserve.
    pub(super) lacking_len: Option<usize>,
    /// `None` until it first subscribes.
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    pub(crate) monitoring: Option<Monitoring>,
    /// `None` unless the client tracks keys for its cache.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// The functions by which the commands of this read of the socket go.
    pub(crate) checked_catalog: Option<CheckedCatalog>,
    /// The last command without subcommands: the next one is often the same.
    last_command: Option<&'static Command>,
    /// The command that `CLIENT LIST` shows.
    listed_command: Option<&'static Command>,
    /// What the present command has left for the server to execute.
    pub(crate) request: Option<Request<'static>>,
    /// Whether it has come to the port that is only a Sentinel.
    #[doc(hidden)]
    pub is_sentinel: bool,
    /// The bytes of the present read of the socket, which stay in memory while a command blocks.
    #[doc(hidden)]
    pub input_len: usize,
    pub(crate) is_closing: bool,
    is_http: bool,
}

/// What a command about the connection or the server works on.
pub(crate) struct Context<'a> {
    pub(crate) session: &'a mut Session,
    pub(crate) connection: &'a mut dyn Connection,
}

impl Context<'_> {
    pub(crate) fn servers(&self) -> &dyn Servers {
        self.connection.servers()
    }

    pub(crate) fn status(&self) -> &dyn Status {
        self.servers().status()
    }

    /// Returns a server's address for this client. A standalone server may listen on 0.0.0.0.
    pub(crate) fn reachable(&self, mut address: HostPort) -> HostPort {
        if address.is_unspecified() {
            let local = self.session.registration.info.endpoints.local;
            address.host = local.ip().to_canonical().to_string();
        }
        address
    }
}

/// What has become of a command.
#[derive(Debug)]
pub enum Accepted<'a> {
    /// The server must execute it, after the connection's earlier requests.
    Request(Request<'a>),
    /// The server must [publish](crate::Exchange::publish) it, after the connection's earlier requests.
    Message(Call<'a>),
    /// It is answered.
    Answered(Call<'a>),
    /// It waits for `EXEC`, and is answered with that.
    Queued(Call<'a>),
    /// It is answered with an error, and was not executed. This is its row, if it has one.
    Rejected(Option<&'static Command>),
}

/// A command that is refused before it runs, with its row if it has one.
pub(crate) type Rejection = (Option<&'static Command>, Vec<u8>);

impl Session {
    /// Returns the session of a new connection.
    #[must_use]
    pub fn new(shared: &Arc<Shared>, login: Login, cx: CallContext, endpoints: Endpoints) -> Self {
        let registration =
            Registration::new(&shared.clients, shared.appearance.client_id_base, endpoints);
        Self {
            login,
            cx: CallContext { client_id: registration.info.id, ..cx },
            shared: Arc::clone(shared),
            registration,
            membership: None,
            directory_version: 0,
            reply_mode: ReplyMode::On,
            queue: Queue::default(),
            executing: Vec::new(),
            names_claim: Claim::default(),
            lacking_len: None,
            subscriptions: None,
            monitoring: None,
            tracking: None,
            checked_catalog: None,
            last_command: None,
            listed_command: None,
            request: None,
            is_sentinel: false,
            input_len: 0,
            is_closing: false,
            is_http: false,
        }
    }

    /// Returns a meter for its commands.
    #[must_use]
    pub fn meter(&self) -> Meter {
        Meter::new(&self.shared, self.registration.info.id)
    }

    /// Returns whether the connection must be closed after the last command's reply.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Returns whether the client has turned out to speak HTTP. It gets no replies at all.
    #[must_use]
    pub fn is_http(&self) -> bool {
        self.is_http
    }

    /// Returns whether the client wants no reply to the last command.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        matches!(self.reply_mode, ReplyMode::Off | ReplyMode::SkipThis)
    }

    /// Returns whether it has subscriptions. It then never counts as idle.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        self.registration.info.is_subscribed()
    }

    /// Shows a command to the monitors. Those of a transaction come just before its `EXEC`.
    #[cold]
    fn show_to_monitors(&self, call: &Call<'_>) {
        let queued = if call.command.is(Flag::EndsMulti) { self.queue.calls() } else { &[] };
        for shown in queued.iter().chain([call]) {
            self.shared.monitors.show(&self.registration.info, shown);
        }
    }

    /// Brings all that depends on its subscriptions, its protocol and its user up to date.
    pub(crate) fn follow_subscriptions(&mut self) {
        let own = self.subscriptions.as_deref();
        own.inspect(|own| own.set_client((self.cx.protocol, self.login.clone())));
        let counts = Kind::ALL.map(|kind| own.map_or(0, |own| own.names(kind).len()));
        if counts != self.registration.info.subscription_counts {
            self.registration.change(|info| info.subscription_counts = counts);
        }
        self.follow_tracking();
        self.cx.only_listens = self.is_subscribed() && self.cx.protocol == Protocol::Resp2;
    }

    /// Returns whether its port has the command of this name.
    #[inline]
    fn has_command(&self, name: &[u8]) -> bool {
        if self.is_sentinel {
            SENTINEL_COMMANDS.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
        } else {
            !self.shared.appearance.has_sentinel_port || !name.eq_ignore_ascii_case(b"sentinel")
        }
    }

    /// Checks that the connection may give a command now.
    fn check(&self, call: &Call<'_>) -> Outcome<()> {
        call.check_lengths()?;
        if self.is_sentinel {
            check_at_sentinel(call.command)?;
        }
        permissions::check(&self.login, call)?;
        call.check_level()?;
        if self.cx.only_listens && !call.command.is(Flag::ForSubscribers) {
            let allowed = "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET";
            let name = call.command.name;
            let text =
                format!("ERR Can't execute '{name}': only {allowed} are allowed in this context");
            return Err(text.into());
        }
        call.as_message().map_or(Ok(()), |message| call.cx.check_channel(message.channel))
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

        // Find the command, and check that this client may run it now.
        let call = match self.parse(args) {
            Ok(call) => call,
            Err((command, error)) => return self.reject(command, error, out),
        };
        if self.listed_command.replace(call.command).is_none_or(|it| !ptr::eq(it, call.command)) {
            self.registration.info.activity.note_command(call.command);
        }
        if let Err(Failure(text)) = self.check(&call) {
            self.queue.note_refusal(call.command);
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
        // With wrong arguments it is an ordinary request, which finds Redis's first error.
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
                // The server takes the memory of the arguments back from the request.
                call.args.clear();
                call.args.append(&mut request.call.args);
                request.call.args = call.args;
                request
            }
        };
        Accepted::Request(request)
    }

    /// Gives a call its script or its library, if it runs one.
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

    /// Appends the reply to a command that is no function of keys.
    pub(crate) fn answer(
        &mut self,
        call: &Call<'_>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) {
        let begin = out.len();
        let writer = &mut Writer::new(out, self.cx.protocol);
        let answered = match call.command.run {
            Run::Plain(run) if call.command.is(Flag::ShowsTime) => {
                // The scripts before it in its pipeline must get earlier times.
                connection.settle();
                run(&call.at(connection.take_time()), writer)
            }
            Run::Plain(run) => run(call, writer),
            _ if call.command.is(Flag::Cluster)
                && !self.shared.is_cluster_mode(self.cx.numbering) =>
            {
                Err("ERR This instance has cluster support disabled".into())
            }
            Run::Session(run) => {
                if !call.command.is(Flag::NoWait) {
                    connection.settle();
                }
                run(call, &mut Context { session: self, connection }, writer)
            }
            Run::One(_) | Run::Keys(_) | Run::Collections(_) => {
                unreachable!("{} needs keys", call.command.name)
            }
        };
        // The reply to `EXEC` stands, because its transaction is done.
        let len = if call.command.is(Flag::EndsMulti) { 0 } else { out.len() - begin };
        let reserve = |()| Context { session: self, connection }.reserve_reply(begin, len);
        if let Err(Failure(text)) = answered.and_then(reserve) {
            out.truncate(begin);
            Writer::new(out, Protocol::Resp2).error(text.as_bytes());
        }
    }

    /// Returns the request for a multi-key command, a script, or a transaction.
    pub(crate) fn request_of<'a>(
        &self,
        call: Call<'a>,
        transaction: Option<Box<Multi<'a>>>,
    ) -> Request<'a> {
        let login = self.login.has_users().then(|| Box::new(self.login.clone()));
        Request::new(call, transaction, Scope::Any(login))
    }

    /// Returns the command with its arguments, whose number is right.
    #[inline(always)]
    pub(crate) fn parse<'a>(&mut self, mut args: Vec<Arg<'a>>) -> Result<Call<'a>, Rejection> {
        let (arg_count, name) = (args.len(), args.first().map_or(&[][..], |name| name));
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
        // A queued `SELECT` holds for the commands that are queued behind it.
        let database = self.queue.database.unwrap_or(self.cx.database);
        let cx = CallContext { database, ..self.cx };
        Ok(Call { command: command.form(args.len()), args, cx, script: None })
    }

    fn find(&mut self, args: &[Arg<'_>]) -> Result<&'static Command, Rejection> {
        let name = args.first().map_or(&[][..], |name| name);
        // The table has subcommands behind a bar, which is no part of a name.
        let found = table::find(name).filter(|found| !found.is(Flag::Sub));
        let has_command = self.has_command(name);
        let found = found.filter(|_| has_command);
        let is_plain = |found: &&Command| !found.is(Flag::HasSubs);
        if let Some(found) = found.filter(is_plain) {
            self.last_command = Some(found);
            return Ok(found);
        }
        let error = match (args.get(1), has_command && table::has_subcommands(name)) {
            (None, true) => {
                return found.ok_or_else(|| (None, wrong_arity(&name.to_ascii_lowercase())));
            }
            (Some(sub), true) => match table::find(&[name, b"|", sub].concat()) {
                Some(found) => return Ok(found),
                None => {
                    let (name, sub) =
                        (name.to_ascii_uppercase(), sub.get(..SHOWN_LEN_MAX).unwrap_or(sub));
                    [b"ERR unknown subcommand '", sub, b"'. Try ", &name, b" HELP."].concat()
                }
            },
            _ if [&b"post"[..], b"host:"].iter().any(|word| name.eq_ignore_ascii_case(word)) => {
                // This is a request of HTTP, perhaps from a web page that its reader's machine trusts.
                log::warn!("closed a connection of Redis's protocol that sent a request of HTTP");
                (self.is_closing, self.is_http, self.reply_mode) = (true, true, ReplyMode::Off);
                Vec::new()
            }
            _ => unknown_command(args),
        };
        Err((None, error))
    }
}

#[doc(hidden)]
impl Session {
    /// Notes that all its requests so far are answered, and no longer hold memory.
    pub fn note_requests_ended(&mut self) {
        self.executing.clear();
        self.checked_catalog = None;
    }

    /// Takes the pinned databases after one has changed its form, which fails all watches (R106).
    pub fn follow_forms(&mut self, pinned: names::Pinned) {
        self.cx.pinned = pinned;
        self.queue.fail_watches();
    }

    /// Takes the pinned databases after `change_count` changes of forms. The watches stay if each
    /// change can be seen in a database that is not the connection's.
    pub fn follow_changed_forms(&mut self, pinned: names::Pinned, change_count: u32) {
        let changed = self.cx.pinned.0 ^ pinned.0;
        if changed.count_ones() == change_count && changed & self.cx.numbering.mask() == 0 {
            self.cx.pinned = pinned;
        } else {
            self.follow_forms(pinned);
        }
    }

    /// Returns whether it tracks keys. Its cache may answer all reads, so it never counts as idle.
    #[must_use]
    pub fn is_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// Returns whether it has sent `MONITOR`. It then never counts as idle.
    #[must_use]
    pub fn is_monitor(&self) -> bool {
        self.monitoring.is_some()
    }

    /// Takes a command. Unless it becomes a request, its reply is appended to `out`.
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
