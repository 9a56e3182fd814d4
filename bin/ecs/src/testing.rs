//! Helpers for this crate's tests: the first decisions of a cluster, and the writes with which a
//! node stores them.

use cluster::coordinator::{Action, ConnectionId, Coordinator, Entry, Event, Settings};
use cluster::{Level, ServerId, Time, ToEcs, Version};
use consensus::{Node, Stored, Write};

/// Settings of a small cluster.
pub(crate) fn small() -> Settings {
    Settings { slot_count: 4, replica_count: 2, ..Settings::default() }
}

/// Returns the message with which a server registers.
pub(crate) fn register(name: u128, life: u64) -> ToEcs {
    ToEcs::Register {
        server: ServerId(name),
        address: format!("127.0.0.1:{}", 7000 + name),
        life,
        is_complete: true,
        is_standby: false,
        version: Version(0),
        brings: cluster::Epoch(0),
        pinned: cluster::Pinned::NONE,
    }
}

/// Returns a coordinator with which `server_count` servers have registered, and its decisions.
pub(crate) fn decided(server_count: u64) -> (Coordinator, Vec<Entry>) {
    let (mut machine, mut entries) = (Coordinator::new(small()), Vec::new());
    for number in 1..=server_count {
        let mut actions = Vec::new();
        let connection = ConnectionId(number);
        machine.step(Time(number), Event::Connected(connection), &mut actions);
        machine.step(Time(number), Event::Level(connection, Level::OWN), &mut actions);
        let message = register(u128::from(number), number);
        machine.step(Time(number), Event::Received(connection, message), &mut actions);
        entries.extend(actions.into_iter().filter_map(|action| match action {
            Action::Log(entry) => Some(entry),
            _ => None,
        }));
    }
    (machine, entries)
}

/// Returns a node of a small cluster.
pub(crate) fn node(now: Time, stored: Stored) -> Node {
    let (address, (join, flags, program, seed)) = ("127.0.0.1:1".into(), Default::default());
    Node::new(
        now,
        consensus::Settings {
            coordinator: small(),
            address,
            zone: None,
            join,
            flags,
            program,
            seed,
        },
        stored,
    )
}

/// Registers three servers with a single-node ECS. Returns the node's writes, and the node.
pub(crate) fn writes_of(stored: Stored) -> (Vec<Write>, Node) {
    let (mut node, mut writes) = (node(Time(0), stored), Vec::new());
    let registrations = (1..=3).flat_map(|number| {
        let connection = ConnectionId(number);
        let level = consensus::Event::Coordinator(Event::Level(connection, Level::OWN));
        let received = consensus::Event::Received(connection, register(number.into(), number));
        [consensus::Event::Connected(connection), level, received]
    });
    for event in [consensus::Event::Tick].into_iter().chain(registrations) {
        let mut actions = Vec::new();
        node.step(Time(0), event, &mut actions);
        while let Some(action) = actions.pop() {
            if let consensus::Action::Store(write) = action {
                writes.push(write);
                node.step(Time(0), consensus::Event::Stored { is_long: false }, &mut actions);
            }
        }
    }
    (writes, node)
}
