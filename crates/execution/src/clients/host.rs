//! Implements what Redis's commands need from their [`Connection`].

use std::any::Any;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Instant;

use cluster::execution_paths::ClientWait;
use net::Pusher;
use node::request_counts::note_blocked;
use node::wall_clock;
use record_names::token_of;
use redis::host::{AwaitedKey, Connection, Retries, Servers};
use redis::{Request, RunTime};

use super::collector::collect;
use super::window::Window;
use crate::request::run_time;
use crate::wire::errors::{CHANGING, error};

impl Connection for Window<'_, '_> {
    fn servers(&self) -> &dyn Servers {
        &*self.connection.server
    }

    fn settle(&mut self) {
        self.flush();
        self.replies.wait_for_room();
    }

    fn execute(&mut self, requests: Vec<Request<'_>>, retries: Retries) -> Vec<Vec<u8>> {
        self.flush();
        self.wait_count += 1;
        let count = requests.len();
        let mut all = Vec::new();
        collect(self.connection, self.replies, requests.into_iter(), retries, |reply, _| {
            all.push(reply.to_vec());
            ControlFlow::Continue(())
        });
        // A reply is missing only if the client is gone.
        all.resize(count, error(CHANGING));
        all
    }

    fn try_claim(&mut self, len: usize) -> bool {
        self.flush();
        len <= self.replies.quota_len() || self.replies.raise_claim(len)
    }

    fn claim(&mut self, len: usize) -> bool {
        self.flush();
        self.wait_count += 1;
        self.replies.claim(len)
    }

    fn report_waits(&mut self, keys: Vec<AwaitedKey>, on_end: redis::host::OnEnd) -> Box<dyn Any> {
        self.replies.end_input_turn();
        self.replies.on_peer_end(on_end);
        let node = &self.connection.server.node;
        let wait_for = |AwaitedKey { name, condition }| ClientWait {
            slot: node.slot_of(token_of(&name)),
            key: name.into(),
            condition: condition.into(),
        };
        Box::new(node.report_waits(keys.into_iter().map(wait_for).collect()))
    }

    fn outlet(&mut self) -> Box<dyn redis::Outlet> {
        Box::new(Subscriber(self.replies.pusher()))
    }

    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64 {
        self.replies.flush_all();
        let begun_at = Instant::now();
        wait();
        note_blocked(begun_at.elapsed());
        self.wait_count += 1;
        self.connection.meter.start();
        self.connection.pipeline.resume();
        wall_clock::now_ms()
    }

    fn take_time(&mut self) -> RunTime {
        run_time::take(wall_clock::now_us(), 1)
    }

    fn has_client_ended(&self) -> bool {
        self.replies.has_peer_ended()
    }
}

/// Delivers pushed messages to a subscriber's connection.
#[derive(Debug)]
struct Subscriber(Pusher);

impl redis::Outlet for Subscriber {
    fn queue(&self, message: Arc<[u8]>) {
        self.0.queue(message);
    }

    fn queue_reply(&self, reply: Vec<u8>) {
        self.0.queue_reply(reply);
    }

    fn flush(&self) {
        self.0.flush();
    }

    fn close(&self) {
        self.0.close();
    }
}
