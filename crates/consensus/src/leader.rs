//! The leader's state: runs the coordinator, and holds back the coordinator's output until it is
//! safe to send.
//!
//! The coordinator starts from the committed state once the leader has applied its whole log, and
//! ends when the leadership ends (R33). The coordinator's state runs ahead of the committed log, so
//! its output must wait:
//!
//! | output | waits for |
//! |---|---|
//! | to a server | all earlier decisions to be committed (R32) |
//! | to an operator | the same commits, and a *proof* of leadership: a majority's answer to a heartbeat sent after the request (R36) |

use std::collections::VecDeque;
use std::time::Duration;

use cluster::Time;
use cluster::coordinator::{self, Answer, Coordinator, Memory, Ticket};
use raft::{ReadState, StateRole};

use crate::event::{Action, Outcome};
use crate::node::Node;
use crate::reconfigure::Removal;
use crate::state::{Change, json};

/// How often the coordinator gets a tick: twice as often as it requires.
const COORDINATOR_TICK: Duration = Duration::from_millis(50);

/// How long to wait for a proof of leadership before requesting another. The proof's heartbeats may
/// be lost.
const PROOF_MAX: Duration = Duration::from_millis(100);

/// If other voters can replace the leader, it gives up its leadership when a write takes this much
/// longer than its usual syncs. By then they have elected a successor.
const SYNC_MAX: Duration = Duration::from_secs(2);

/// Maximum number of actions that may be held back. It limits memory when the disks are slow,
/// because a reply can be a whole map of 1 MiB.
const WAITING_COUNT_MAX: usize = 256;

pub(crate) struct Leader {
    pub(crate) coordinator: Coordinator,
    term: u64,
    pub(crate) since: Time,
    ticked_at: Time,
    /// The coordinator's state besides the map (its *memory*), as it was last proposed.
    memory: Memory,
    /// Actions for servers, each with the log index that must be committed before it is sent.
    queue: VecDeque<(u64, Action)>,
    unproven: VecDeque<Unproven>,
    /// The number of the most recently requested proof of leadership, and the time of the request.
    asked: (u64, Time),
    /// The number of the newest proof that has arrived.
    proven: u64,
    pub(crate) removal: Option<Removal>,
}

/// An action that waits until a log index is committed and a proof of leadership has arrived.
struct Unproven {
    index: u64,
    proof: u64,
    action: Action,
    /// The action to execute instead if the leadership ends first.
    otherwise: Action,
}

impl Node {
    /// Returns whether so many actions are held back that the host should stop reading from servers
    /// and operators.
    #[must_use]
    pub fn is_backlogged(&self) -> bool {
        self.leader
            .as_ref()
            .is_some_and(|it| it.queue.len() + it.unproven.len() >= WAITING_COUNT_MAX)
    }

    /// Starts the coordinator if this node is the leader, and the outcome of all earlier decisions
    /// is known.
    pub(crate) fn begin_leadership(&mut self) {
        let raft = &self.raft.raft;
        let Some(state) = self.state().filter(|_| self.leader.is_none()) else { return };
        let is_applied = state.index == raft.raft_log.last_index()
            || mutant!("the coordinator starts before its log is applied");
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() || !is_applied {
            return;
        }
        let (now, memory) = (self.now, state.memory.clone());
        let settings = self.settings.coordinator.clone();
        self.leader = Some(Leader {
            coordinator: Coordinator::resume(now, settings, state.map.clone(), &memory),
            term: raft.term,
            since: now,
            ticked_at: now,
            memory,
            queue: VecDeque::new(),
            unproven: VecDeque::new(),
            // Number the proofs from the current time, so that they are higher than those of an
            // earlier coordinator in this term.
            asked: (now.0, now),
            proven: now.0,
            removal: None,
        });
        self.coordinate(coordinator::Event::Tick);
        for connection in self.servers.clone() {
            self.coordinate(coordinator::Event::Connected(connection));
        }
        self.announce();
    }

    /// Ends the coordinator if the node no longer leads in its term, or is handing the leadership over.
    pub(crate) fn check_leadership(&mut self) {
        let raft = &self.raft.raft;
        let leads = raft.state == StateRole::Leader && raft.lead_transferee.is_none();
        let has_ended = self.leader.as_ref().is_some_and(|it| !leads || it.term != raft.term);
        if has_ended && !mutant!("the coordinator outlives its leadership") {
            self.actions.push(Action::Note("this node no longer leads".into()));
            self.end_leadership();
        }
    }

    pub(crate) fn end_leadership(&mut self) {
        let Some(leader) = self.leader.take() else { return };
        let closes = leader.queue.into_iter().filter(|(_, it)| matches!(it, Action::Close(_)));
        self.actions.extend(closes.map(|(_, close)| close));
        self.actions.extend(leader.unproven.into_iter().map(|waiting| waiting.otherwise));
        self.actions.extend(leader.removal.map(Removal::give_up));
        if !mutant!("connections outlive a leadership") {
            self.actions.extend(std::mem::take(&mut self.servers).into_iter().map(Action::Close));
        }
    }

    pub(crate) fn tick_coordinator(&mut self) {
        let has_other_voters = self.members().is_some_and(|members| !members.has_single_voter());
        let sync_max = SYNC_MAX + 3 * self.timers.sync(self.now);
        if has_other_voters && self.leader.is_some() && self.sync_age(self.now) > sync_max {
            // Give up the leadership now: `raft` is paused during the write, so it would not learn
            // that a successor was elected.
            self.actions
                .push(Action::Warn("this node gives up the lead: a write takes too long".into()));
            self.end_leadership();
        }
        let (now, is_backlogged) = (self.now, self.is_backlogged());
        let Some(leader) = &mut self.leader else { return };
        if now.since(leader.ticked_at) >= COORDINATOR_TICK && !is_backlogged {
            leader.ticked_at = now;
            self.coordinate(coordinator::Event::Tick);
        }
    }

    /// Steps the coordinator, proposes its decisions, and queues its other actions.
    pub(crate) fn coordinate(&mut self, event: coordinator::Event) {
        let storable_level = self.levels().map(|(_, level)| level).min().unwrap_or_default();
        let Some(leader) = &mut self.leader else {
            if let coordinator::Event::Command(ticket, _)
            | coordinator::Event::Spread(ticket, _)
            | coordinator::Event::Recover(ticket, ..) = event
            {
                self.actions.push(Action::Answer(ticket, Outcome::NotLeader));
            }
            return;
        };
        let mut actions = Vec::new();
        leader.coordinator.set_storable_level(storable_level);
        leader.coordinator.step(self.now, event, &mut actions);
        let memory = leader.coordinator.memory(self.now);
        if memory != leader.memory && !mutant!("the coordinator's memory not replicated") {
            // Propose the coordinator's changed memory before its decisions, so that no decision is
            // committed without that memory.
            leader.memory.clone_from(&memory);
            self.propose(&Change::Memory(memory));
        }
        let has_decided = actions.iter().any(|it| matches!(it, coordinator::Action::Log(_)));
        for action in actions {
            match action {
                coordinator::Action::Log(entry) => self.propose(&Change::Decision(entry)),
                coordinator::Action::Send(to, message)
                    if mutant!("told before it is committed")
                        || mutant!("an answer passes a decision") && !has_decided =>
                {
                    self.actions.push(Action::ToServer(to, message));
                }
                coordinator::Action::Send(to, message) => self.queue(Action::ToServer(to, message)),
                coordinator::Action::Close(connection) => {
                    self.servers.remove(&connection);
                    self.queue(Action::Close(connection));
                }
                coordinator::Action::Note(note) => self.queue(Action::Note(note)),
                coordinator::Action::Answer(ticket, answer) => {
                    let answer = Action::Answer(ticket, Outcome::Answered(answer));
                    self.queue_unproven(answer, Action::Answer(ticket, Outcome::Unknown));
                }
            }
        }
    }

    /// Appends a change to the log.
    pub(crate) fn propose(&mut self, change: &Change) {
        // Assert the role, because on a follower `raft` would forward the proposal to the leader.
        assert_eq!(self.raft.raft.state, StateRole::Leader, "only the leader proposes");
        let text = json(change).into_bytes();
        let proposed = match (change, self.members()) {
            (Change::Nodes(change), Some(members)) => {
                let change = members.raft_change(change);
                self.raft.propose_conf_change(text, change)
            }
            _ => self.raft.propose(text, Vec::new()),
        };
        assert_eq!(proposed, Ok(()), "a leader that hands nothing over takes every proposal");
    }

    pub(crate) fn confirm(&mut self, ticket: Ticket) {
        let done = Action::Answer(ticket, Outcome::Answered(Answer::Done));
        self.queue_unproven(done, Action::Answer(ticket, Outcome::NotLeader));
    }

    fn queue(&mut self, action: Action) {
        let index = self.raft.raft.raft_log.last_index();
        if let Some(leader) = &mut self.leader {
            leader.queue.push_back((index, action));
        }
    }

    /// Queues `action` until this node has proved that it was the leader at this point. If it
    /// cannot, `otherwise` is executed instead.
    pub(crate) fn queue_unproven(&mut self, action: Action, otherwise: Action) {
        let Some(leader) = &mut self.leader else { return self.actions.push(otherwise) };
        let proof = match () {
            () if mutant!("an operator answered without proof") => 0,
            () if mutant!("an earlier proof reused") && leader.asked.0 > leader.since.0 => {
                leader.asked.0
            }
            () => leader.asked.0 + 1,
        };
        let index = self.raft.raft.raft_log.last_index();
        leader.unproven.push_back(Unproven { index, proof, action, otherwise });
    }

    /// Requests a proof of leadership if one is needed. Each request gets a new number, or a late
    /// reply to an earlier request would count as a proof.
    pub(crate) fn ask_for_proof(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        let (asked, at) = leader.asked;
        let is_needed = leader.unproven.back().is_some_and(|last| last.proof > leader.proven);
        if is_needed && (asked == leader.proven || self.now.since(at) >= PROOF_MAX) {
            leader.asked = (asked + 1, self.now);
            self.raft.read_index((asked + 1).to_be_bytes().to_vec());
        }
    }

    pub(crate) fn note_proofs(&mut self, proofs: &[ReadState]) {
        let Some(leader) = &mut self.leader else { return };
        let numbers =
            proofs.iter().filter_map(|proof| proof.request_ctx.as_slice().try_into().ok());
        leader.proven = numbers.map(u64::from_be_bytes).fold(leader.proven, u64::max);
    }

    /// Releases the queued actions that no longer need to wait.
    pub(crate) fn release(&mut self) {
        let applied = self.raft.store().applied();
        let Some(leader) = &mut self.leader else { return };
        let count = leader.queue.iter().take_while(|(index, _)| *index <= applied).count();
        self.actions.extend(leader.queue.drain(..count).map(|(_, action)| action));
        let is_due = |it: &&Unproven| it.index <= applied && it.proof <= leader.proven;
        let count = leader.unproven.iter().take_while(is_due).count();
        self.actions.extend(leader.unproven.drain(..count).map(|waiting| waiting.action));
    }
}
