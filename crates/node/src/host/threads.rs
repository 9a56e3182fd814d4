//! Starts and stops a server's background threads. Connections have threads of their own.
//!
//! | thread | what it does |
//! |---|---|
//! | `tick` | gives the state machine the time every 10 ms, and keeps the connection to the ECS |
//! | `heartbeats` | sends heartbeats, and ends the process if the state machine is stuck |
//! | `keep` | stores maps durably, with one sync for all that wait |
//! | `files` | begins new data files, so that the state machine does not wait for their syncs |
//! | `gossip` | gossips with other servers |
//! | `hints` | notifies other servers of keys that their blocked clients may wait for |
//! | `pages` | reads the records that learners lack, so that no connection waits for them |
//! | `sweep` | deletes the pages of collections that are gone |
//! | `scrub` | reads all files at a limited rate, and logs damage |
//! | `compact` | erases what was deleted, when an operator asks |
//! | `feed`, `expire` | send the events of keyspace notifications; delete expired values for them |
//! | `clients` | serves the inbox when clients' threads are busy |
//! | `sync` | syncs while others wait: with `--sync always`, or for a forced sync |

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use cluster::{Delta, Event, PageTicket};
use crossbeam_channel::{Receiver, Sender, bounded};

use crate::compaction::stages;
use crate::feed::expirer;
use crate::host::accept_watch::AcceptWatch;
use crate::host::{file_changes, ticker};
use crate::node::Node;
use crate::scrub::passes;
use crate::simulation;
use crate::storage::metadata::MetadataError;
use crate::storage::metadata_updates::{StoppedNode, persist_maps};
use crate::storage::reads::page;
use crate::storage::sweeper;

/// Stack size of these threads. Their calls are not nested deeply.
const STACK_LEN: usize = 512 * 1024;

/// The threads of a server.
#[derive(Debug)]
pub struct Threads {
    node: Arc<Node>,
    /// Nothing is sent on this channel. The threads end when it is dropped.
    stop: Sender<()>,
    stopped: Receiver<()>,
    threads: Vec<JoinHandle<()>>,
}

/// The inputs through which the threads receive their work.
pub(super) struct ThreadInputs {
    pub(super) accept_watch: AcceptWatch,
    /// Signals that lease renewals have arrived.
    pub(super) renewals: Receiver<()>,
    /// Changes of the map that must be stored.
    pub(super) deltas: Receiver<Delta>,
    pub(super) page_tickets: Receiver<PageTicket>,
    /// Signals that batches wait in the inbox.
    pub(super) inbox_wakeups: Receiver<()>,
}

impl Threads {
    pub(super) fn start(node: &Arc<Node>, inputs: ThreadInputs) -> Result<Self, MetadataError> {
        let ThreadInputs { accept_watch, renewals, deltas, page_tickets, inbox_wakeups } = inputs;
        let (stop, stopped) = bounded(0);
        let mut all = Self { node: Arc::clone(node), stop, stopped, threads: Vec::new() };
        all.spawn("tick", move |node, stopped| {
            ticker::run(node, accept_watch, &renewals, stopped)
        })?;
        // A simulated server has no peers and no subscribers, so it runs without these threads.
        if !simulation::is_on() {
            all.spawn("heartbeats", |node, stopped| node.send_heartbeats(stopped))?;
            all.spawn("pages", move |node, stopped| read_pages(node, &page_tickets, stopped))?;
            all.spawn("feed", Node::run_feed)?;
            all.spawn("expire", expirer::run)?;
            all.spawn("scrub", passes::run)?;
            all.spawn("compact", stages::run)?;
        }
        if !node.is_standalone() {
            all.spawn("keep", move |node, stopped| persist_maps(node, &deltas, stopped))?;
            all.spawn("files", file_changes::run)?;
            all.spawn("gossip", Node::gossip)?;
            all.spawn("hints", Node::send_hints)?;
        }
        all.spawn("clients", move |node, stopped| node.run_inbox_helper(&inbox_wakeups, stopped))?;
        all.spawn("sweep", sweeper::run)?;
        all.spawn("sync", |node, _| node.run_sync_helper())?;
        Ok(all)
    }

    fn spawn(
        &mut self,
        name: &str,
        work: impl FnOnce(&Arc<Node>, &Receiver<()>) + Send + 'static,
    ) -> Result<(), MetadataError> {
        let node = Arc::clone(&self.node);
        let stopped = self.stopped.clone();
        if simulation::is_on() {
            simulation::with(|it| it.spawn(Box::new(move || work(&node, &stopped))));
            return Ok(());
        }
        let builder = thread::Builder::new().name(name.into()).stack_size(STACK_LEN);
        let spawned = builder.spawn(move || work(&node, &stopped));
        self.threads.push(spawned.map_err(|cause| MetadataError::Thread { cause })?);
        Ok(())
    }

    /// Stops the threads and waits for them. Use the result to record whether the stop was clean.
    pub fn stop(self) -> StoppedNode {
        self.node.end_gossip();
        self.node.hang_up();
        drop(self.stop);
        self.node.stop_sync_helper();
        for thread in self.threads {
            if thread.join().is_err() {
                log::error!("a thread of the server panicked");
            }
        }
        StoppedNode::of(&self.node)
    }
}

/// Reads the pages of records that the state machine sends to learners.
fn read_pages(node: &Arc<Node>, tickets: &Receiver<PageTicket>, stopped: &Receiver<()>) {
    loop {
        let ticket = crossbeam_channel::select! {
            recv(stopped) -> _ => return,
            recv(tickets) -> ticket => match ticket {
                Ok(ticket) => ticket,
                Err(_) => return,
            },
        };
        let page = page(&node.store, ticket.slot, ticket.above, ticket.len_max);
        node.handle(Event::PageDone(ticket, page));
    }
}
