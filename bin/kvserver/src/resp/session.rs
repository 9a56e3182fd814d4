//! A connection of a Redis client: finds the commands in one read of the socket, and has them
//! executed in order.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use cluster::router::Router;
use net::{Next, Peer, Refusal, Replies};
use node::Node;
use node::wall_clock::now_ms;
use redis::{Accepted, Endpoints, NO_LOGIN, TOO_MANY_CLIENTS};
use resp::{Arg, Limits, RequestReader};

use super::replies::error;
use super::window::{Connection, Window};
use crate::context::ServerContext;

/// Most arguments of a request.
const ARG_COUNT_MAX: usize = 1024 * 1024;

/// A read of so many bytes may be a part of a pipeline. Clients write a shorter one in one piece.
const PIPELINE_PART_LEN: usize = 4096;

/// Redis's clients know this word as a reason to try again.
const NO_MAP: &str = "LOADING the server has no map of its cluster yet";

/// A connection of a Redis client.
#[derive(Debug)]
pub(crate) struct RespSession {
    session: redis::Session,
    reader: RequestReader,
    connection: Connection,
    /// The reply to a command that needs no keys.
    text: Vec<u8>,
}

impl RespSession {
    /// Returns the session of a new connection, with its `number` on this server.
    pub(crate) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        (number, peer): (u64, &Peer),
        replies: &mut Replies,
    ) -> Self {
        super::scheduling::stop_preempting();
        replies.frame_by_session();
        replies.limit_idle(common.idle_timeouts.redis);
        let login = common.security.login(peer.remote);
        replies.limit_stranger(login.is_pending());
        replies.mark_client();
        let endpoints =
            Endpoints { remote: peer.remote, local: peer.local, close: Arc::new(replies.closer()) };
        let session = redis::Session::new(&common.redis, login, common.call_context, endpoints);
        let arg_len_max = common.limits.value_len_max.max(common.limits.key_len_max);
        Self {
            reader: RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max }),
            connection: Connection::new(common, node, number, session.meter()),
            session,
            text: Vec::new(),
        }
    }

    /// Returns the refusal of the connection in Redis's form.
    pub(crate) fn refusal(refusal: Refusal) -> Vec<u8> {
        match refusal {
            Refusal::TooManyConnections { .. } | Refusal::NoThread => error(TOO_MANY_CLIENTS),
            Refusal::NeedsLogin => error(NO_LOGIN),
            refusal => error(&format!("ERR {refusal}")),
        }
    }
}

/// Returns whether a server has a map, and so knows the format level (R48).
fn has_map(node: &Node) -> bool {
    node.map().version().0 > 0
}

/// Waits for a new server's first map as long as a command waits for a primary. Returns whether it
/// has come.
fn await_map(node: &Node) -> bool {
    let begun_at = Instant::now();
    while !has_map(node) && begun_at.elapsed() < Router::RETRY_MAX {
        thread::sleep(Router::RETRY_PAUSE);
    }
    has_map(node)
}

/// Takes one command.
fn accept<'a>(
    session: &mut redis::Session,
    args: Vec<Arg<'a>>,
    window: &mut Window<'a, '_>,
    text: &mut Vec<u8>,
) {
    let flush_count = window.flush_count;
    let accepted = session.accept(args, window, text);
    let has_failed = text.starts_with(b"-");
    if !session.is_silent() && !text.is_empty() {
        window.push_text(text);
    }
    *text = recycled(std::mem::take(text));
    match accepted {
        Accepted::Request(request) => window.push(request, session.is_silent()),
        Accepted::Message(call) => window.push_message(call, session.is_silent()),
        Accepted::Answered(call) => window.note_answered(call, has_failed),
        Accepted::Queued(command) => window.note(Some(command), false),
        Accepted::Rejected(command) => window.note(command, true),
    }
    if window.flush_count != flush_count {
        // It may have waited for disks and other servers.
        session.cx.now_ms = now_ms();
    }
}

/// Returns an empty buffer, with the memory of `text` if that is little.
fn recycled(mut text: Vec<u8>) -> Vec<u8> {
    text.clear();
    text.shrink_to(256);
    text
}

impl net::Session for RespSession {
    /// Answers all whole requests in `input`.
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let Self { session, reader, connection, text } = self;
        // The level never falls.
        if !session.cx.has_collections {
            if !await_map(&connection.node) {
                // The rest of a pipeline must not run without its `MULTI` or `SELECT`.
                replies.buffer().extend(error(NO_MAP));
                return Next::Close;
            }
            session.cx.has_collections = connection.node.map().has_collections();
        }
        let (mut window, mut rest) = (Window::new(connection, replies), input);
        session.cx.now_ms = now_ms();
        session.login.refresh();
        let next = loop {
            let mut args = window.take_args();
            match reader.read(rest, &mut args) {
                Ok(Some(len)) => rest = rest.get(len..).unwrap_or_default(),
                Ok(None) => {
                    window.keep_args(args);
                    break Next::Continue;
                }
                Err(why) => {
                    window.push_text(&error(&format!("ERR {why}")));
                    break Next::Close;
                }
            }
            if !args.is_empty() {
                accept(session, args, &mut window, text);
            }
            if session.is_closing() || window.replies.is_dead() {
                break Next::Close;
            }
        };
        window.finish();
        if session.is_http() {
            replies.buffer().clear();
        }
        let may_go_on = input.len() >= PIPELINE_PART_LEN || connection.pipeline.is_late();
        if rest.is_empty() && !(may_go_on && replies.has_more_input()) {
            connection.pipeline.end();
        }
        replies.keep_rest(rest.len());
        let idle_timeout = connection.common.idle_timeouts.redis;
        replies.limit_idle(idle_timeout.filter(|_| !session.is_subscribed()));
        replies.limit_stranger(session.login.is_pending());
        next
    }

    fn refusal(&self, refusal: Refusal) -> Option<Vec<u8>> {
        Some(Self::refusal(refusal))
    }
}
