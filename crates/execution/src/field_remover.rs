//! Removes the expired hash fields that the node's sweeper has found, using ordinary requests
//! (R73).

use std::sync::Arc;

use cluster::Reply;
use node::{Client, Node, Pipeline};
use redis::{CallContext, Request};

use crate::request::job::Job;
use crate::request::level::present_context;

/// Selects the links and counters for the remover's requests. Clients may use the same number.
const CONNECTION_NUMBER: u64 = 0;

/// Removes expired hash fields. The context supplies the server's limits.
#[derive(Debug)]
pub struct FieldRemover(pub CallContext);

/// Collects the names of the hashes in which expired fields remain.
struct Unfinished(Vec<Vec<u8>>);

impl node::RemoveFields for FieldRemover {
    fn remove(&self, node: &Arc<Node>, names: &[Vec<u8>], count_max: u16) -> Vec<Vec<u8>> {
        let mut cx = present_context(self.0, node);
        let mut jobs = Vec::new();
        for (database, key) in names.iter().filter_map(|name| record_names::key_in(name)) {
            cx.database = database;
            jobs.push(Job::new(node, None, Request::remove_expired_fields(key, count_max, cx)));
        }
        let mut unfinished = Unfinished(Vec::new());
        Pipeline::new(node, CONNECTION_NUMBER).run_parts(&mut jobs, &mut unfinished);
        unfinished.0
    }
}

impl Client<Job<'_>> for Unfinished {
    /// Ignores refusals: the sweeper's next round finds such a hash again.
    fn reply(&mut self, job: &Job<'_>, reply: Reply, _: bool) {
        if let Reply::Updated { reply, .. } = reply
            && let Ok(Some((resp::Reply::Integer(1..), _))) = resp::read_reply(&reply)
        {
            self.0.push(job.request.key().to_vec());
        }
    }

    /// No client receives the replies, so they need not wait for a sync.
    fn hold(&mut self, _: u64) {}

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}
