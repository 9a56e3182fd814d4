//! The session of a connection on which another server passes on commands of Redis clients. They are carried out here or not at all.

use std::sync::Arc;
use std::time::Duration;

use net::{Next, Replies};
use resp::{Arg, Limits, RequestReader};

use super::super::host::Node;
use super::large_values::LargeValues;
use super::redis_session::context;
use super::replies::error_reply;
use super::routed::{Routed, Tag};
use crate::context::ServerContext;
use crate::redis::call::{Call, Failure, Kind, Verb};
use crate::redis::table;

/// Most arguments: those of all commands in a transaction.
const ARG_COUNT_MAX: usize = 1 << 30;

/// How long a write may wait for copies that make no progress until the other server is told that the outcome is unknown, and asks again: longer than a failover
/// takes. Other clients' commands wait behind it.
const OUTCOME_MAX: Duration = Duration::from_secs(2);

/// A connection of another server.
#[derive(Debug)]
pub(in crate::node) struct PassedOnSession {
    common: Arc<ServerContext>,
    node: Arc<Node>,
    reader: RequestReader,
    /// Those of the batch that is arriving.
    large: LargeValues,
}

impl PassedOnSession {
    pub(in crate::node) fn new(
        common: &Arc<ServerContext>,
        node: &Arc<Node>,
        replies: &mut Replies,
    ) -> Self {
        replies.frame_by_session();
        replies.limit_idle(None);
        // Other servers' clients depend on it.
        replies.exempt_input();
        // The other server waits for this before it sends what clients wrote.
        replies.buffer().extend_from_slice(b"+OK\r\n");
        // The client's own server has checked the lengths, perhaps with other limits. This one's hold for each command.
        let arg_len_max = bitcask::Config::VALUE_LEN_CEILING;
        let reader = RequestReader::new(Limits { arg_count_max: ARG_COUNT_MAX, arg_len_max });
        Self {
            common: Arc::clone(common),
            node: Arc::clone(node),
            reader,
            large: LargeValues::default(),
        }
    }

    /// Carries out all whole requests in `input` together.
    pub(in crate::node) fn handle_input(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let (mut rest, mut args, mut all) = (input, Vec::new(), Vec::new());
        let next = loop {
            match self.reader.read(rest, &mut args) {
                Ok(Some(len)) => {
                    rest = rest.get(len..).unwrap_or_default();
                    all.push(self.routed(std::mem::take(&mut args)));
                }
                Ok(None) => break Next::Continue,
                Err(error) => {
                    // There is no reply that the other server could take for one to a certain client.
                    log::warn!("closed a connection on which a server passed commands on: {error}");
                    break Next::Close;
                }
            }
        };
        let open = all.iter_mut().flatten();
        self.node.run_here(
            self.node.read_all_here(open.collect()),
            self.node.progress.allow(OUTCOME_MAX),
        );
        // A read that had no permit has one now.
        self.node
            .read_all_here(all.iter_mut().flatten().filter(|routed| routed.needs_try()).collect());
        for routed in all {
            let reply = routed.map_or_else(|reply| reply, Routed::into_reply_between_servers);
            replies.push_value(&reply, b"");
            replies.end_reply();
        }
        replies.keep_rest(rest.len());
        next
    }

    /// Returns the command in a request, or its reply if that needs no machine.
    fn routed<'a>(&mut self, mut args: Vec<Arg<'a>>) -> Result<Routed<'a>, Vec<u8>> {
        let unknown = || {
            error_reply("ERR the key's server has another version and does not know the command")
        };
        let tag = args.first().and_then(|tag| Tag::parse(tag)).ok_or_else(unknown)?;
        args.remove(0);
        if tag.is_first {
            self.large = LargeValues::default();
        }
        let command =
            args.first().and_then(|name| table::find_passed_on(name)).ok_or_else(unknown)?;
        let call = Call { command, args, cx: context(&self.common, tag.protocol) };
        call.check_lengths().map_err(|Failure(text)| error_reply(&text))?;
        let reply = match command.kind {
            Kind::Read(_) | Kind::Write(_) if call.args.len() > 1 => {
                let mut routed = Routed::new(&self.node, call, tag.request);
                routed.must_be_small = tag.must_be_small;
                if self.large.admit(&self.node, &mut routed) {
                    return Ok(routed);
                }
                // The client's own server claims the memory. If this one waited for it, other clients' commands would wait too.
                routed.into_reply_between_servers()
            }
            Kind::Session(Verb::Scan) => self.node.answer_part(&call),
            Kind::Session(Verb::Dbsize) => format!(":{}\r\n", self.node.own_key_count()).into(),
            Kind::Session(Verb::ScriptLoad) => {
                self.node.redis.scripts.add(call.arg(1));
                b"+OK\r\n".to_vec()
            }
            _ => unknown(),
        };
        Err(reply)
    }
}
