//! Decides when the host starts and stops server processes.
//!
//! This state machine runs beside the coordinator. The host gives it a [`ClusterView`] and a
//! [`ProcessEvent`] for each change in its processes, and executes the [`Order`]s that it returns.
//! Processes are numbered from 1. Each number has a permanent folder, so a process that is started
//! again under the same number is the same server.
//!
//! ```text
//!             needed                  registered               idle for long enough, and released
//!   (free) ───────────▶ starting ─────────────────▶ registered ─────────────────▶ ending ──▶ (free)
//!     ▲                    │ ended, or took too long     │ ended without being told to
//!     └───── back-off ◀────┴─────────────────────────────┘
//! ```
//!
//! | | |
//! |---|---|
//! | starts | a server when the ring should grow and none is on standby. The next one starts when this one is on the ring |
//! | starts again | a missing server that holds slots or is on the ring, because it may have the only copy |
//! | stops | a server on standby that holds nothing and was not needed for [`Settings::idle_max`]; at once, if it has left or its disk has failed |
//! | leaves alone | a server that is on the ring, or not seen; a process found at the start that cannot be matched to a server |
//! | back-off | [`BACK_OFF_MIN`], doubled with each failure up to [`BACK_OFF_MAX`], until a server is on the ring again |
//! | kills | a process that holds nothing and has not ended [`END_MAX`] after it was told to |
//!
//! A process is matched to a server by the address on which it listens, because no other server is
//! registered with that address. The host saves the match ([`Order::Remember`]) and reports it at
//! its next start.
//!
//! Limitation: a server that was taken off the ring and holds nothing is not restarted until a
//! server is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::elastic::Mode;
use crate::map::listed::Standing;
use crate::rules::scaling;
use crate::types::{ServerId, Time, millis};

/// The most processes that can be configured. For more, use a scheduler.
pub const SPAWN_COUNT_MAX: u16 = 256;

/// The wait after the first failure. Without a wait, a command with a typo would fail in a tight
/// loop.
pub const BACK_OFF_MIN: Duration = Duration::from_secs(1);

/// The longest wait after a failure. Once the cause is fixed, a start should follow within minutes.
pub const BACK_OFF_MAX: Duration = Duration::from_secs(300);

/// How long a process that holds nothing may take to exit. It only has to close its log.
pub const END_MAX: Duration = Duration::from_secs(30);

/// How many bytes of a failure's reason are kept.
const WHY_LEN_MAX: usize = 300;

/// Settings for processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The most processes at the same time.
    pub count_max: u16,
    /// How long a process may take from its start to its registration.
    pub register_max: Duration,
    /// How long a server may be idle before its process is stopped.
    pub idle_max: Duration,
}

/// The facts about a registered server that matter for managing its process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredServer {
    /// The server's id.
    pub id: ServerId,
    /// The server's address.
    pub address: String,
    /// The server's standing in the cluster.
    pub standing: Standing,
    /// Whether the ECS has heard from the server recently.
    pub is_seen: bool,
    /// Whether the server holds no slot, and the ring assigns it none.
    pub is_empty: bool,
    /// Whether this incarnation reported a failed disk.
    pub has_failed: bool,
}

/// The state of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// Whether a server is needed now, and none is on standby.
    pub is_lacking: bool,
    /// Whether the ring should grow, now or later.
    pub is_growing: bool,
    /// All servers, by id.
    pub servers: Vec<RegisteredServer>,
}

/// What happened to a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessEvent {
    /// The process was already running when the host started.
    Found {
        /// The process's number.
        number: u16,
        /// The operating system's process id.
        pid: u32,
    },
    /// The host has saved which server ran under this number earlier.
    Known {
        /// The number.
        number: u16,
        /// The server.
        server: ServerId,
    },
    /// The process was started.
    Started {
        /// The process's number.
        number: u16,
        /// The operating system's process id.
        pid: u32,
    },
    /// The process could not be started.
    Refused {
        /// The process's number.
        number: u16,
        /// The reason.
        why: String,
    },
    /// The process reported the address on which it listens.
    Listening {
        /// The process's number.
        number: u16,
        /// The address.
        address: String,
    },
    /// The process exited.
    Ended {
        /// The process's number.
        number: u16,
        /// How the process exited, as text for operators.
        how: String,
    },
    /// The process should be stopped, but the coordinator still needs the server.
    Kept {
        /// The process's number.
        number: u16,
    },
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Start a process under this number.
    Start(u16),
    /// Ask the coordinator to release the process's server, if it has one, and then tell the
    /// process to stop.
    End {
        /// The process's number.
        number: u16,
        /// The server that runs in the process, if known.
        server: Option<ServerId>,
    },
    /// Kill a process that was told to stop.
    Kill(u16),
    /// Save which server runs in a process, for [`ProcessEvent::Known`].
    Remember {
        /// The process's number.
        number: u16,
        /// The server.
        server: ServerId,
    },
    /// Write a warning to the host's log: something failed.
    Warn(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Process {
    pid: u32,
    address: Option<String>,
    server: Option<ServerId>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The start was ordered. The host has not reported the result yet.
    Ordered,
    /// Not registered yet; started at this time.
    Starting(Time),
    /// Running since before the host started, and not matched to a server yet.
    Found,
    /// Registered. Holds the time since which the server has been idle, if it is.
    Registered(Option<Time>),
    /// Told to stop at this time. The flag says whether the process was killed since.
    Ending(Time, bool),
}

/// Decides when processes are started and stopped.
#[derive(Clone, Debug)]
pub struct Spawner {
    settings: Settings,
    processes: BTreeMap<u16, Process>,
    /// The server that belongs to each number, whether or not its process runs.
    known: BTreeMap<u16, ServerId>,
    failure_count: u32,
    failed: Option<(u16, String)>,
    not_before: Option<Time>,
}

/// The status of the spawned processes, for operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spawned {
    /// The most processes at the same time.
    pub max: u16,
    /// The running processes, by number.
    pub processes: Vec<SpawnedProcess>,
    /// Why the last process failed. Cleared when a process works again.
    pub failure: Option<String>,
    /// The milliseconds until another process may be started, after a failure.
    pub retry_ms: Option<u64>,
}

/// A process that the host started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpawnedProcess {
    /// The process's number, which is also its folder's name.
    pub number: u16,
    /// The operating system's process id.
    pub pid: u32,
    /// The id of the server that runs in the process.
    pub server: Option<String>,
    /// The address on which the process listens.
    pub address: Option<String>,
    /// `starting`, `found` (running at the host's start, not matched to a server yet), `working`, `idle`, or `ending`.
    pub state: String,
}

impl Spawner {
    /// Returns a spawner that has started nothing.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            processes: BTreeMap::new(),
            known: BTreeMap::new(),
            failure_count: 0,
            failed: None,
            not_before: None,
        }
    }

    /// Handles `events`, compares the processes with the cluster's state, and returns what the host
    /// must do.
    pub fn step(&mut self, now: Time, events: Vec<ProcessEvent>, view: &ClusterView) -> Vec<Order> {
        let mut orders = Vec::new();
        for event in events {
            self.handle_process_event(now, event, &mut orders);
        }
        let numbers: Vec<u16> = self.processes.keys().copied().collect();
        for number in numbers {
            self.update_process(now, number, view, &mut orders);
        }
        orders.extend(self.next(now, view));
        orders
    }

    fn handle_process_event(&mut self, now: Time, event: ProcessEvent, orders: &mut Vec<Order>) {
        match event {
            ProcessEvent::Found { number, pid } => self.begin(number, pid, Stage::Found),
            ProcessEvent::Known { number, server } => {
                self.known.insert(number, server);
            }
            ProcessEvent::Started { number, pid } => self.begin(number, pid, Stage::Starting(now)),
            ProcessEvent::Refused { number, why } => {
                self.processes.remove(&number);
                orders.push(self.fail(now, number, why));
            }
            ProcessEvent::Listening { number, address } => {
                if let Some(process) = self.processes.get_mut(&number) {
                    process.address = Some(address);
                }
            }
            ProcessEvent::Ended { number, how } => {
                let ended = self.processes.remove(&number);
                let was_expected = matches!(ended, Some(Process { stage: Stage::Ending(..), .. }));
                if ended.is_some() && !was_expected {
                    orders.push(self.fail(now, number, how));
                }
            }
            ProcessEvent::Kept { number } => {
                if let Some(process) = self.processes.get_mut(&number) {
                    process.stage = Stage::Registered(None);
                }
            }
        }
    }

    fn begin(&mut self, number: u16, pid: u32, stage: Stage) {
        let process = Process { pid, address: None, server: None, stage };
        self.processes.insert(number, process);
    }

    /// Records a failure, and doubles the backoff before the next start.
    fn fail(&mut self, now: Time, number: u16, why: String) -> Order {
        let doubled = 1_u32.checked_shl(self.failure_count).unwrap_or(u32::MAX);
        let wait = BACK_OFF_MIN.saturating_mul(doubled).min(BACK_OFF_MAX);
        self.failure_count = self.failure_count.saturating_add(1);
        self.not_before = scaling::next_start(self.not_before, now + wait);
        let why: String = why.chars().take(WHY_LEN_MAX).collect();
        let warning =
            format!("process {number} failed: {why}; the next start is in {} s", wait.as_secs());
        self.failed = Some((number, why));
        Order::Warn(warning)
    }

    /// Updates one process from the state of its server.
    fn update_process(
        &mut self,
        now: Time,
        number: u16,
        view: &ClusterView,
        orders: &mut Vec<Order>,
    ) {
        let (register_max, idle_max) = (self.settings.register_max, self.settings.idle_max);
        let Some(process) = self.processes.get_mut(&number) else { return };
        let is_it = |seen: &&RegisteredServer| Some(&seen.address) == process.address.as_ref();
        let seen = view.servers.iter().find(is_it).filter(|seen| seen.is_seen);
        if let Some(seen) = seen {
            process.server = Some(seen.id);
            if self.known.insert(number, seen.id) != Some(seen.id) {
                orders.push(Order::Remember { number, server: seen.id });
            }
        }
        match (process.stage, seen) {
            (Stage::Starting(_) | Stage::Found, Some(_)) => {
                process.stage = Stage::Registered(None);
            }
            (Stage::Starting(since), None) if now.since(since) >= register_max => {
                process.stage = Stage::Ending(now, false);
                orders.push(Order::End { number, server: None });
                let why = format!("it did not register within {} s", register_max.as_secs());
                orders.push(self.fail(now, number, why));
            }
            (Stage::Registered(idle_since), Some(seen)) => {
                let idle_since = idle_since.unwrap_or(now);
                let is_over = match seen.standing {
                    Standing::Serving | Standing::Away => None,
                    _ if scaling::must_go_on(seen.is_empty) => None,
                    Standing::Leaving => Some(true),
                    Standing::Standby if seen.has_failed => Some(true),
                    Standing::Standby if view.is_growing => None,
                    Standing::Standby => Some(now.since(idle_since) >= idle_max),
                };
                process.stage = Stage::Registered(is_over.map(|_| idle_since));
                if is_over == Some(true) {
                    process.stage = Stage::Ending(now, false);
                    orders.push(Order::End { number, server: Some(seen.id) });
                }
                if seen.standing == Standing::Serving {
                    (self.failure_count, self.failed, self.not_before) = (0, None, None);
                }
            }
            (Stage::Ending(since, false), seen)
                if now.since(since) >= END_MAX && seen.is_none_or(|seen| seen.is_empty) =>
            {
                process.stage = Stage::Ending(since, true);
                orders.push(Order::Kill(number));
            }
            _ => {}
        }
    }

    /// Returns the order to start another process, if one is needed and allowed.
    fn next(&mut self, now: Time, view: &ClusterView) -> Option<Order> {
        if self.not_before.is_some_and(|at| now < at) {
            return None;
        }
        let number = self.stopped_process(view).or_else(|| self.needed_process(view))?;
        self.begin(number, 0, Stage::Ordered);
        Some(Order::Start(number))
    }

    /// Returns the number of a stopped process whose server the cluster still needs.
    fn stopped_process(&self, view: &ClusterView) -> Option<u16> {
        let is_missed = |server: ServerId| {
            let seen = view.servers.iter().find(|seen| seen.id == server);
            seen.is_some_and(|seen| !seen.is_seen && !seen.is_empty)
        };
        let mut known =
            self.known.iter().filter(|(number, _)| !self.processes.contains_key(number));
        known.find(|(_, server)| is_missed(**server)).map(|(number, _)| *number)
    }

    /// Returns the number for a new process, if one is needed because servers are too full.
    fn needed_process(&self, view: &ClusterView) -> Option<u16> {
        // Start no further process while one is starting or waits on standby. That process may be
        // enough, and the coordinator checks the servers' loads only at intervals.
        let is_under_way = |process: &Process| match process.stage {
            Stage::Ordered | Stage::Starting(_) => true,
            Stage::Registered(_) => {
                let is_it = |seen: &&RegisteredServer| Some(seen.id) == process.server;
                let standing = view.servers.iter().find(is_it).map(|seen| seen.standing);
                standing == Some(Standing::Standby)
            }
            Stage::Found | Stage::Ending(..) => false,
        };
        let is_under_way = self.processes.values().any(is_under_way);
        if !view.is_lacking || scaling::is_one_enough(is_under_way) {
            return None;
        }
        let is_free = |number: &u16| !self.processes.contains_key(number);
        // The last failure may have been caused by that process's folder, so avoid its number.
        let last = self.failed.as_ref().map(|(number, _)| *number);
        let mut free = (1..=self.settings.count_max).filter(is_free);
        let first = free.next()?;
        Some(if Some(first) == last { free.next().unwrap_or(first) } else { first })
    }

    /// Returns the servers that run in these processes.
    #[must_use]
    pub fn servers(&self) -> BTreeSet<ServerId> {
        self.processes.values().filter_map(|process| process.server).collect()
    }

    /// Returns the processes, for operators.
    #[must_use]
    pub fn status(&self, now: Time) -> Spawned {
        let processes = self.processes.iter().map(|(number, process)| SpawnedProcess {
            number: *number,
            pid: process.pid,
            server: process.server.map(|id| id.to_string()),
            address: process.address.clone(),
            state: process.stage.word().to_owned(),
        });
        let wait = self.not_before.map(|at| at.since(now)).filter(|wait| !wait.is_zero());
        Spawned {
            max: self.settings.count_max,
            processes: processes.collect(),
            failure: self.failed.as_ref().map(|(number, why)| format!("process {number}: {why}")),
            retry_ms: wait.map(millis),
        }
    }
}

impl Stage {
    fn word(self) -> &'static str {
        match self {
            Self::Ordered | Self::Starting(_) => "starting",
            Self::Found => "found",
            Self::Registered(None) => "working",
            Self::Registered(Some(_)) => "idle",
            Self::Ending(..) => "ending",
        }
    }
}

impl Coordinator {
    /// Returns the cluster's state for the [`Spawner`]. Growing is requested only in mode `on`.
    #[must_use]
    pub fn spawn_view(&self, now: Time) -> ClusterView {
        let is_on = self.settings.elastic.mode == Mode::On;
        let mut holders: BTreeSet<ServerId> = self.map.ring().servers().into_iter().collect();
        for (_, slot) in self.map.slots() {
            holders.extend(slot.holders());
            holders.extend(&slot.former);
        }
        let servers = self.map.known_servers().iter().map(|(id, server)| RegisteredServer {
            id: *id,
            address: server.address.clone(),
            standing: server.standing,
            is_seen: self.is_seen(now, *id),
            is_empty: !holders.contains(id),
            has_failed: self.has_failed(*id),
        });
        ClusterView {
            is_lacking: is_on && self.is_lacking(),
            is_growing: is_on && self.scaling.is_growing,
            servers: servers.collect(),
        }
    }
}
