//! A cluster with a past. Some bugs appear only if the map remembers servers and settings that no
//! longer exist.
//!
//! | what has happened | what is left of it |
//! |---|---|
//! | an application was added and removed | settings with a revision, and a database that was its |
//! | the disk of server 0 was replaced | a departed server in the map, with the address of a running one |
//! | a server has left | a departed server at an address where nobody listens |
//! | the node that founded the ECS was replaced | [`Cluster::ecs`] leads in a later term, with decisions that it has copied |

use rustix::process::Signal;

use super::applications;
use super::cluster::{Cluster, Setup, free_address};
use super::resp::Resp;
use super::server::{Launch, Server};
use super::wait::eventually;

/// A flag for the founding node only. It makes the node forget the lost disk at once, instead of
/// after ten seconds.
const FOUNDER_FLAG: &str = "--rejoin-grace-ms=200";

impl Setup {
    /// Starts the cluster, gives it [a past](self), and waits until it is level and serves. It has
    /// the same processes as after [`start`](Self::start), and no keys.
    pub fn start_with_past(mut self) -> Cluster {
        assert_eq!(self.node_count, 1, "the past ends with an ECS of one node");
        let usual_flags = self.ecs.flags().to_vec();
        self.ecs = self.ecs.with_flags([FOUNDER_FLAG.to_owned()]);
        let mut launches = std::mem::take(&mut self.wrappers);
        let mut cluster = self.start_only();
        cluster.ecs_flags = usual_flags;
        cluster.start_node();
        cluster.start_node();

        let address = free_address();
        let on_new_disk = launches.remove(0).at(address);
        cluster.start_server(Launch::new(&[]).at(address));
        for launch in launches {
            cluster.start_server(launch);
        }
        cluster.start_server(Launch::new(&[]));
        cluster.wait_until_level();
        cluster.wait_until_served();

        cluster.add_and_remove_application();
        cluster.replace_first_disk(on_new_disk);
        cluster.let_last_server_leave();
        cluster.replace_founder();
        cluster.wait_until_level();
        cluster.wait_until_served();
        cluster
    }
}

impl Cluster {
    /// Starts a [steady](Setup::steady) cluster of `count` servers that has [a past](self).
    pub fn with_past(count: usize) -> Self {
        Setup::steady(count).start_with_past()
    }

    fn add_and_remove_application(&self) {
        let mut admin = self.connect_as_admin(&self.servers[0]);
        // The application adopts a database, so that the tests' applications get the same database
        // numbers as in a new cluster.
        applications::add(&mut admin, "former", r#"{"kind":"store","adopted":[15]}"#);
        assert_eq!(admin.last_of("APP REMOVE former"), "+OK");
    }

    /// Connects in Redis's protocol, with the settings of the cluster's clients.
    fn connect_as_admin(&self, server: &Server) -> Resp {
        let mut admin = match &self.config.tls {
            Some(tls) => Resp::open_encrypted(server.address(), tls).expect("the server listens"),
            None => Resp::connect(server.address()),
        };
        if let Some(login) = &self.config.credentials {
            assert_eq!(admin.ask(&[b"AUTH", login.user.as_bytes(), &login.password]), b"+OK\r\n");
        }
        admin
    }

    /// Replaces server 0 with `launch`, and waits until the ECS has forgotten the old server.
    fn replace_first_disk(&mut self, launch: Launch) {
        let address = self.servers[0].address();
        // With a single copy, the server must hand its slots over first.
        if self.status().replica_count == 1 {
            self.order("leave", address);
        } else {
            self.servers[0].signal(Signal::TERM);
        }
        assert!(self.servers[0].ended().success());
        let new = self.start_server(launch);
        self.servers.swap(0, new);
        self.servers.pop();
        self.wait_until_level();
        eventually("the old server is forgotten", || {
            self.status().servers.iter().filter(|it| it.address == address.to_string()).count() == 1
        });
    }

    fn let_last_server_leave(&mut self) {
        let mut last = self.servers.pop().expect("it was started");
        self.order("leave", last.address());
        assert!(last.ended().success());
    }

    /// Removes the founding node, and then whichever of the two other nodes is not the leader.
    fn replace_founder(&mut self) {
        self.wait_for_group(3, 0);
        self.remove_node(0);
        self.remove_node(self.follower());
        self.wait_for_group(1, 0);
    }

    fn remove_node(&mut self, index: usize) {
        let request = format!("remove_node {}", self.node(index).address());
        // If a change of leader loses the reply, the repeated request finds no such node. That
        // counts as success too.
        eventually("the node is removed", || {
            let reply = self.ask_leader(&request);
            reply.starts_with("remove_node_success") || reply.ends_with("no such node")
        });
        assert!(self.node_mut(index).ended().success());
        match index {
            0 => self.ecs = self.joined.remove(0),
            _ => drop(self.joined.remove(index - 1)),
        }
    }
}
