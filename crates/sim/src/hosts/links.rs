//! Opens, refuses, uses and closes a host's connections to other servers.

use cluster::{Event, Link, Message};

use crate::hosts::network::{Parcel, Purpose};
use crate::hosts::node::State;
use crate::queue::{MS, SECOND, What};
use crate::tell;
use crate::world::World;

/// A requested connection.
#[derive(Debug)]
pub struct Asked {
    node: usize,
    boot: u32,
    link: Link,
    address: String,
    purpose: Purpose,
    is_refused: bool,
}

impl World {
    /// Starts to open a connection.
    pub fn connect(&mut self, node: usize, link: Link, address: String, purpose: Purpose) {
        let Link::Out(..) = link else { panic!("s{} opens {link:?}", node + 1) };
        let host = &self.servers[node];
        assert!(host.conn(link).is_none(), "s{} opens {link:?} twice", node + 1);
        let boot = host.boot;
        let index = self.asked.len();
        self.asked.push(Asked { node, boot, link, address, purpose, is_refused: false });
        let is_made = self.listener(index).is_some();
        let is_refused = !is_made && self.is_refused(node, link);
        self.asked[index].is_refused = is_refused;
        let takes = match is_made || is_refused {
            true => 2 * self.net.delay(),
            false => self.net_rng.u64(MS..=SECOND),
        };
        self.queue.push(self.now + takes, What::Connecting { index, is_made });
    }

    /// Returns whether a connection that cannot be made is refused at once. That happens if the
    /// peer's process has exited but its machine is up, or if a firewall blocks a working peer
    /// (R27).
    fn is_refused(&mut self, node: usize, link: Link) -> bool {
        let Some(other) = self.servers.iter().position(|host| host.id == link.peer()) else {
            return false;
        };
        let host = &self.servers[other];
        match self.net.is_cut(node, other) {
            true => self.plan.strain.has_firewalls,
            false => host.state != State::Lost && !host.is_powered_off,
        }
    }

    /// Returns the server that listens at a requested connection's address, if it can be reached.
    fn listener(&self, index: usize) -> Option<usize> {
        let Asked { node, link: Link::Out(peer, _), ref address, .. } = self.asked[index] else {
            return None;
        };
        let other = self.servers.iter().position(|host| host.id == peer)?;
        let host = &self.servers[other];
        let is_there = host.machine.is_some() && host.address == *address;
        (is_there && !self.net.is_cut(node, other)).then_some(other)
    }

    /// Completes an attempt to connect, with success or failure.
    pub fn connecting(&mut self, index: usize, is_made: bool) {
        let Asked { node, boot, link, purpose, is_refused, .. } = self.asked[index];
        if !self.is_alive(node, boot) {
            return;
        }
        let Link::Out(_, session) = link else { return };
        let Some(other) = self.listener(index).filter(|_| is_made) else {
            let event = if is_refused { Event::Refused(link) } else { Event::Closed(link) };
            return self.step(node, event);
        };
        let boots = [boot, self.servers[other].boot];
        let conn = self.net.open([node, other], boots, Some(session));
        self.net.conns[conn].purpose = purpose;
        tell!(
            self,
            "s{} ═ s{}  session {}.{}",
            node + 1,
            other + 1,
            session.incarnation,
            session.number
        );
        self.servers[node].links.push((link, conn));
        match purpose {
            Purpose::Data => self.step(node, Event::Connected(link)),
            Purpose::Heartbeats => self.net.send(conn, 1, Parcel::Open, self.now, &mut self.queue),
        }
    }

    /// Closes a connection.
    pub fn close(&mut self, node: usize, link: Link) {
        let host = &mut self.servers[node];
        let Some(conn) = host.conn(link) else { return };
        host.links.retain(|(l, _)| *l != link);
        host.beats.state.close(link);
        tell!(self, "s{} closes {}", node + 1, crate::words::link(&link));
        let end = usize::from(matches!(link, Link::In(..)));
        self.net.close(conn, end, self.now, &mut self.queue);
    }

    /// Sends a message, if its connection is open.
    pub fn send(&mut self, node: usize, link: Link, message: Message) {
        if self.trace.is_on {
            let to = crate::words::link(&link);
            tell!(self, "s{} → {to}  {}", node + 1, crate::words::message(&message));
        }
        if let Some(conn) = self.servers[node].conn(link) {
            let end = usize::from(matches!(link, Link::Out(..)));
            self.net.send(conn, end, Parcel::Peer(message), self.now, &mut self.queue);
        }
    }

    /// Delivers a message to a server.
    pub fn receive(&mut self, conn: usize, end: usize, parcel: Parcel) {
        let c = &mut self.net.conns[conn];
        if c.purpose == Purpose::Heartbeats {
            return self.receive_on_heartbeats(conn, end, parcel);
        }
        if c.session.is_none() && self.group.is_some() {
            return self.receive_from_node(conn, parcel);
        }
        let (node, opener) = (c.nodes[end], c.nodes[0]);
        let event = match parcel {
            Parcel::Peer(message) => {
                let session = c.session.unwrap();
                let link = if end == 0 {
                    Link::Out(self.servers[c.nodes[1]].id, session)
                } else {
                    Link::In(self.servers[opener].id, session)
                };
                if end == 1 && !c.is_met {
                    c.is_met = true;
                    let is_hello =
                        matches!(&message, Message::Hello { session: s, .. } if *s == session);
                    assert!(is_hello, "s{} opens without a Hello: {message:?}", opener + 1);
                    if !c.is_closed[1] {
                        self.servers[node].links.push((link, conn));
                    }
                }
                tell!(
                    self,
                    "s{} ◀ s{}  {}",
                    node + 1,
                    self.net.conns[conn].nodes[1 - end] + 1,
                    crate::words::message(&message)
                );
                Event::Received(link, message)
            }
            Parcel::FromEcs(message) => {
                tell!(self, "s{} ◀ ecs  {}", node + 1, crate::words::from_ecs(&message));
                Event::FromEcs(message)
            }
            Parcel::Open | Parcel::ToEcs(_) | Parcel::Announce(_) => return,
        };
        self.step(node, event);
    }

    /// Tells a server that a connection is closed.
    pub fn learn_closed(&mut self, conn: usize, end: usize) {
        let c = &mut self.net.conns[conn];
        let (node, boot) = (c.nodes[end], c.boots[end]);
        let (session, is_met) = (c.session, c.is_met && c.purpose == Purpose::Data);
        let (opener, acceptor) = (c.nodes[0], c.nodes[1]);
        c.is_closed[end] = true;
        if !self.is_alive(node, boot) {
            return;
        }
        let Some(session) = session else {
            if self.group.is_some() {
                self.lose_link(node, conn);
            } else if self.servers[node].ecs_conn == Some(conn) {
                self.servers[node].ecs_conn = None;
                let again = self.net_rng.u64(50 * MS..=200 * MS);
                self.queue.push(self.now + again, What::EcsConnect { node, boot });
                self.step(node, Event::EcsClosed);
            }
            return;
        };
        let link = match end {
            0 => Link::Out(self.servers[acceptor].id, session),
            _ => Link::In(self.servers[opener].id, session),
        };
        self.servers[node].links.retain(|(l, _)| *l != link);
        self.servers[node].beats.state.close(link);
        if end == 0 || is_met {
            tell!(self, "s{} sees {} closed", node + 1, crate::words::link(&link));
            self.step(node, Event::Closed(link));
        }
    }
}
