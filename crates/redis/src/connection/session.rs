//! The session of a Redis client: the connection's state, and the execution of the commands that
//! the connection answers itself.

use std::sync::Arc;

use access::Login;
use resp::{Protocol, Writer};

use crate::applications::{AwaitedOpening, Membership, Selection, Visit};
use crate::base::failure::{Failure, TOO_MANY_CLIENTS};
use crate::base::flag::Flag;
use crate::base::memory_limits::Claim;
use crate::call::{Call, CallContext};
use crate::command::{Command, Run};
use crate::connection::clients::{Endpoints, Registration};
use crate::connection::monitors::Monitoring;
use crate::connection::queue::Queue;
use crate::connection::stats::Meter;
use crate::functions::CheckedCatalog;
use crate::host::{Connection, Servers, Status};
use crate::pubsub::subscriptions::{Kind, Subscriptions};
use crate::run_state::request::{Multi, Request};
use crate::sentinel::address::HostPort;
use crate::shared::Shared;
use crate::tracking::session::Tracking;

/// Whether replies are sent: `CLIENT REPLY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    On,
    Off,
    /// The next command gets no reply. After it the mode returns to `On`.
    SkipNext,
    SkipThis,
}

/// A connection of a Redis client.
#[derive(Debug)]
pub struct Session {
    /// Who the client is.
    pub login: Login,
    /// The limits, the protocol, and the time at which the current command arrived.
    pub cx: CallContext,
    pub(crate) shared: Arc<Shared>,
    pub(crate) registration: Registration,
    /// The connection's application; `None` for a connection without one.
    pub(crate) membership: Option<Membership>,
    /// The login that waits for a closed application to open. Set from that login until the first
    /// command.
    pub(crate) awaited_opening: Option<AwaitedOpening>,
    pub(crate) selection: Selection,
    /// The version of the server's applications and channel settings that `cx` reflects.
    pub(crate) directory_version: u64,
    pub(crate) reply_mode: ReplyMode,
    /// Whether the client has sent `READONLY`. The flag does not cause any write to be refused.
    pub(crate) is_readonly: bool,
    pub(crate) queue: Queue,
    /// The memory of the transactions that the server is executing.
    pub(crate) executing: Vec<Claim>,
    /// The memory of the names that the client has given itself and its library.
    pub(crate) names_claim: Claim,
    /// The bytes that the current command failed to reserve. The connection waits for that memory,
    /// and retries the command.
    pub(super) lacking_len: Option<usize>,
    /// The connection's subscriptions; `None` until the client first subscribes.
    pub(crate) subscriptions: Option<Box<Subscriptions>>,
    pub(crate) monitoring: Option<Monitoring>,
    /// The state of client-side caching; `None` unless the client tracks keys for its cache.
    pub(crate) tracking: Option<Box<Tracking>>,
    /// The catalog of function libraries, checked once for all commands of the current socket read.
    pub(crate) checked_catalog: Option<CheckedCatalog>,
    /// Caches the last command without subcommands, because the next command is often the same.
    pub(crate) last_command: Option<&'static Command>,
    /// The command that `CLIENT LIST` shows.
    pub(crate) listed_command: Option<&'static Command>,
    /// The request that the current command has built for the server to execute.
    pub(crate) request: Option<Request<'static>>,
    /// Whether the client is connected to the Sentinel-only port.
    pub is_sentinel: bool,
    /// The length of the current socket read, whose bytes stay in memory while a command blocks.
    pub input_len: usize,
    pub(crate) is_closing: bool,
    pub(crate) is_http: bool,
    /// The connection's permission to use the data. Set by its first command that a closed site
    /// would refuse.
    pub(crate) visit: Option<Visit>,
}

/// The context of a handler that needs the connection or the server.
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

    /// Returns an address at which this client can reach a server. A standalone server may listen
    /// on 0.0.0.0.
    pub(crate) fn reachable(&self, mut address: HostPort) -> HostPort {
        if address.is_unspecified() {
            let local = self.session.registration.info.endpoints.local;
            address.host = local.ip().to_canonical().to_string();
        }
        address
    }
}

impl Session {
    /// Returns the session of a new connection.
    #[must_use]
    pub fn new(shared: &Arc<Shared>, login: Login, cx: CallContext, endpoints: Endpoints) -> Self {
        // From here on `CLIENT LIST` shows the connection, with the id that its calls carry.
        let id_base = shared.appearance.client_id_base;
        let registration = Registration::new(&shared.clients, id_base, endpoints, cx.table);
        Self {
            login,
            cx: CallContext { client_id: registration.info.id, ..cx },
            shared: Arc::clone(shared),
            registration,
            membership: None,
            awaited_opening: None,
            selection: Selection::FIRST,
            directory_version: 0,
            reply_mode: ReplyMode::On,
            is_readonly: false,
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
            visit: None,
        }
    }

    /// Returns a meter that counts and times the connection's commands.
    #[must_use]
    pub fn meter(&self) -> Meter {
        Meter::new(&self.shared, self.cx.table, self.registration.info.id)
    }

    /// Returns whether the connection must be closed after the last command's reply.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Returns whether the client has turned out to speak HTTP. Such a client gets no replies at
    /// all.
    #[must_use]
    pub fn is_http(&self) -> bool {
        self.is_http
    }

    /// Returns whether the client wants no reply to the last command.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        matches!(self.reply_mode, ReplyMode::Off | ReplyMode::SkipThis)
    }

    /// Returns whether the connection has subscriptions. A subscriber never counts as idle.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        self.registration.info.is_subscribed()
    }

    /// Updates all state that depends on the connection's subscriptions, protocol and user.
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

    /// Returns the error for too many clients, and closes the connection after that reply. Client
    /// libraries reconnect after this error, but mistake most others for a wrong password.
    pub(crate) fn turn_away(&mut self) -> Failure {
        self.is_closing = true;
        TOO_MANY_CLIENTS.into()
    }

    /// Propagates the connection's new user to everything that sends messages to the connection.
    pub(crate) fn follow_login(&mut self) {
        self.follow_subscriptions();
        if let Some(monitoring) = &self.monitoring {
            monitoring.set_login(&self.login);
        }
    }

    /// Ends the connection's subscriptions, tracking and `MONITOR`.
    pub(crate) fn end_listening(&mut self) {
        self.subscriptions = None;
        self.monitoring = None;
        self.end_tracking();
        self.registration.change(|info| info.is_monitor = false);
    }

    /// Executes a command whose handler does not access keys, and appends its reply.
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
                // Finish the pipeline's earlier requests first, so that their scripts get earlier
                // times than this command.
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
                let answered = run(call, &mut Context { session: self, connection }, writer);
                answered.inspect(|()| self.log_success(call))
            }
            Run::One(_) | Run::Keys(_) | Run::Collections(_) => {
                unreachable!("{} needs keys", call.command.name)
            }
        };
        // The reply to `EXEC` is never replaced by an error, because its transaction has already
        // executed.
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
        Request::new(call, transaction, login)
    }
}

impl Session {
    /// Records that all of the connection's requests so far are answered, and releases their
    /// memory.
    pub fn note_requests_ended(&mut self) {
        self.executing.clear();
        self.checked_catalog = None;
    }

    /// Adopts the new set of pinned databases after a change of placement, which fails all watches
    /// (R106).
    pub fn follow_placements(&mut self, pinned: record_names::Pinned) {
        self.cx.pinned = pinned;
        self.queue.fail_watches();
    }

    /// Adopts the new set of pinned databases after `change_count` changes of placement. The
    /// watches stay valid only if each change is known to concern a database that the connection
    /// cannot select.
    pub fn follow_changed_placements(&mut self, pinned: record_names::Pinned, change_count: u32) {
        let changed = self.cx.pinned.0 ^ pinned.0;
        if changed.count_ones() == change_count && changed & self.cx.numbering.mask() == 0 {
            self.cx.pinned = pinned;
        } else {
            self.follow_placements(pinned);
        }
    }

    /// Returns whether the client tracks keys. Its cache may answer all reads, so it never counts
    /// as idle.
    #[must_use]
    pub fn is_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// Returns whether the client has sent `MONITOR`. A monitor never counts as idle.
    #[must_use]
    pub fn is_monitor(&self) -> bool {
        self.monitoring.is_some()
    }
}
