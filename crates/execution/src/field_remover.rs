//! Removes the expired fields that the node's sweeper has found, by requests like a client's (R73).

use std::sync::Arc;

use cluster::Reply;
use node::{Client, Node, Pipeline};
use redis::{CallContext, Request};

use crate::request::job::Job;
use crate::request::level::present_context;

/// Selects the links and counters of its requests. Clients may have the same.
const CONNECTION_NUMBER: u64 = 0;

/// The remover, with the server's limits.
#[derive(Debug)]
pub struct FieldRemover(pub CallContext);

/// Collects the names of the hashes that have more expired fields.
struct Unfinished(Vec<Vec<u8>>);

impl node::RemoveFields for FieldRemover {
    fn remove(&self, node: &Arc<Node>, names: &[Vec<u8>], count_max: u16) -> Vec<Vec<u8>> {
        let mut cx = present_context(self.0, node);
        let mut jobs = Vec::new();
        for (database, key) in names.iter().filter_map(|name| names::key_in(name)) {
            cx.database = database;
            jobs.push(Job::new(node, None, Request::remove_expired_fields(key, count_max, cx)));
        }
        let mut unfinished = Unfinished(Vec::new());
        Pipeline::new(node, CONNECTION_NUMBER).run_parts(&mut jobs, &mut unfinished);
        unfinished.0
    }
}

impl Client<Job<'_>> for Unfinished {
    /// The sweeper's next round finds a hash whose request was refused.
    fn reply(&mut self, job: &Job<'_>, reply: Reply, _: bool) {
        if let Reply::Updated { reply, .. } = reply
            && let Ok(Some((resp::Reply::Integer(1..), _))) = resp::read_reply(&reply)
        {
            self.0.push(job.request.key().to_vec());
        }
    }

    /// Nobody hears the replies, so they need no sync.
    fn hold(&mut self, _: u64) {}

    fn claim(&mut self, _: usize) -> bool {
        true
    }
}
