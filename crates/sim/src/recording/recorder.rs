//! Simulates the host of the recorder (the program that saves the store's history): its process,
//! its connections and its faults.
//!
//! The recorder is killed, often between two changes to its folder, and its disk gets full. Its
//! requests and their replies are delayed, lost and reordered. Network partitions between servers
//! do not affect the recorder, so it can also hear from a primary that has been replaced.

use cluster::Time;
use cluster::history::{RecorderId, Reply, Request};
use history::{Action, Event, MemoryFolder, Notice, Recorder, Ticket, Trouble};

use super::folder::WatchedFolder;
use super::servers::{Asker, Work};
use crate::hosts::node::{Host, put};
use crate::plan::FAULTS_FROM;
use crate::queue::{MS, Nanos, SECOND, What};
use crate::tell;
use crate::world::World;

const HOUR_MS: i64 = 3_600_000;

/// The time of day at the start. It is far above zero, so that a clock can jump back.
const CLOCK_START_MS: i64 = 1_000 * HOUR_MS;

/// The possible errors of a clock that jumps.
const CLOCK_ERRORS_MS: [i64; 6] = [0, 0, HOUR_MS, -HOUR_MS, 192 * HOUR_MS, -192 * HOUR_MS];

/// A scheduled event of the recorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Happening {
    /// The recorder's process starts.
    Start,
    /// The recorder's deadline may have come.
    Wake,
    /// The answer at this index of `RecorderHost::answers` arrives.
    Answer(usize),
    /// The recorder has a fault.
    Fault,
    /// The recorder goes away until the faults are over.
    Leave,
}

/// A request's answer, for one incarnation of the recorder.
#[derive(Debug)]
struct Answer {
    boot: u32,
    ticket: Ticket,
    reply: Result<Reply, String>,
}

/// The recorder's process and its disk.
#[derive(Debug, Default)]
pub(super) struct RecorderHost {
    machine: Option<Recorder>,
    pub(super) boot: u32,
    pub(super) id: Option<RecorderId>,
    /// The current clock error. It is added to the times of restore points, as is
    /// [`CLOCK_START_MS`].
    clock_error_ms: i64,
    pub(super) folder: MemoryFolder,
    answers: Vec<Option<Answer>>,
    /// When the recorder is next woken.
    wake_at: Nanos,
    /// If set, the recorder dies after this many changes to its folder.
    dies_after: Option<usize>,
    /// The time until which the recorder's disk is full.
    full_until: Nanos,
    /// A bit for each database that is now a cache, and so is left out of the history.
    pub(super) left_out: u64,
    pub(super) is_away: bool,
}

/// Returns the name under which the recorder first knows a server. The name stays valid when the
/// server's address changes.
fn host_name(node: usize) -> String {
    format!("s{}", node + 1)
}

impl World {
    /// Schedules the recorder's start and its faults, if the plan has a recorder.
    pub fn begin_recording(&mut self) {
        let Some(plan) = self.plan.recorder else { return };
        self.queue.push(self.recording.rng.u64(..FAULTS_FROM), What::Recorder(Happening::Start));
        self.queue.push(FAULTS_FROM, What::Recorder(Happening::Fault));
        if let Some(at) = plan.leaves_at {
            self.queue.push(at, What::Recorder(Happening::Leave));
        }
    }

    /// Handles an event of the recorder.
    pub fn handle_recorder_event(&mut self, happening: Happening) {
        let host = &mut self.recording.host;
        match happening {
            Happening::Start => self.start_recorder(),
            Happening::Wake if host.wake_at == self.now => self.step_recorder(Event::Tick),
            Happening::Wake => {}
            Happening::Answer(index) => {
                let Answer { boot, ticket, mut reply } = host.answers[index].take().unwrap();
                if boot != host.boot {
                    return;
                }
                if let Ok(Reply::RestorePoint(restore_point)) = &mut reply {
                    if self.recording.plan.has_clock_jumps && self.recording.rng.u8(..4) == 0 {
                        host.clock_error_ms = *self.recording.rng.choice(&CLOCK_ERRORS_MS).unwrap();
                    }
                    restore_point.at_ms += (CLOCK_START_MS + host.clock_error_ms).cast_unsigned();
                    let left_out = host.left_out;
                    self.recording.restore_points.ever_left_out |= left_out;
                    self.step_recorder(Event::LeaveOut(left_out));
                }
                self.step_recorder(Event::Answer(ticket, reply));
            }
            Happening::Fault => self.inject_recorder_fault(),
            Happening::Leave => {
                host.is_away = true;
                self.kill_recorder();
            }
        }
    }

    pub(super) fn start_recorder(&mut self) {
        let recording = &mut self.recording;
        if recording.host.machine.is_some() || recording.host.is_away {
            return;
        }
        let mut servers: Vec<String> = (0..self.servers.len()).map(host_name).collect();
        recording.rng.shuffle(&mut servers);
        let config = recording.plan.config(servers);
        let opened = Recorder::open(config, recording.rng.u64(..), &recording.host.folder);
        recording.host.machine = Some(opened.unwrap());
        tell!(self, "the recorder starts");
        self.step_recorder(Event::Tick);
    }

    fn kill_recorder(&mut self) {
        let host = &mut self.recording.host;
        host.machine = None;
        host.boot += 1;
        host.dies_after = None;
        if let Some(id) = host.id.take() {
            let servers = self.servers.iter_mut().filter_map(|server| server.machine.as_mut());
            servers.for_each(|server| server.note_recorder_hung_up(id));
        }
        let after = self.recording.rng.u64(..SECOND) >> self.recording.rng.u8(..4);
        self.queue.push(self.now + after, What::Recorder(Happening::Start));
        self.note("the recorder is killed".to_owned());
    }

    /// Starts a fault of the recorder, or changes which databases are caches, and schedules the
    /// next fault.
    fn inject_recorder_fault(&mut self) {
        let recording = &mut self.recording;
        let Some(every) = recording.plan.fault_every.filter(|_| !self.faults.is_over) else {
            return;
        };
        let host = &mut recording.host;
        let rng = &mut recording.rng;
        self.queue.push(self.now + rng.u64(..2 * every), What::Recorder(Happening::Fault));
        if recording.plan.has_caches {
            host.left_out ^= 1 << [0, self.plan.shared_database()][rng.usize(..2)];
        }
        match rng.u8(..5) {
            0 => self.kill_recorder(),
            1 | 2 => host.dies_after = Some(rng.usize(..12)),
            3 => {
                host.folder.len_max = Some(host.folder.used_len() + rng.usize(..2_000));
                host.full_until = self.now + rng.u64(..2 * SECOND);
                self.note("the recorder's disk is nearly full".to_owned());
            }
            _ => {}
        }
    }

    /// Steps the recorder, checks its folder, and executes its actions.
    fn step_recorder(&mut self, event: Event) {
        let host = &mut self.recording.host;
        let Some(machine) = &mut host.machine else { return };
        if self.now >= host.full_until {
            host.folder.len_max = None;
        }
        let mut folder = WatchedFolder::new(&mut host.folder, host.dies_after);
        let mut actions = Vec::new();
        machine.step(Time(self.now), event, &mut folder, &mut actions);
        let WatchedFolder { changes_left, has_died, has_named, has_deleted, .. } = folder;
        host.dies_after = changes_left;
        let wake_at = machine.deadline().0.max(self.now + 1);
        if std::mem::replace(&mut host.wake_at, wake_at) != wake_at {
            self.queue.push(wake_at, What::Recorder(Happening::Wake));
        }
        if has_deleted {
            self.check_deletion(has_died);
        }
        if has_named {
            self.check_new_files();
        }
        if has_died {
            return self.kill_recorder();
        }
        for action in actions {
            match action {
                Action::Ask { ticket, server, request } => {
                    self.ask_for_recorder(ticket, &server, request);
                }
                Action::Tell(notice) => self.take_notice(&notice),
            }
        }
    }

    fn take_notice(&mut self, notice: &Notice) {
        tell!(self, "the recorder logs {notice:?}");
        match notice {
            Notice::Restorable(_) => self.check_restorable(),
            Notice::Trouble(Trouble::Incomplete) => self.tally.incomplete_restore_points += 1,
            Notice::Trouble(Trouble::ChainEnded(end)) => self.check_chain_end(*end),
            Notice::Trouble(other @ Trouble::OtherStore { .. }) => {
                self.fail(format!("R133: {other}"))
            }
            Notice::Trouble(Trouble::BadFile(fault)) => self.fail(format!("R135: {fault}")),
            _ => {}
        }
    }

    /// Draws when a message between the recorder and a server arrives, unless it is lost.
    fn draw_arrival(&mut self) -> Option<Nanos> {
        let at = self.now + self.history_delay();
        let plan = self.recording.plan;
        let rng = &mut self.recording.rng;
        if self.faults.is_over {
            return Some(at);
        }
        (rng.u8(..100) >= plan.loss_percent).then(|| at + rng.u64(..=plan.lag_max))
    }

    fn ask_for_recorder(&mut self, ticket: Ticket, address: &str, request: Request) {
        self.note_request(&request);
        let asker = Asker::Recorder { boot: self.recording.host.boot, ticket };
        let listens = |(node, host): (usize, &Host)| {
            host.machine.is_some() && (host.address == address || host_name(node) == address)
        };
        let Some(node) = self.servers.iter().enumerate().position(listens) else {
            return self.answer_recorder(self.recording.host.boot, ticket, None);
        };
        if let Some(at) = self.draw_arrival() {
            let request = Request::from_line(request.to_line().as_bytes()).unwrap();
            self.plan_work(at, node, Work::Request(asker, request));
        }
    }

    /// Sends the recorder a reply, or the news that its connection has failed.
    pub(super) fn answer_recorder(&mut self, boot: u32, ticket: Ticket, reply: Option<Reply>) {
        let Some(at) = self.draw_arrival() else { return };
        let reply = reply.map(|reply| Reply::from_line(reply.to_line().as_bytes()).unwrap());
        let at = if reply.is_some() { at } else { at + MS };
        let reply = reply.ok_or_else(|| "the connection has failed".to_owned());
        let index = put(&mut self.recording.host.answers, Answer { boot, ticket, reply });
        self.queue.push(at, What::Recorder(Happening::Answer(index)));
    }
}
