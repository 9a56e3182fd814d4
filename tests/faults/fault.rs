//! The faults: how each is injected, verified and undone.
//!
//! | name | what happens | shown by |
//! |---|---|---|
//! | `kill`, `kill-two`, `kill-all` | `kill -9`, started again after a while | the process is reaped |
//! | `kill-long` | the same, started again when the ECS has taken it off the ring and the others hold all | the ECS says so |
//! | `kill-joiner`, `kill-leaver` | the same in the middle of its join or leave; a leaver may stay away for good | the ECS says so |
//! | `pause`, `pause-ecs` | SIGSTOP of a server or a node, 0.3 to 3 s | every thread stands in `/proc` |
//! | `cut-servers`, `one-way-servers` | two servers, in both directions or one | a probe that gets lost |
//! | `cut-ecs`, `one-way-ecs` | a server and the ECS, in both directions or one | a probe |
//! | `cut-clients`, `one-way-clients` | a server and all clients, in both directions or one | a probe |
//! | `isolate` | a server from all others and the ECS; clients reach it | probes |
//! | `isolate-ecs` | a node from all other nodes and all servers | probes |
//! | `one-way-nodes` | two nodes, in one direction | a probe |
//! | `delay-servers`, `delay-ecs`, `delay-clients` | packets between two servers, a server and the ECS or all clients come up to 20 to 400 ms late, each by another time: out of order | packets held by the relay |
//! | `lag` | the same between a server and all others and the ECS | the same |
//! | `kill-ecs`, `restart-ecs` | `kill -9` of a node, started again after a while or at once | reaped |
//! | `kill-machine`, `kill-majority` | the same of a node and a server together, or of most nodes | reaped |
//! | `full-disk` | a disk with less free than the server's reserve | the file system's own count |
//! | `slow-disk` | each sync of a server takes 20 to 200 ms longer | strace says so |
//! | `failed-sync` | a server's next syncs fail; then it is killed and started again | strace says so |
//!
//! *The ECS* stands for all its nodes. A fault of nodes includes the leader three times out of
//! four, unless another node already has a fault.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use fastrand::Rng;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Cluster, REJOIN_GRACE, RESERVE_LEN};
use crate::halfway;
use crate::network::{Direction, Place, reached};
use crate::relay::Delay;
use crate::timeouts::wait_for;

/// How long strace may take to attach to a process and see a sync. Syncs are frequent, because
/// clients write all the time.
const TRACE_MAX: Duration = Duration::from_secs(8);

/// The longest delays of packets, in milliseconds, of which each fault draws one. The largest is as
/// long as a lease.
const LATE_MILLIS: [u64; 5] = [20, 50, 100, 200, 400];

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    Kill,
    KillTwo,
    KillAll,
    KillLong,
    KillJoiner,
    KillLeaver,
    Pause,
    PauseEcs,
    CutServers,
    OneWayServers,
    CutEcs,
    OneWayEcs,
    CutClients,
    OneWayClients,
    Isolate,
    IsolateEcs,
    OneWayNodes,
    DelayServers,
    DelayEcs,
    DelayClients,
    Lag,
    KillEcs,
    RestartEcs,
    KillMachine,
    KillMajority,
    FullDisk,
    SlowDisk,
    FailedSync,
}

/// The action that undoes a fault.
#[derive(Debug)]
enum Undo {
    Nothing,
    Start(Vec<Place>),
    /// Restart the server, but only after the ECS has taken it off the ring.
    StartLate(Place),
    Resume(Place),
    Mend(Vec<Direction>),
    Hasten(Vec<Direction>, Delay),
    Empty(Place),
    Untrace(Child),
    Replace(Place),
}

/// An active fault.
#[derive(Debug)]
pub(crate) struct Fault {
    /// The kind of the fault.
    pub(crate) kind: Kind,
    /// The machines that the fault affects.
    pub(crate) places: Vec<Place>,
    /// When the fault should be undone.
    pub(crate) until: Instant,
    undo: Undo,
}

impl Kind {
    /// Returns the name of this kind on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Returns whether the cluster must be whole before this fault. A server that loses its disk
    /// must not hold the last copy of a slot, and only one server may join or leave at a time.
    pub(crate) fn needs_wholeness(self) -> bool {
        self.stays_alone() || self.moves_servers()
    }

    /// Returns whether no other fault may be injected while this one is active.
    pub(crate) fn stays_alone(self) -> bool {
        self == Self::FailedSync
    }

    /// Returns whether this fault makes a server join or leave.
    pub(crate) fn moves_servers(self) -> bool {
        matches!(self, Self::KillJoiner | Self::KillLeaver)
    }

    /// Returns whether this fault needs an ECS of several nodes.
    pub(crate) fn needs_several_nodes(self) -> bool {
        matches!(self, Self::OneWayNodes | Self::KillMajority)
    }

    /// Returns whether this fault delays packets.
    pub(crate) fn is_delay(self) -> bool {
        matches!(self, Self::DelayServers | Self::DelayEcs | Self::DelayClients | Self::Lag)
    }

    /// Chooses random machines for this fault, or returns `None` if too few are free of faults.
    pub(crate) fn draw(
        self,
        cluster: &Cluster,
        busy: &[Place],
        rng: &mut Rng,
    ) -> Option<Vec<Place>> {
        let on_ring = cluster.on_ring.iter().map(|number| Place::Server(*number));
        let mut free: Vec<Place> = on_ring.filter(|place| !busy.contains(place)).collect();
        rng.shuffle(&mut free);
        let mut nodes = |count| draw_nodes(cluster, busy, count, rng);
        let first = |count: usize| (free.len() >= count).then(|| free[..count].to_vec());
        let movable = || first(1).filter(|_| !cluster.is_elastic);
        match self {
            Self::KillJoiner => {
                let away = cluster.away().first().map(|number| vec![Place::Server(*number)]);
                away.filter(|_| !cluster.is_elastic).or_else(movable)
            }
            Self::KillLeaver => movable(),
            Self::KillLong
            | Self::Kill
            | Self::Pause
            | Self::FullDisk
            | Self::SlowDisk
            | Self::FailedSync => first(1),
            Self::CutClients | Self::OneWayClients | Self::Isolate => first(1),
            Self::DelayClients | Self::Lag => first(1),
            Self::KillTwo | Self::CutServers | Self::OneWayServers | Self::DelayServers => first(2),
            Self::CutEcs | Self::OneWayEcs | Self::DelayEcs => {
                first(1).filter(|_| !busy.iter().any(|place| place.is_ecs()))
            }
            Self::PauseEcs | Self::KillEcs | Self::RestartEcs | Self::IsolateEcs => nodes(1),
            Self::OneWayNodes => nodes(2),
            Self::KillMajority => nodes(cluster.ecs.len() / 2 + 1),
            Self::KillMachine => Some([first(1)?, nodes(1)?].concat()),
            Self::KillAll => first(cluster.on_ring.len()),
        }
    }

    /// Injects the fault, and verifies that it is in effect. Returns `None` if it came too late to
    /// have an effect. The run then continues as if it had not been attempted.
    ///
    /// # Errors
    /// If the fault's effect cannot be verified.
    pub(crate) fn inject(
        self,
        cluster: &mut Cluster,
        places: Vec<Place>,
        rng: &mut Rng,
    ) -> Result<Option<Fault>, String> {
        let place = places[0];
        let millis = match self {
            Self::Pause | Self::PauseEcs => 300..=3000,
            Self::RestartEcs => 0..=0,
            Self::KillAll => 0..=500,
            Self::KillEcs | Self::KillMajority => 500..=6000,
            _ => 300..=4000,
        };
        let mut hold = Duration::from_millis(rng.u64(millis));
        let undo = match self {
            Self::Kill
            | Self::KillTwo
            | Self::KillAll
            | Self::KillEcs
            | Self::RestartEcs
            | Self::KillMachine
            | Self::KillMajority => {
                for place in &places {
                    cluster.node(*place).kill();
                }
                Undo::Start(places.clone())
            }
            Self::KillLong => {
                cluster.node(place).kill();
                hold = REJOIN_GRACE;
                Undo::StartLate(place)
            }
            Self::KillJoiner => match halfway::kill_joiner(cluster, place.number(), rng)? {
                true => Undo::Start(places.clone()),
                false => return Ok(None),
            },
            Self::KillLeaver => match halfway::kill_leaver(cluster, place.number(), rng)? {
                Some(true) => Undo::Start(places.clone()),
                Some(false) => Undo::Nothing,
                None => return Ok(None),
            },
            Self::Pause | Self::PauseEcs => {
                cluster.node(place).pause();
                Undo::Resume(place)
            }
            Self::CutServers
            | Self::OneWayServers
            | Self::CutEcs
            | Self::OneWayEcs
            | Self::CutClients
            | Self::OneWayClients
            | Self::OneWayNodes
            | Self::IsolateEcs
            | Self::Isolate => self.cut(cluster, &places, rng)?,
            Self::DelayServers | Self::DelayEcs | Self::DelayClients | Self::Lag => {
                self.delay(cluster, &places, rng)?
            }
            Self::FullDisk => {
                let is_full = cluster.node(place).fill(rng.u64(RESERVE_LEN / 2..RESERVE_LEN));
                if !is_full {
                    return Err(format!("the disk of {place} did not get full"));
                }
                Undo::Empty(place)
            }
            Self::SlowDisk => {
                let delay = format!("delay_enter={}", rng.u32(20_000..=200_000));
                Undo::Untrace(trace(cluster, place, &delay, "(DELAYED)")?)
            }
            Self::FailedSync => {
                end(trace(cluster, place, "error=EIO", "(INJECTED)")?);
                Undo::Replace(place)
            }
        };
        Ok(Some(Fault { kind: self, places, until: Instant::now() + hold, undo }))
    }

    /// Returns the machines from which this fault separates the first of `places`.
    fn others(self, cluster: &Cluster, places: &[Place]) -> Vec<Place> {
        match self {
            Self::CutEcs | Self::OneWayEcs | Self::DelayEcs => cluster.ecs_places(),
            Self::CutClients | Self::OneWayClients | Self::DelayClients => vec![Place::Clients],
            Self::Isolate | Self::IsolateEcs | Self::Lag => {
                let servers = cluster.servers.iter().map(|server| server.place);
                servers.chain(cluster.ecs_places()).filter(|other| *other != places[0]).collect()
            }
            _ => places[1..].to_vec(),
        }
    }

    fn cut(self, cluster: &mut Cluster, places: &[Place], rng: &mut Rng) -> Result<Undo, String> {
        let (one, others) = (places[0], self.others(cluster, places));
        let is_one_way = matches!(
            self,
            Self::OneWayServers | Self::OneWayEcs | Self::OneWayClients | Self::OneWayNodes
        );
        let is_outgoing = rng.bool();
        let mut cuts = Vec::new();
        for other in &others {
            if !is_one_way || is_outgoing {
                cuts.push((one, *other));
            }
            if !is_one_way || !is_outgoing {
                cuts.push((*other, one));
            }
        }
        for direction in &cuts {
            cluster.network.cut(*direction);
        }
        match reached(one, &others).first() {
            Some(other) => Err(format!("{one} still reaches {other}")),
            None => Ok(Undo::Mend(cuts)),
        }
    }

    fn delay(self, cluster: &mut Cluster, places: &[Place], rng: &mut Rng) -> Result<Undo, String> {
        let (one, others) = (places[0], self.others(cluster, places));
        let most = LATE_MILLIS[rng.usize(..LATE_MILLIS.len())];
        let least = Duration::from_millis(rng.u64(0..=most / 2));
        let delay = Delay { least, most: Duration::from_millis(most) };
        let late: Vec<Direction> =
            others.iter().flat_map(|other| [(one, *other), (*other, one)]).collect();
        let counts = |cluster: &Cluster| -> Vec<Option<u64>> {
            late.iter().map(|direction| cluster.network.held_count(*direction)).collect()
        };
        let before = counts(cluster);
        for direction in &late {
            cluster.network.delay(*direction, delay);
        }
        let reached = reached(one, &others);
        let after = counts(cluster);
        let is_as_ever =
            |index: &usize| before[*index].is_some() && before[*index] == after[*index];
        // If the outbound direction is cut, no reply travels back, so the return direction cannot
        // be checked.
        let is_asked =
            |index: &usize| index.is_multiple_of(2) || reached.contains(&others[index / 2]);
        match (0..late.len()).find(|index| is_asked(index) && is_as_ever(index)) {
            Some(index) => {
                Err(format!("nothing from {} to {} is late", late[index].0, late[index].1))
            }
            None => Ok(Undo::Hasten(late, delay)),
        }
    }
}

impl Fault {
    /// Returns the number of the server that must be off the ring before this fault is undone.
    pub(crate) fn must_be_off(&self) -> Option<u8> {
        match self.undo {
            Undo::StartLate(place) => Some(place.number()),
            _ => None,
        }
    }

    /// Undoes the fault.
    pub(crate) fn undo(self, cluster: &mut Cluster) {
        match self.undo {
            Undo::Nothing => {}
            Undo::StartLate(place) => cluster.node(place).start(),
            Undo::Start(places) => {
                for place in places {
                    cluster.node(place).start();
                }
            }
            Undo::Resume(place) => cluster.node(place).resume(),
            Undo::Mend(cuts) => {
                cuts.into_iter().for_each(|direction| cluster.network.mend(direction));
            }
            Undo::Hasten(late, delay) => {
                late.into_iter().for_each(|direction| cluster.network.undelay(direction, delay));
            }
            Undo::Empty(place) => cluster.node(place).empty(),
            Undo::Untrace(strace) => end(strace),
            Undo::Replace(place) => {
                let node = cluster.node(place);
                match node.ended() {
                    Some(_) => node.forget(),
                    None => node.kill(),
                }
                node.start();
            }
        }
    }
}

/// Chooses `count` random nodes that have no fault, or returns `None` if there are too few.
fn draw_nodes(
    cluster: &Cluster,
    busy: &[Place],
    count: usize,
    rng: &mut Rng,
) -> Option<Vec<Place>> {
    let mut free = cluster.ecs_places();
    free.retain(|place| !busy.contains(place));
    rng.shuffle(&mut free);
    // Ask for the leader only if no node has a fault. Otherwise the request could take long, and
    // prolong the other faults.
    if rng.u8(0..4) > 0 && free.len() == cluster.ecs.len() {
        let leader = cluster.leader();
        free.sort_by_key(|place| Some(*place) != leader);
    }
    free.get(..count).map(<[Place]>::to_vec)
}

/// Makes strace delay or fail the syncs of a process, and waits until it has affected one.
fn trace(cluster: &mut Cluster, place: Place, how: &str, word: &str) -> Result<Child, String> {
    let node = cluster.node(place);
    let (pid, out) = (node.pid().as_raw_pid().to_string(), node.beside("strace"));
    fs::write(&out, "").expect("a file can be written");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-e", "trace=fdatasync,fsync", "-e"]);
    strace.arg(format!("inject=fdatasync,fsync:{how}")).arg("-o").arg(&out).args(["-p", &pid]);
    let strace = strace.stdin(Stdio::null()).stderr(Stdio::null());
    let child = strace.spawn().expect("strace can be run");
    let is_there =
        wait_for(TRACE_MAX, || fs::read_to_string(&out).is_ok_and(|text| text.contains(word)));
    if is_there {
        return Ok(child);
    }
    end(child);
    Err(format!("strace met no sync of {place}"))
}

/// Makes strace detach from its process.
fn end(mut strace: Child) {
    // On SIGTERM, strace detaches from all threads before it exits. If it were killed, it would
    // leave breakpoints behind.
    kill_process(Pid::from_child(&strace), Signal::TERM).unwrap_or_default();
    strace.wait().expect("a child can be waited for");
}
