//! Executes reads for the server's own use, independently of any connection's requests.

use std::sync::Arc;

use cluster::{Refusal, Reply};
use node::front_end::AnyPath;
use node::{BATCH_COUNT_MAX, Client, Node, Pipeline};
use redis::Request;

use super::job::Job;
use super::level::present_context;
use crate::context::server_context::ServerContext;
use crate::wire::errors::{CHANGING, refusal_text};

/// The replies to reads, in their order.
struct Collected(Vec<redis::Outcome<Vec<u8>>>);

impl<R> Client<R> for Collected {
    fn reply(&mut self, _: &R, reply: Reply, _: bool) {
        self.0.push(match reply {
            Reply::Updated { reply, .. } => match reply.strip_prefix(b"-") {
                Some(text) => Err(String::from_utf8_lossy(text).trim_end().to_owned().into()),
                None => Ok(redis::Tally::split_off(&reply).1.to_vec()),
            },
            Reply::Refused(Refusal::Broken) => Err(refusal_text(Refusal::Broken).into()),
            _ => Err(CHANGING.into()),
        });
    }

    fn hold(&mut self, _: u64) {}

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}

/// Returns the current value of a key, for this server's own use.
pub(crate) fn peek(
    context: &ServerContext,
    node: &Arc<Node>,
    database: u8,
    key: &[u8],
) -> redis::Outcome<Option<Vec<u8>>> {
    let cx = present_context(context.call_context, node);
    // Any connection number will do: it only selects links and counters, so clients may use the
    // same number.
    let connection_number = 0;
    let reads = &mut [Job::new(node, None, Request::peek(database, key, cx))];
    redis::peeked_value(&run_apart(node, connection_number, reads).pop().ok_or(CHANGING)??)
}

/// Executes internal requests with short replies, and returns the replies in order.
pub(crate) fn run_apart(
    node: &Arc<Node>,
    connection_number: u64,
    reads: &mut [impl AnyPath],
) -> Vec<redis::Outcome<Vec<u8>>> {
    // Use a new pipeline, which has its own time limit. So the client's commands continue even if,
    // for example, a script cannot be sent to the other servers.
    run_in(Pipeline::new(node, connection_number), reads)
}

/// Executes internal requests in `pipeline`, and returns their replies in order.
pub(crate) fn run_in(
    mut pipeline: Pipeline,
    reads: &mut [impl AnyPath],
) -> Vec<redis::Outcome<Vec<u8>>> {
    let mut answers = Collected(Vec::new());
    for round in reads.chunks_mut(BATCH_COUNT_MAX) {
        pipeline.run_parts(round, &mut answers);
    }
    answers.0
}
