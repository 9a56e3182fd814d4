//! Dispatches each broadcast [question](records::questions) to the code that answers it.

use cluster::fence::Stamp;
use node::{Broadcast, Node};
use records::questions::{NodeQuestion, Question};
use resp::{Arg, Protocol, Writer};

use crate::activity::gathering;
use crate::context::server_context::ServerContext;
use crate::{cache, delivery};

/// Handles a broadcast, and returns the answer. `stamp` says how current the sender's settings are.
/// `has_pass` is set unless the sender is *behind the fence*: it has missed a change of the
/// settings that revokes access.
pub(super) fn hear(
    context: &ServerContext,
    node: &Node,
    &Broadcast { has_gap, hints, words }: &Broadcast<'_, '_>,
    stamp: Stamp,
    has_pass: bool,
) -> Vec<u8> {
    // Check this server too. A server that is behind the fence may have clients of a database's
    // former owner, so it must not pass messages on to them (R177). Dropped events show as a gap in
    // their sender's next frame (R70).
    let is_behind = node.stamp().is_behind(stamp);
    let of_clients = if is_behind {
        context.delivery.wake();
        context.redis.hear(has_gap || redis::has_messages(words), &[], &[])
    } else if has_pass {
        context.redis.hear(has_gap, hints, words)
    } else {
        let revision = stamp.confirmed.unwrap_or_default();
        context.redis.handle_broadcast_from_behind_fence(revision, has_gap, words)
    };

    // Only questions about the settings pass the fence.
    let is_admitted = has_pass && !is_behind;
    let text = match Question::split(words) {
        Some((question, args)) if is_admitted || matches!(question, Question::Settings(_)) => {
            answer(context, node, question, args)
        }
        _ => None,
    };
    let Some(text) = text else { return of_clients };
    let mut reply = Vec::new();
    Writer::new(&mut reply, Protocol::Resp2).bulk(text);
    reply
}

/// Returns the string that answers a question; `None` if the answer is not a string, or `args` are
/// malformed.
fn answer(
    context: &ServerContext,
    node: &Node,
    question: Question,
    args: &[Arg<'_>],
) -> Option<Vec<u8>> {
    match question {
        Question::Settings(question) => delivery::questions::answer(context, node, question, args),
        Question::Cache(question) => cache::questions::answer(context, node, question, args),
        Question::Activity(question) => gathering::answer(context, node, question, args),
        Question::Node(NodeQuestion::Frame) => node.hear_frame(args.first()?),
        Question::Node(NodeQuestion::Setting) => node.hear_setting(args.first()?),
        Question::Node(NodeQuestion::Compact) => node.hear_compaction(args),
        // The crate `redis` has already answered `Clients` questions, and `Primary` questions are
        // never broadcast.
        Question::Clients(_) | Question::Primary(_) => None,
    }
}
