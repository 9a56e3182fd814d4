//! Starts a process of the cluster, and waits until it listens.
//!
//! | given | port |
//! |---|---|
//! | `--port P` | P + the process's offset, even if the port is taken: the process then reports the error |
//! | `--port 0` | its last port if that is free, otherwise any |
//! | nothing | its last port, or the one that follows from the last `up`, if that is free; otherwise any |
//!
//! Server 1 gets offset 0, server 2 offset 1, and so on. The ECS gets offset -1, and its further
//! nodes count down from there. A node of a multi-node ECS always keeps its last port, because the
//! other nodes look for it there.
//!
//! If a process fails to listen, or its start is interrupted, the process is stopped, and only its
//! log remains. Flags are saved only after the process has started with them, so that invalid flags
//! are not reused for the next start.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::caller::shown;
use super::folder::{Name, cannot, first_line, make, remove, write, write_flags};
use super::process::end;
use super::wait::CHECK_INTERVAL;
use super::{Failure, Local, Result, certs, complain, refused, say};

/// The first port to try for server 1.
const PORT_USUAL: u16 = 5153;

/// The time between two messages about a slow start.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// How many lines of the log are shown if a process did not start.
const LOG_LINE_COUNT: usize = 5;

/// Starts `name` with a program in `binaries`. Returns its address.
pub(super) fn start(local: &Local, binaries: &Path, name: &Name) -> Result<String> {
    if name.is_ecs() {
        start_ecs(local, binaries, name)
    } else {
        start_server(local, binaries, name)
    }
}

fn start_ecs(local: &Local, binaries: &Path, name: &Name) -> Result<String> {
    let home = local.folder.home(&Name::Ecs);
    let before = local.folder.address(name);
    let saved = |file: &str| first_line(&home.join(file));
    // The saved flags for `--elastic` come first, so that the user's flags take precedence.
    let own = saved("flags").unwrap_or_default();
    let more = local.ecs_flags.clone().or_else(|| saved("more")).unwrap_or_default();
    let words = own.split_whitespace().chain(more.split_whitespace());
    let mut flags = with_own_ports(words, name);
    flags.extend(join_flags(local, name)?);
    if let Some(command) = saved("spawn") {
        let tls = certs::server_flags(&local.folder);
        let words: Vec<_> = [command.into_bytes()]
            .into_iter()
            .chain(tls.iter().map(|flag| spawn_word(flag)))
            .collect();
        flags.extend(["--spawn-command".into(), OsString::from_vec(words.join(&b' '))]);
    }
    if !flags.iter().any(|flag| flag.to_string_lossy().starts_with("--page-port")) {
        flags.extend(["--page-port".into(), "0".into()]);
    }
    let address = launch(local, binaries, name, flags)?;
    write(&home.join("more"), format!("{more}\n"))?;
    match before {
        Some(before) if before != address => {
            restart_servers_for_new_ecs(local, binaries, &before, &address)?
        }
        _ => {}
    }
    Ok(address)
}

/// Returns the ECS flags for one node. Each HTTP port is offset by the node's number minus one.
fn with_own_ports<'w>(words: impl Iterator<Item = &'w str>, name: &Name) -> Vec<OsString> {
    let place = if let Name::Node(number) = name { u16::from(*number) - 1 } else { 0 };
    let is_port = |flag: &str| matches!(flag, "--page-port" | "--metrics-port");
    let (mut flags, mut before) = (Vec::new(), "");
    for word in words {
        let (flag, value) = word.split_once('=').unwrap_or((before, word));
        let port = value.parse::<u16>().ok().filter(|port| *port > 0 && is_port(flag));
        flags.push(match port.and_then(|port| port.checked_add(place)) {
            Some(own) => word.replace(value, &own.to_string()).into(),
            None => word.into(),
        });
        before = word;
    }
    flags
}

/// Returns the flags with which a node joins the others. Only the first node founds a cluster, and
/// only while no other node holds data. So a node whose data was deleted rejoins as its own
/// replacement.
fn join_flags(local: &Local, name: &Name) -> Result<Vec<OsString>> {
    let folder = &local.folder;
    let mut others = folder.ecs_nodes();
    others.retain(|other| other != name && folder.data(other).exists());
    match folder.list(&others) {
        list if !list.is_empty() => Ok(vec!["--join".into(), list.into()]),
        _ if matches!(name, Name::Ecs | Name::Node(1)) || folder.data(name).exists() => {
            Ok(Vec::new())
        }
        _ => refused(format!(
            "{name} has no node to join; {} starts all",
            local.caller.command("up")
        )),
    }
}

/// Quotes `text` as one word of `--spawn-command`.
pub(super) fn spawn_word(text: &OsStr) -> Vec<u8> {
    let mark: &[u8] = if text.as_bytes().contains(&b'\'') { b"\"" } else { b"'" };
    [mark, text.as_bytes(), mark].concat()
}

/// Restarts the running servers after the ECS's address has changed, because they still use the old
/// address.
fn restart_servers_for_new_ecs(
    local: &Local,
    binaries: &Path,
    before: &str,
    address: &str,
) -> Result<()> {
    say(&format!(
        "{before} is taken, so the ECS is at {address} now, and running servers are restarted"
    ));
    let ended = end(local, &local.all_servers())?;
    // The ECS itself restarts the servers that it started.
    let mut own = ended.iter().filter(|name| matches!(name, Name::Server(_)));
    own.try_for_each(|name| start_server(local, binaries, name).map(drop))
}

fn start_server(local: &Local, binaries: &Path, name: &Name) -> Result<String> {
    let folder = &local.folder;
    let ecs = folder.list(&folder.ecs_nodes());
    if ecs.is_empty() {
        let log = folder.log(&Name::Ecs);
        return refused(format!(
            "the ECS has not written its address; its log is {}",
            log.display()
        ));
    }
    let own = local.flags.clone().unwrap_or_else(|| folder.flags(name));
    let standby = folder.is_marked(name, "standby").then(|| "--standby".into());
    let first = ["--bootstrap".into(), ecs.into(), "--stay".into()];
    let of_up =
        first_line(&folder.root.join("redis-port")).and_then(|port| port.trim().parse().ok());
    let redis_port = local.redis_port.or(of_up).and_then(|first| port_at(first, name));
    let redis = redis_port.map(|port| ["--redis-port".into(), port.to_string().into()]);
    let all = first.into_iter().chain(redis.into_iter().flatten()).chain(own).chain(standby);
    let all = all.collect();
    let address = launch(local, binaries, name, all)?;
    if let Some(flags) = &local.flags {
        write_flags(&folder.home(name).join("flags"), flags)?;
    }
    Ok(address)
}

/// Starts a program with `flags` and the flags common to all processes, and waits until it listens.
fn launch(local: &Local, binaries: &Path, name: &Name, flags: Vec<OsString>) -> Result<String> {
    let folder = &local.folder;
    let before = folder.address(name);
    let of_up = first_line(&folder.root.join("port")).and_then(|port| port.trim().parse().ok());
    let port_before = before.as_deref().and_then(port_of);
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let port = choose_port(name, local.port, of_up, port_before, is_free)?;
    make(&folder.home(name))?;
    remove(&folder.home(name).join("left"))?;
    let mut command = Command::new(binaries.join(name.program()));
    command.args(["--address", "127.0.0.1", "--port", &port.to_string(), "--dir"]);
    command.arg(folder.data(name)).args(certs::server_flags(folder)).args(flags);
    let mut child = spawn(local, name, &mut command)?;
    let pid = folder.home(name).join("pid");
    let started = write(&pid, format!("{}\n", child.id()))
        .and_then(|()| wait_listening(local, name, &mut child));
    if started.is_err() {
        // The process may have exited already.
        child.kill().and_then(|()| child.wait()).map(drop).unwrap_or_default();
        remove(&pid)?;
        // Restore the previous address, which clients still know.
        before.map_or(Ok(()), |before| folder.set_address(name, &before))?;
    }
    started
}

/// Returns the port for `name`; 0 lets the system choose. `asked` is this command's `--port`,
/// `of_up` is the `--port` of the last `up`, and `before` is the process's last port.
fn choose_port(
    name: &Name,
    asked: Option<u16>,
    of_up: Option<u16>,
    before: Option<u16>,
    is_free: impl Fn(u16) -> bool,
) -> Result<u16> {
    if let (Name::Node(_), Some(before)) = (name, before) {
        return Ok(before);
    }
    if let Some(asked) = asked.filter(|port| *port > 0) {
        let no_port = || Failure::Usage(format!("--port {asked} leaves no port for {name}"));
        return port_at(asked, name).ok_or_else(no_port);
    }
    let first = Some(asked.or(of_up).unwrap_or(PORT_USUAL)).filter(|first| *first > 0);
    let usual = || first.and_then(|first| port_at(first, name));
    Ok(before.or_else(usual).filter(|port| is_free(*port)).unwrap_or_default())
}

/// Returns the port of `name` if server 1 uses the port `first`.
pub(super) fn port_at(first: u16, name: &Name) -> Option<u16> {
    match name {
        Name::Server(number) => first.checked_add(u16::from(*number) - 1),
        Name::Node(number) => first.checked_sub(u16::from(*number)),
        Name::Ecs | Name::Spawned(..) => first.checked_sub(1),
    }
    .filter(|port| *port > 0)
}

/// Returns the port of an address.
pub(super) fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

fn spawn(local: &Local, name: &Name, command: &mut Command) -> Result<Child> {
    let (out, log) = (local.folder.home(name).join("out"), local.folder.log(name));
    let output = File::create(&out).map_err(|error| cannot("write", &out, &error))?;
    let errors = File::options().create(true).append(true).open(&log);
    let errors = errors.map_err(|error| cannot("write", &log, &error))?;
    // The process gets its own process group, so that Ctrl-C in this terminal does not stop it.
    command.process_group(0).stdin(Stdio::null()).stdout(output).stderr(errors);
    command.spawn().map_err(|error| cannot("start", Path::new(command.get_program()), &error))
}

/// Waits until a started process listens. Opening a large store takes a while, so there is no
/// timeout as long as the process is alive.
fn wait_listening(local: &Local, name: &Name, child: &mut Child) -> Result<String> {
    let mut reported_at = Instant::now();
    loop {
        if let Some(address) = local.folder.address(name) {
            return Ok(address);
        }
        if !matches!(child.try_wait(), Ok(None)) {
            return Err(not_running(local, name, "did not start"));
        }
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            say(&format!("still opening {} ...", shown(&local.folder.data(name))));
        }
        local.wait.nap(CHECK_INTERVAL)?;
    }
}

/// Shows the last log lines of a process that should be running, and returns the failure. `what`
/// says what happened.
pub(super) fn not_running(local: &Local, name: &Name, what: &str) -> Failure {
    let log = local.folder.log(name);
    let text = fs::read(&log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<_> = text.lines().collect();
    let last = lines.len().saturating_sub(LOG_LINE_COUNT);
    lines.iter().skip(last).for_each(|line| complain(line));
    Failure::Refused(format!("{name} {what}; its log is {}", log.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_ports_for_http() {
        for (given, expected) in [
            (
                "--page-port 80 --slots 64 --metrics-port=90",
                "--page-port 82 --slots 64 --metrics-port=92",
            ),
            ("--page-port 0", "--page-port 0"),
        ] {
            let flags = with_own_ports(given.split(' '), &Name::Node(3));
            assert_eq!(flags.join(OsStr::new(" ")), expected);
        }
    }

    #[test]
    fn a_port_comes_from_the_option_or_the_last_start_or_the_last_up_or_the_system() {
        let (second, third) = (Name::Server(2), Name::Server(3));
        for (name, asked, of_up, before, expected) in [
            (&third, Some(7000), None, Some(9), Some(7002)),
            (&Name::Ecs, Some(7000), None, None, Some(6999)),
            (&third, None, Some(7000), None, Some(7002)),
            (&third, None, Some(7000), Some(9), Some(9)),
            (&third, None, Some(0), None, Some(0)),
            (&third, Some(0), Some(7000), None, Some(0)),
            (&third, None, None, None, Some(5155)),
            (&Name::Node(3), Some(7000), None, None, Some(6997)),
            (&Name::Node(3), Some(7000), None, Some(9), Some(9)),
            // In the next three cases, the preferred port is 5154, which is taken.
            (&Name::Node(3), None, None, Some(5154), Some(5154)),
            (&second, None, None, None, Some(0)),
            (&second, Some(5153), None, None, Some(5154)),
            // In the remaining cases, the computed port is out of range.
            (&second, Some(65_535), None, None, None),
            (&second, None, Some(65_535), None, Some(0)),
            (&Name::Ecs, Some(1), None, None, None),
            (&Name::Ecs, None, Some(1), None, Some(0)),
        ] {
            let chosen = choose_port(name, asked, of_up, before, |port| port != 5154);
            assert_eq!(chosen.ok(), expected, "{name} {asked:?} {of_up:?} {before:?}");
        }
    }
}
