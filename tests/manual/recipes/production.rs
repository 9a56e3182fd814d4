//! The cluster of docs/reference/deployment.md and docs/guide/secure.md, started with the commands
//! of those pages. It has also been used before: see [`Production::make_past`].
//!
//! The cluster has its own loopback network, so it can use the ports that the pages show:
//!
//! | the pages say | here that is |
//! |---|---|
//! | `10.0.0.5`, `10.0.0.6`, `10.0.0.7` | `127.X.Y.5`, `127.X.Y.6`, `127.X.Y.7` |
//! | `127.0.0.1` | `127.X.Y.1` |
//! | `/etc/ringcask` | a temporary folder |

use std::fs;
use std::net::{SocketAddr, TcpListener};

use cluster::coordinator::{GroupStatus, Status};
use harness::addresses::Address;
use harness::cluster::STEADY;
use harness::resp::Resp;
use harness::{Launch, Server, eventually, eventually_some, folder};
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tls::Connector;

use super::page::Page;
use super::shell::{Shell, password_of};

/// A test reserves a network by listening on this port of `127.X.Y.1`.
const LOCK_PORT: u16 = 5150;
const ECS_PORT: u16 = 5152;
const SERVER_PORT: u16 = 5153;

/// The ECS gets fewer slots, because debug builds take long to move the usual 4,096.
const ECS_FLAGS: &str = "--metrics-port 9152 --slots 64";
const SERVER_FLAGS: &str = "--metrics-port 9153 --max-memory 256MiB";

/// The network and the folder that replace the pages' addresses and `/etc/ringcask`.
pub(super) struct Place {
    /// The first three numbers of each address, with their dots.
    network: String,
    etc: TempDir,
    _lock: TcpListener,
}

impl Place {
    fn reserve() -> Self {
        eventually_some("a network is free", || {
            let network = format!("127.{}.{}.", fastrand::u8(100..200), fastrand::u8(..));
            let lock = TcpListener::bind((format!("{network}1"), LOCK_PORT)).ok()?;
            Some(Self { network, etc: folder(), _lock: lock })
        })
    }

    /// Returns a page's text with its addresses and its folder replaced by this test's.
    pub(super) fn localize(&self, text: &str) -> String {
        let text = text.replace("127.0.0.", &self.network).replace("10.0.0.", &self.network);
        text.replace("/etc/ringcask", self.etc.path().to_str().unwrap())
    }

    /// Returns the real address for one that the pages show.
    pub(super) fn address(&self, shown: &str) -> SocketAddr {
        self.localize(shown).parse().unwrap()
    }

    /// Fills `/etc/ringcask`.
    fn make_secrets(&self) {
        let mut shell = Shell::new(self);
        let section = Page::of_guide("secure").section("Make certificates and users");
        shell.run_all(section.commands());
        shell.run("cp certs/ca.pem certs/server.pem certs/server.key users /etc/ringcask");
        fs::write(self.etc.path().join("secret"), "ours\n").unwrap();
    }
}

/// Three machines, each with a node of the ECS and a server.
pub(super) struct Production {
    servers: Vec<Server>,
    nodes: Vec<Server>,
    tls: Connector,
    pub(super) place: Place,
}

impl Production {
    pub(super) fn start() -> Self {
        let place = Place::reserve();
        place.make_secrets();
        let nodes = start_all(&place, "ecs", ECS_PORT, ECS_FLAGS);
        let flags = format!("{SERVER_FLAGS} {}", STEADY.join(" "));
        let servers = start_all(&place, "kvserver", SERVER_PORT, &flags);
        let tls = Connector::new(place.etc.path().join("ca.pem"), None).unwrap();
        let mut production = Self { servers, nodes, tls, place };

        production.wait_until_settled();
        production
            .shell()
            .run_all(Page::of_reference("deployment").section("Start by hand").commands());
        production.make_past(&flags);
        production
    }

    fn wait_until_settled(&self) {
        let mut shell = self.shell();
        eventually("all copies are in place", || {
            shell.try_run("kvclient cluster health --settled --wait 5").code() == 0
        });
    }

    /// Gives the cluster a past with an operator's commands: an application is removed, a disk is
    /// replaced, a fourth server joins and leaves, and the ECS gets another leader.
    fn make_past(&mut self, server_flags: &str) {
        self.shell().run("kvclient app add former --queue && kvclient app remove former --yes");

        let launch = launches(&self.place, "kvserver", SERVER_PORT, server_flags).remove(0);
        assert!(self.servers[0].terminate().success());
        self.servers[0] = launch.clone().start();
        eventually("the old server is forgotten", || {
            let status: Status = self.ask("status");
            status.servers.len() == self.servers.len()
                && status.servers.iter().all(|server| server.is_seen)
        });

        // Run the fourth server on the first machine, because the certificate lists only the three
        // machines' addresses.
        let beside = SocketAddr::new(self.servers[0].address().ip(), SERVER_PORT + 1);
        let mut fourth = launch.at(beside).with_flags(["--metrics-port=0".to_owned()]).start();
        self.wait_until_settled();
        self.shell().run(&format!("kvclient cluster leave {beside}"));
        assert!(fourth.ended().success());

        let first_leader = self.ask::<GroupStatus>("nodes").leader;
        let leads = |node: &Server| Some(node.address().to_string()) == first_leader;
        let index = self.nodes.iter().position(leads).unwrap();
        self.nodes[index].kill();
        eventually("another node leads", || {
            let leader = self.ask::<GroupStatus>("nodes").leader;
            leader.is_some() && leader != first_leader
        });
        self.nodes[index].start_again();
        self.wait_until_settled();
    }

    /// Returns what a command of `kvclient cluster` prints as JSON.
    fn ask<T: DeserializeOwned>(&self, verb: &str) -> T {
        let command = format!("kvclient cluster {verb} --json");
        eventually_some("the ECS answers", || {
            serde_json::from_str(&self.shell().try_run(&command).stdout).ok()
        })
    }

    /// Opens a terminal with the guide's variables for `kvclient`.
    pub(super) fn shell(&self) -> Shell<'_> {
        let mut shell = Shell::new(&self.place);
        self.log_in(&mut shell);
        shell
    }

    /// Sets the guide's variables in any terminal, so that its `kvclient` uses this cluster.
    pub(super) fn log_in(&self, shell: &mut Shell<'_>) {
        for command in securing().filter(|command| command.starts_with("export ")) {
            shell.run(&self.place.localize(&command).replace('…', &password_of("alice")));
        }
    }

    /// Connects to a server as one of the guide's users, and selects a database.
    pub(super) fn connect(&self, index: usize, user: &str, database: u8) -> Resp {
        self.login(index, user, database).open()
    }

    /// Connects to the database or application `home`, without using an application's password.
    pub(super) fn connect_to(&self, home: Home) -> Resp {
        match home {
            Home::Database(database) => self.connect(1, "jobs", database),
            Home::Application(name) => {
                let mut client = self.connect(1, "alice", 0);
                assert_eq!(client.last_of(&format!("APP USE {name}")), "+OK");
                client
            }
        }
    }

    /// Connects with an application's address, as its program would. Returns the error if the login
    /// fails.
    pub(super) fn connect_by(&self, address: &Address) -> Result<Resp, String> {
        assert!(address.has_tls, "{address:?}");
        address.log_in(Resp::open_encrypted(address.server, &self.tls).unwrap())
    }

    /// Returns everything that is needed to connect as `user`, for a client that reconnects by
    /// itself.
    pub(super) fn login(&self, index: usize, user: &str, database: u8) -> Login {
        let address = self.servers[index].address();
        Login { address, tls: self.tls.clone(), user: user.to_owned(), database }
    }
}

/// The database in which a set of keys is stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Home {
    /// A shared database.
    Database(u8),
    /// Database 0 of the application with this name.
    Application(&'static str),
}

/// Where a client connects, and as whom.
pub(super) struct Login {
    address: SocketAddr,
    tls: Connector,
    user: String,
    pub(super) database: u8,
}

impl Login {
    pub(super) fn open(&self) -> Resp {
        let mut client = Resp::open_encrypted(self.address, &self.tls).unwrap();
        let login = format!("AUTH {} {}", self.user, password_of(&self.user));
        assert_eq!(client.last_of(&login), "+OK");
        assert_eq!(client.last_of(&format!("SELECT {}", self.database)), "+OK");
        client
    }
}

/// Returns the code blocks of "Secure a new cluster": a line of flags, and then variables.
fn securing() -> impl Iterator<Item = String> {
    Page::of_guide("secure").section("Secure a new cluster").commands().into_iter()
}

/// Starts `program` on each machine, with the flags of both pages and with `more_flags`.
fn start_all(place: &Place, program: &'static str, port: u16, more_flags: &str) -> Vec<Server> {
    launches(place, program, port, more_flags).into_iter().map(Launch::start).collect()
}

fn launches(place: &Place, program: &'static str, port: u16, more_flags: &str) -> Vec<Launch> {
    let secure_flags = securing().next().unwrap();
    let lines = Page::of_reference("deployment").section("Start by hand").text_in("");
    let prompt = format!("$ {program} ");
    let launch = |(machine, flags): (&str, &str)| {
        let all = format!("{flags} {secure_flags} {more_flags} --metrics-address {machine}");
        let all = place.localize(&all);
        // Drop the page's address and folder, because the harness supplies those.
        let ["--address", _, "--dir", _, flags @ ..] = &all.split(' ').collect::<Vec<_>>()[..]
        else {
            panic!("{all}")
        };
        Launch::new(flags).of(program).at(place.address(&format!("{machine}:{port}")))
    };
    let processes: Vec<_> =
        lines.lines().filter_map(|line| line.split_once(&prompt)).map(launch).collect();
    assert_eq!(processes.len(), 3, "{lines}");
    processes
}
