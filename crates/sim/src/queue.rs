//! The simulator's event queue. Events are ordered by time, and those of the same time in the order
//! in which they were scheduled.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A point in the true virtual time, in nanoseconds since the start of the run.
pub type Nanos = u64;

/// A thousandth of a second.
pub const MS: Nanos = 1_000_000;
/// A second.
pub const SECOND: Nanos = 1_000 * MS;

/// An event of the simulation. `boot` identifies a process's incarnation: an event for an earlier
/// incarnation is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum What {
    /// The server's state machine gets a tick.
    Tick { node: usize, boot: u32 },
    /// The server's host sends heartbeats.
    Beat { node: usize, boot: u32 },
    /// The server's state machine gets the messages that have arrived on heartbeat connections.
    Hear { node: usize, boot: u32 },
    /// The server's state machine may run a waiting script.
    Turn { node: usize, boot: u32 },
    /// The server's state machine seals the open batches that are due.
    SealDue { node: usize, boot: u32 },
    /// A writer of the load sends its next write.
    Bulk { writer: usize },
    /// The server's gossip gets a tick.
    GossipTick { node: usize, boot: u32 },
    /// A gossip message arrives.
    Letter { index: usize },
    /// The coordinator gets a tick.
    EcsTick { boot: u32 },
    /// An event of the replicated ECS.
    Group(crate::hosts::group::Happening),
    /// The first message in flight to this end of a connection arrives.
    Deliver { conn: usize, end: usize, turn: u32 },
    /// This end learns that the connection is gone.
    Closed { conn: usize, end: usize },
    /// An attempt to connect succeeds or fails.
    Connecting { index: usize, is_made: bool },
    /// The host of a server tries to reach the coordinator.
    EcsConnect { node: usize, boot: u32 },
    /// A write call returns.
    WriteDone { node: usize, boot: u32, position: u64 },
    /// A sync ends.
    SyncDone { node: usize, boot: u32, position: u64 },
    /// The operating system writes back the data that no sync waits for.
    WriteBack { node: usize, boot: u32 },
    /// The oldest map that is being written becomes durable.
    Persisted { node: usize, boot: u32 },
    /// A read is done.
    ReadDone { node: usize, boot: u32, index: usize },
    /// A read under a permit takes its next step.
    Permitted { node: usize, boot: u32, index: usize },
    /// A thread gives the state machine the events that it has gathered.
    Gathered { node: usize, boot: u32 },
    /// A page is read.
    PageDone { node: usize, boot: u32, index: usize },
    /// A client's request arrives at its server.
    Request { attempt: usize },
    /// The answer arrives at the client.
    Answer { attempt: usize },
    /// The client gives up its connection.
    Lost { attempt: usize },
    /// A client's timer fires.
    Wake { client: usize },
    /// A server's map arrives at a client that asked.
    TellMap { client: usize, node: usize },
    /// A process is started.
    Start { node: usize, boot: u32 },
    /// The coordinator is started.
    EcsStart { boot: u32 },
    /// One end gives up a connection that crosses a partition.
    GiveUp { conn: usize, first: usize },
    /// The next fault begins.
    Fault,
    /// A fault follows an early reply in a slot.
    StrikeMembers { slot: u16 },
    /// A fault ends.
    FaultEnd { index: usize },
    /// A slot's pair of counters takes its next step.
    Pair { slot: u16 },
    /// A slot is to be cleared.
    Clear { slot: u16 },
    /// A client uses the database whose placement changes.
    Visit,
    /// The busy server counts writes to the pinned slots.
    Busy { node: usize },
    /// A server's applications and their operator get a turn.
    Applications { node: usize },
    /// A connection that sends pipelines is woken.
    Pipeline { index: usize },
    /// An event of the transactions workload at a server.
    Transactions(usize, crate::workloads::transactions::Happening),
    /// An event of a server's feed of keyspace events.
    Feed(usize, crate::hosts::feed::Happening),
    /// An event of the recorder.
    Recorder(crate::recording::Happening),
    /// A server does a task for the recorder, or for a snapshot.
    History { node: usize, index: usize },
    /// A process dies in its next step.
    Dies { node: usize, boot: u32 },
    /// A server is put onto the ring.
    Join { node: usize },
    /// The new primary in a one-way partition stops receiving messages.
    OneWayPartitionCloses,
    /// The simulator checks whether the cluster has reacted to a stall.
    HangSeen,
    /// The operator looks for servers that never come back.
    Operate,
    /// The operator looks for copies that differ.
    SettleDisputes,
    /// A server's files are set aside.
    SetAside { node: usize, boot: u32 },
    /// All faults end.
    Heal,
    /// Clients stop starting new operations.
    StopClients,
    /// The simulator checks whether all is done.
    CheckDone,
    /// A slot is probed, to measure an outage.
    Probe { slot: u16 },
    /// The measured fault.
    Strike,
    /// The next restart may begin.
    Restart,
    /// A server gets SIGTERM.
    Terminate { node: usize },
    /// The host of a stopping server checks the stop's progress.
    Stopping { node: usize, boot: u32 },
}

/// The queue.
#[derive(Debug, Default)]
pub struct Queue {
    heap: BinaryHeap<Reverse<(Nanos, u64, What)>>,
    sequence: u64,
}

impl Queue {
    /// Schedules an event.
    pub fn push(&mut self, at: Nanos, what: What) {
        self.sequence += 1;
        self.heap.push(Reverse((at, self.sequence, what)));
    }

    /// Removes and returns the earliest event.
    pub fn pop(&mut self) -> Option<(Nanos, What)> {
        self.heap.pop().map(|Reverse((at, _, what))| (at, what))
    }
}
