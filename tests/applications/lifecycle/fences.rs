//! Tests a server that misses a change to the applications, and then comes back with its old
//! connections still open (R177 to R179).

use std::io::ErrorKind;
use std::net::SocketAddr;

use harness::applications::log_in;
use harness::resp::{Resp, reply_len};
use harness::{Cluster, Setup, eventually};
use rustix::process::Signal;

use super::{Site, write};

/// The keys that the tests use. They are spread over many slots.
const KEYS: &str = "a b c d e f g h";

/// The last of four servers, which is paused and holds no slot.
pub(super) struct Absent<'s> {
    cluster: &'s Cluster,
    address: SocketAddr,
}

pub(super) fn four_servers() -> Site {
    Site::of(Setup::of(4).with_servers(&["--sync=never"]).start_with_past())
}

fn set_all(value: &str) -> String {
    let pairs: Vec<_> = KEYS.split(' ').map(|key| format!("{key} {value}")).collect();
    format!("MSET {}", pairs.join(" "))
}

#[track_caller]
fn assert_has_only(connection: &mut Resp, value: &str) {
    for key in KEYS.split(' ') {
        assert_eq!(connection.last_of(&format!("GET {key}")), value, "{key}");
    }
    assert_eq!(connection.last_of("DBSIZE"), ":8");
}

/// Returns the replies that a connection gets before its server closes it.
pub(super) fn replies_until_end(connection: &mut Resp) -> Vec<Vec<u8>> {
    let next = || match connection.next_frame(reply_len) {
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        frame => frame.unwrap(),
    };
    std::iter::from_fn(next).collect()
}

impl<'s> Absent<'s> {
    pub(super) fn pause(site: &'s Site) -> Self {
        let cluster = site.cluster.as_ref().unwrap();
        let absent = Self { cluster, address: site.address(3) };
        cluster.servers[3].pause();
        eventually("it has lost its slots", || absent.copy_count() == 0);
        absent
    }

    fn copy_count(&self) -> usize {
        let servers = self.cluster.status().servers;
        let listed = servers.iter().find(|it| it.address == self.address.to_string());
        listed.map_or(0, |server| server.primary + server.backup + server.learner)
    }

    fn leave(&self, site: &Site) {
        site.run(&format!("cluster leave {} --yes", self.address));
    }

    pub(super) fn resume(&self) {
        self.cluster.servers[3].signal(Signal::CONT);
    }
}

/// Connections to the last server, each with one request that it sends after a change.
struct OldConnections(Vec<(Resp, String)>);

impl OldConnections {
    fn open(site: &Site, password: &str) -> Self {
        let requests = [
            &format!("MGET {KEYS}"),
            &set_all("stray"),
            &format!("DEL {KEYS}"),
            "EVAL return(redis.call('mget','a','b','c','d')) 0",
            "GET a",
            "SET new stray",
            "SCAN 0 COUNT 1000",
            "KEYS *",
            "DBSIZE",
            "RANDOMKEY",
            "WATCH a b",
            "BLPOP a 0",
            "FT.SEARCH all *",
            "FLUSHDB",
            "FUNCTION FLUSH",
            "PUBSUB CHANNELS",
        ];
        let open = |request: &str| (log_in(site.address(3), password), request.to_owned());
        Self(requests.map(open).into())
    }

    /// Sends the requests, which wait in the sockets of the paused server.
    fn send(&mut self) {
        for (connection, request) in &mut self.0 {
            connection.send_together(std::slice::from_ref(request));
        }
    }

    /// Checks that no request was executed, and that the server closes all connections.
    fn assert_refused(self) {
        for (mut connection, request) in self.0 {
            for reply in replies_until_end(&mut connection) {
                // `PUBSUB CHANNELS` may still list the channel of an old subscriber of the same
                // application.
                let own_channels = [&b"*0\r\n"[..], b"*1\r\n$4\r\nroom\r\n"];
                let is_own = request.starts_with("PUBSUB") && own_channels.contains(&&reply[..]);
                assert!(reply.starts_with(b"-") || is_own, "{request}: {}", reply.escape_ascii());
            }
        }
    }
}

#[test]
fn old_connections_of_a_departed_server_access_nothing_after_a_swap_r177() {
    let site = four_servers();
    let [shop, next] = ["shop", "next"].map(|name| site.add(&format!("{name} --store")));
    for (password, value) in [(&shop, "first"), (&next, "second")] {
        write(
            &mut site.log_in(password),
            &format!("{}, FT.CREATE all SCHEMA a TAG", set_all(value)),
        );
    }
    let mut old = OldConnections::open(&site, &shop);
    let [publisher, old_subscriber] = &mut [(); 2].map(|()| log_in(site.address(3), &shop));
    write(old_subscriber, "SUBSCRIBE room");
    let absent = Absent::pause(&site);
    absent.leave(&site);
    site.run("app swap shop next");

    let subscriber = &mut site.log_in(&next);
    write(subscriber, "SUBSCRIBE room");
    write(&mut site.log_in(&next), "PUBLISH room secret");
    assert!(subscriber.gist().ends_with("secret"));
    let other_subscriber = &mut site.log_in(&next);
    write(other_subscriber, "SUBSCRIBE hidden");
    old.send();
    publisher.send(&["PUBLISH", "room", "stray"]);
    absent.resume();
    old.assert_refused();
    // The old subscriber may receive messages from its own application's old publisher, but from
    // nobody else.
    for message in replies_until_end(old_subscriber) {
        assert!(message.ends_with(b"stray\r\n"), "{}", message.escape_ascii());
    }
    replies_until_end(publisher);

    write(&mut site.log_in(&next), "PUBLISH room last");
    assert!(subscriber.gist().ends_with("last"));
    assert_has_only(&mut site.log_in(&next), "first");
    assert_has_only(&mut site.log_in(&shop), "second");
}

#[test]
fn a_silent_server_without_slots_blocks_no_operation_and_serves_again_afterwards_r177_r178() {
    let site = four_servers();
    let [shop, mail] = ["shop", "mail"].map(|name| site.add(&format!("{name} --store")));
    write(&mut site.log_in(&shop), &set_all("saved"));
    site.run("backup --to file");
    write(&mut site.log_in(&shop), &set_all("later"));
    let mut old = OldConnections::open(&site, &shop);
    let neighbour = &mut log_in(site.address(3), &mail);
    let absent = Absent::pause(&site);

    site.run("app close shop");
    site.run("app open shop");
    site.run("restore --cluster file --app shop --rewind --yes");
    site.run("app set shop --pinned --yes");
    old.send();
    absent.resume();
    old.assert_refused();

    eventually("it holds slots again", || absent.copy_count() > 0);
    absent.cluster.wait_until_settled();
    assert_eq!(neighbour.last_of(&set_all("own")), "+OK");
    assert_has_only(&mut log_in(absent.address, &shop), "saved");
    let admin = &mut site.plain();
    write(admin, "APP USE shop-before");
    assert_has_only(admin, "later");
}

#[test]
fn old_connections_access_nothing_after_a_removal_or_with_a_revoked_password_r177() {
    let site = four_servers();
    let [shop, mail] = ["shop", "mail"].map(|name| site.add(&format!("{name} --store")));
    write(&mut site.log_in(&mail), &set_all("kept"));
    let new_password = site.password_of("password mail");
    let database = site.entry("shop")["databases"][0].clone();
    let mut old = [&shop, &mail].map(|password| OldConnections::open(&site, password));
    let absent = Absent::pause(&site);
    absent.leave(&site);
    site.run("app remove shop --yes");
    write(&mut site.plain(), "APP DROPOLD mail");
    // Database numbers are assigned in turn. So use up all others, to make the next application get
    // the removed one's database.
    for (name, count) in [("first", 16), ("second", 16), ("third", 14)] {
        site.add(&format!("{name} --store --databases {count}"));
    }
    let heir = site.add("heir --store");
    assert_eq!(site.entry("heir")["databases"][0], database);
    write(&mut site.log_in(&heir), &set_all("own"));

    old.iter_mut().for_each(OldConnections::send);
    absent.resume();
    old.into_iter().for_each(OldConnections::assert_refused);
    assert_has_only(&mut site.log_in(&heir), "own");
    assert_has_only(&mut site.log_in(&new_password), "kept");
}

#[test]
fn at_level_9_a_rewind_is_refused_before_it_begins_if_a_server_is_silent_r157() {
    let setup = Setup::of(4).with_ecs(&["--max-format-level=9"]);
    let site = Site::of(setup.with_servers(&["--sync=never"]).start());
    write(&mut site.log_in(&site.add("shop --store")), &set_all("saved"));
    site.run("backup --to file");
    let absent = Absent::pause(&site);

    let rewind = "restore --cluster file --app shop --rewind --yes";
    site.refuses(rewind, &format!("have not confirmed the closing: {}", absent.address));
    assert!(absent.cluster.servers.iter().all(|it| !it.log().contains("begins a rewind")));
    absent.resume();
    site.run(rewind);
}
