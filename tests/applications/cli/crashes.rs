//! Kills `kvclient` before and after each of its requests, and checks that repeating the command
//! completes it.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;

use harness::binaries::binary;
use harness::tool::Group;
use harness::{Cluster, eventually, folder};

use super::{FIRST, json, log_in, logs_in, run};

/// The state of a proxy that forwards a given number of `APP` requests and replies, and holds back
/// the next one.
#[derive(Debug)]
struct Trap {
    passing_count: AtomicUsize,
    has_sprung: AtomicBool,
}

impl Trap {
    fn lets_pass(&self) -> bool {
        let passes = self.passing_count.try_update(SeqCst, SeqCst, |it| it.checked_sub(1)).is_ok();
        self.has_sprung.fetch_or(!passes, SeqCst);
        passes
    }

    /// Forwards the bytes of one connection.
    fn serve(self: &Arc<Self>, client: TcpStream, server: SocketAddr) {
        let server = TcpStream::connect(server).unwrap();
        let (to_client, to_server) = (client.try_clone().unwrap(), server.try_clone().unwrap());
        let awaits_reply = Arc::new(AtomicBool::new(false));
        let (trap, is_asked) = (Arc::clone(self), Arc::clone(&awaits_reply));
        thread::spawn(move || {
            copy_while(client, to_server, |bytes| {
                let is_step = bytes.windows(7).any(|it| it == b"\r\nAPP\r\n");
                is_asked.fetch_or(is_step, SeqCst);
                !is_step || trap.lets_pass()
            })
        });
        let trap = Arc::clone(self);
        thread::spawn(move || {
            copy_while(server, to_client, |_| !awaits_reply.swap(false, SeqCst) || trap.lets_pass())
        });
    }
}

fn copy_while(
    mut from: TcpStream,
    mut to: TcpStream,
    passes: impl Fn(&[u8]) -> bool,
) -> io::Result<()> {
    let mut bytes = vec![0; 65_536];
    loop {
        let len = from.read(&mut bytes)?;
        if len == 0 {
            return to.shutdown(std::net::Shutdown::Write);
        }
        if !passes(&bytes[..len]) {
            return Ok(());
        }
        to.write_all(&bytes[..len])?;
    }
}

/// Runs `line`, and kills `kvclient` after `passing_count` requests and replies have passed.
/// Returns `false` if `kvclient` ended before that.
pub(in crate::applications) fn is_killed_after(
    passing_count: usize,
    server: SocketAddr,
    line: &str,
) -> bool {
    let trap = Arc::new(Trap { passing_count: passing_count.into(), has_sprung: false.into() });
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let mut command = Command::new(binary("kvclient"));
    command.args(["--timeout", "60", "-s", &listener.local_addr().unwrap().to_string()]);
    command.args(line.split(' ')).stdout(Stdio::null()).stderr(Stdio::null());
    let mut client = Group::spawn(&mut command);
    eventually("it is trapped, or ends", || {
        if let Ok((connection, _)) = listener.accept() {
            trap.serve(connection, server);
        }
        trap.has_sprung.load(SeqCst) || client.ended().is_some()
    });
    let is_trapped = trap.has_sprung.load(SeqCst);
    assert!(client.kill().success() || is_trapped, "{line}");
    is_trapped
}

/// Returns the address of a proxy that forwards everything to `server`, but replaces each reply to
/// `APP CLOSE` with `reply`.
pub(in crate::applications) fn proxy_with_closing_reply(
    server: SocketAddr,
    reply: &'static str,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move |mut client: TcpStream| -> io::Result<()> {
        let mut server = TcpStream::connect(server)?;
        let (from_client, to_server) = (client.try_clone()?, server.try_clone()?);
        let is_closing = Arc::new(AtomicBool::new(false));
        let is_asked = Arc::clone(&is_closing);
        thread::spawn(move || {
            copy_while(from_client, to_server, |bytes| {
                is_asked.fetch_or(bytes.windows(9).any(|it| it == b"\r\nCLOSE\r\n"), SeqCst);
                true
            })
        });
        let mut bytes = vec![0; 65_536];
        while let len @ 1.. = server.read(&mut bytes)? {
            let is_replaced = is_closing.swap(false, SeqCst);
            client.write_all(if is_replaced { reply.as_bytes() } else { &bytes[..len] })?;
        }
        Ok(())
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || serve(client));
        }
    });
    address
}

#[test]
fn add_and_remove_finish_when_they_are_repeated_after_a_kill_at_any_step_r126() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    let folder = folder();
    let file = folder.path().join("passwords");
    std::fs::write(&file, FIRST).unwrap();
    let add = format!("app add shop --queue --databases 2 --password-file {}", file.display());
    let remove = "app remove shop --yes";
    let assert_placements = |shop: &serde_json::Value| {
        let pinned: Vec<_> = cluster.status().pinned.iter().map(|it| it.database).collect();
        let databases: Vec<u8> = serde_json::from_value(shop["databases"].clone()).unwrap();
        assert!(databases.len() == 2 && databases.iter().all(|it| pinned.contains(it)), "{shop}");
    };
    let mut kill_count = 0;
    for step in 0.. {
        let is_add_killed = is_killed_after(step, server.address(), &add);
        // `app add` sets the password last, so a successful login means that the placements are
        // complete.
        if logs_in(server.address(), FIRST) {
            assert_placements(&json(run(server, "app list --json"))[0]);
        }
        run(server, &add).succeeded();
        let listed = json(run(server, "app list --json"));
        assert_eq!(listed.as_array().unwrap().len(), 1);
        assert_placements(&listed[0]);
        let shop = &mut log_in(cluster.servers[1].address(), FIRST);
        assert_eq!([shop.last_of("DBSIZE"), shop.last_of("SET k v")], [":0", "+OK"]);

        let is_remove_killed = is_killed_after(step, server.address(), remove);
        let repeated = run(server, remove);
        assert!(repeated.code() == 0 || repeated.stderr.contains("no application"), "{repeated:?}");
        assert_eq!(run(server, "app list --json").stdout, "[]\n");
        assert!(!logs_in(cluster.servers[2].address(), FIRST));
        if !is_add_killed && !is_remove_killed {
            break;
        }
        kill_count += 1;
    }
    assert!(kill_count >= 6, "{kill_count}");
}
