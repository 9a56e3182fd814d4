//! A Redis client's connection: parses the commands in each read of the socket, and executes them
//! in order.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use cluster::router::Router;
use net::{LARGE_REPLY_LEN, Next, Peer, Refusal, Replies, Tenant};
use node::Node;
use node::wall_clock::now_ms;
use redis::memory_limits::{NO_MEMORY, fits_request, lone_request_len_max};
use redis::{Accepted, NO_LOGIN, TOO_MANY_CLIENTS};
use resp::{Arg, Limits, RequestReader};

use super::connection::ClientConnection;
use super::handshake::Handshake;
use super::window::Window;
use crate::context::endpoints::endpoints_of;
use crate::context::server_context::ServerContext;
use crate::request::level::{can_serve_by, scan_order_of};
use crate::wire::errors::error;

/// Maximum number of arguments of a request.
const ARG_COUNT_MAX: usize = 1024 * 1024;

/// Memory that an argument takes besides its bytes: its framing in the input, and two list entries.
const ARG_LEN: usize = 64;

/// This many arguments fit into a connection's allowance, and need no claim.
const UNCLAIMED_ARG_COUNT_MAX: usize = 512;

/// A read of this size may be only part of a pipeline. Clients write shorter pipelines in one
/// piece.
const PIPELINE_PART_LEN: usize = 4096;

/// The buffer size that a connection keeps for replies that need no keys. Most such replies are one
/// word.
const KEPT_TEXT_LEN_MAX: usize = 256;

/// The error of a server that has no cluster map yet. Redis clients treat `LOADING` as a reason to
/// retry.
const NO_MAP: &str =
    "LOADING the server has no map of its cluster yet; `kvclient cluster status` says why";

/// The commands that a port accepts from Redis clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// All commands.
    Data,
    /// Only the commands of a Sentinel.
    Sentinel,
    /// Only the commands of a Sentinel, without a login.
    OpenSentinel,
}

/// A connection of a Redis client.
#[derive(Debug)]
pub struct RespSession {
    session: redis::Session,
    reader: RequestReader,
    connection: ClientConnection,
    /// The reply to a command that needs no keys.
    text: Vec<u8>,
    /// The count of placement changes that the session has already seen.
    placement_change_count: u32,
    /// Whether the first request has found a cluster map, and has waited for the settings.
    is_set_up: bool,
    handshake: Handshake,
}

impl RespSession {
    /// Returns the session of a new connection, with its `number` on this server.
    pub fn new(
        port: Port,
        context: &Arc<ServerContext>,
        node: &Arc<Node>,
        number: u64,
        peer: &Peer,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_idle(context.idle_timeouts.redis);
        let login = match port {
            Port::OpenSentinel => access::Login::open(peer.remote),
            Port::Data | Port::Sentinel => context.security.login(peer.remote),
        };
        // Until its login, a connection gets little memory and time.
        replies.limit_stranger(login.is_pending());
        replies.mark_client();
        let endpoints = endpoints_of(node, number, peer, replies);
        let mut session =
            redis::Session::new(&context.redis, login, context.call_context, endpoints);
        session.is_sentinel = port != Port::Data;
        let arg_len_max = context.limits.value_len_max.max(context.call_context.key_len_max);
        Self {
            reader: RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max }),
            connection: ClientConnection::new(context, node, number, session.meter()),
            session,
            text: Vec::new(),
            placement_change_count: 0,
            is_set_up: false,
            handshake: Handshake::Awaited,
        }
    }

    /// Tells the session if a database's placement has changed (R106).
    #[inline]
    fn follow_placements(&mut self) {
        let placements = self.connection.server.node.placements();
        if placements.change_count != self.placement_change_count {
            let new_count = placements.change_count.wrapping_sub(self.placement_change_count);
            self.placement_change_count = placements.change_count;
            self.session.follow_changed_placements(placements.pinned, new_count);
        }
    }

    /// Takes all whole commands from the front of `input`, executes them, and replies.
    fn execute_commands(&mut self, input: &mut &[u8], replies: &mut Replies) -> Next {
        let Self { session, reader, connection, text, handshake, .. } = self;
        replies.claim_for_parsing(0);
        let mut window = Window::new(connection, replies);
        session.cx.now_ms = now_ms();
        session.login.refresh();
        let next = loop {
            if input.is_empty() {
                break Next::Continue;
            }
            let mut args = window.take_args();
            match reader.read(input, &mut args) {
                Ok(Some(len)) => *input = input.get(len..).unwrap_or_default(),
                Ok(None) => {
                    window.keep_args(args);
                    break claim_for_arguments(reader, &mut window);
                }
                Err(why) => {
                    window.push_text(&error(&format!("ERR {why}")));
                    break Next::Close;
                }
            }
            if *handshake != Handshake::Over
                && !session.needs_login()
                && let Some(why) =
                    handshake.refusal(&args, || window.connection.server.node.map().level())
            {
                window.push_text(&error(&why));
            } else if !args.is_empty() {
                accept(session, args, &mut window, text);
                // The command may have flushed the window and then taken long, so more input may
                // have arrived.
                window.connection.was_input_over = false;
            }
            if session.is_closing() || window.replies.is_dead() {
                break Next::Close;
            }
        };
        window.finish();
        session.note_requests_ended();
        if session.holds_invalidations() {
            // Creating a pusher queues the replies so far, so they precede the invalidations.
            drop(replies.pusher());
            session.release_invalidations();
        }
        next
    }

    /// Formats the refusal of a connection as a Redis error.
    #[must_use]
    pub fn refusal(refusal: Refusal) -> Vec<u8> {
        match refusal {
            Refusal::TooManyConnections { .. } | Refusal::NoThread => error(TOO_MANY_CLIENTS),
            Refusal::NeedsLogin => error(NO_LOGIN),
            Refusal::NoMemory => error(NO_MEMORY),
            refusal => error(&format!("ERR {refusal}")),
        }
    }
}

/// Claims the memory that the arguments of an unfinished request will take (R78). Refuses a request
/// for which there is not enough.
fn claim_for_arguments(reader: &RequestReader, window: &mut Window<'_, '_>) -> Next {
    let (found_count, count) = reader.unfinished_counts();
    if !fits_request(count * ARG_LEN) {
        window.push_text(&error(NO_MEMORY));
        return Next::Close;
    }
    if count > UNCLAIMED_ARG_COUNT_MAX {
        // Claim only for arguments that can have arrived, not for an announced count. Each read at
        // most doubles the buffer.
        window.replies.claim_for_parsing(count.min(2 * found_count) * ARG_LEN);
    }
    Next::Continue
}

/// Waits for a new server's first map, for as long as a command waits for a primary. Returns
/// whether the map arrived.
fn await_map(node: &Node) -> bool {
    let begun_at = Instant::now();
    while !can_serve_by(&node.map()) && begun_at.elapsed() < Router::RETRY_MAX {
        thread::sleep(Router::RETRY_PAUSE);
    }
    can_serve_by(&node.map())
}

/// Adds a command to the window, or only its reply if it needs no keys. `text` is scratch space for
/// that reply.
fn accept<'a>(
    session: &mut redis::Session,
    args: Vec<Arg<'a>>,
    window: &mut Window<'a, '_>,
    text: &mut Vec<u8>,
) {
    let wait_count = window.wait_count;
    let accepted = session.receive(args, window, text);
    // The command may have been a login, so update the connection's tenant. An application's first
    // database identifies its quota (R123).
    window.replies.set_tenant(session.cx.numbering.home().map(Tenant));
    // A command that is answered here may have asked other servers.
    let may_have_waited = matches!(accepted, Accepted::Answered(_));
    let has_failed =
        window.connection.meter.note_if_error(session.cx.database, accepted.command(), text);
    if !session.is_silent() && !text.is_empty() {
        window.push_text(text);
    }
    if may_have_waited {
        window.replies.end_claim();
    }
    text.clear();
    text.shrink_to(KEPT_TEXT_LEN_MAX);
    match accepted {
        Accepted::Request(request) => window.push(request, session.is_silent()),
        Accepted::Message(call) => window.push_message(call, session.is_silent()),
        Accepted::Answered(call) => window.note_answered(call, has_failed),
        Accepted::Queued(call) => {
            window.connection.note_success(&call);
            window.keep_args(call.args);
        }
        Accepted::Rejected(command) => {
            window.connection.meter.note_rejected(session.cx.database, command);
        }
    }
    if may_have_waited || window.wait_count != wait_count {
        // Read the clock again: time may have passed, and later commands compute expiry from this
        // value.
        session.cx.now_ms = now_ms();
    }
}

impl net::Session for RespSession {
    /// Answers all whole requests in `input`.
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        if !self.is_set_up {
            if !await_map(&self.connection.server.node) {
                // Close the connection, because the rest of a pipeline must not run without its
                // `MULTI` or `SELECT`.
                replies.buffer().extend(error(NO_MAP));
                return Next::Close;
            }
            let server = &self.connection.server;
            self.session.cx.scan_order = scan_order_of(&server.node.map());
            server.context.redis.applications.await_first_read();
            self.reader.allow_payloads(redis::REPLY_LEN_MAX.min(lone_request_len_max()));
            self.is_set_up = true;
        }
        self.session.follow_directory();
        self.follow_placements();
        self.session.input_len = input.len();
        let mut rest = input;
        let next = self.execute_commands(&mut rest, replies);
        let Self { session, connection, .. } = self;
        if session.is_http() {
            // Send no replies: a web page may have made a browser connect, and must learn nothing.
            replies.buffer().clear();
        }
        // Checking the socket for more input costs a system call, so skip it after a short read.
        let may_have_more_input =
            input.len() >= PIPELINE_PART_LEN || connection.pipeline.has_failed();
        let was_input_over = std::mem::take(&mut connection.was_input_over);
        let has_more_commands = !rest.is_empty()
            || (may_have_more_input && !was_input_over && replies.has_more_input());
        if !has_more_commands {
            connection.pipeline.end();
        } else if connection.pipeline.is_grouped() {
            // Each read of the socket costs a commit, so read enough to fill a window.
            replies.widen_reads(LARGE_REPLY_LEN);
        }
        replies.keep_rest(rest.len());
        replies.count_received(input.len() - rest.len());
        replies.extend_lines(self.reader.long_payload_len());
        if session.is_subscribed() || session.is_monitor() || session.is_tracking() {
            replies.limit_idle(None);
        } else {
            replies.limit_idle(connection.server.context.idle_timeouts.redis);
        }
        replies.limit_stranger(session.needs_login());
        next
    }

    fn refusal(&self, refusal: Refusal) -> Option<Vec<u8>> {
        Some(Self::refusal(refusal))
    }
}
