//! Prints the extra output of `up`: commands to try next, and notes about options that have no
//! effect on a running cluster.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use protocol::Dialect;

use super::caller::{own_folder, quoted, shown, typed};
use super::command_line::Wish;
use super::folder::{Name, first_line};
use super::process::find;
use super::start::{port_at, port_of};
use super::{Local, certs, ecs_nodes, say};
use terminal::show::count;

/// Prints commands to try next with a cluster that runs the programs in `binaries`. The suggestions
/// depend on the servers' dialect: `kvbench` speaks only the native dialect, and only servers in
/// that dialect report the address of the ECS.
pub(super) fn show_examples(local: &Local, binaries: &Path) {
    let folder = &local.folder;
    let programs = [Some(binaries.to_owned()), own_folder()];
    let kvclient = typed(&programs, "kvclient").unwrap_or_else(|| "kvclient".to_owned());
    let servers = folder.addresses();
    let authority = certs::folder_of(folder).map(|certs| quoted(&shown(&certs.join("ca.pem"))));
    let [tls, redis_tls] = ["--tls-ca", "--tls --cacert"]
        .map(|flag| authority.as_ref().map(|file| format!(" {flag} {file}")).unwrap_or_default());
    let client = format!("{kvclient}{tls} -s {}", servers.join(","));
    let is_native =
        folder.servers().iter().all(|name| dialect(&folder.flags(name)) == Dialect::Native);
    let ecs = if is_native { None } else { Some(folder.list(&folder.ecs_nodes())) };
    let ecs = ecs.map(|ecs| format!("--ecs {ecs} ")).unwrap_or_default();
    say("\nTry:");
    if is_native {
        say(&format!("  {client} app add shop --queue"));
    }
    say(&format!("  {client} put greeting 'Hello, ring!'"));
    say(&format!("  {client} get greeting"));
    if let Some(port) = servers.first().and_then(|first| port_of(first)).filter(|_| is_native) {
        say(&format!("  redis-cli{redis_tls} -p {port} get greeting"));
    }
    say(&format!("  {client} cluster {ecs}status"));
    let kvbench = typed(&programs, "kvbench").filter(|_| is_native);
    if let (Some(kvbench), Some(first)) = (kvbench, servers.first()) {
        say(&format!("  {kvbench}{tls} -s {first} --load --keys 100k --mix a"));
    }
    let command = |words| local.caller.command(words);
    say(&format!("  {}", ["kill 1", "status", "restart 1"].map(command).join("; ")));
    if folder.ecs_nodes().len() > 1 {
        say(&format!("  {}", ["kill ecs 1", "status", "restart ecs 1"].map(command).join("; ")));
    }
    say(&format!("\nor the prompt, {client}, and stop all with {}", command("down")));
}

/// Returns the dialect that the flags select.
fn dialect(flags: &[OsString]) -> Dialect {
    // Both `--dialect NAME` and `--dialect=NAME` are allowed, and the last one counts.
    let line = flags.join(OsStr::new("="));
    let line = line.to_string_lossy();
    let chosen = line.rsplit_once("--dialect=").and_then(|(_, rest)| rest.split('=').next());
    chosen.and_then(|name| name.parse().ok()).unwrap_or_default()
}

/// Returns a note for each requested option that will have no effect. Call this function before
/// anything is started.
pub(super) fn ignored_requests(local: &Local, wish: &Wish) -> Vec<String> {
    let folder = &local.folder;
    let command = |words: &str| local.caller.command(words);
    let mut running = folder.servers();
    let (all_count, standby_count) = (running.len(), folder.standby_count());
    running.retain(|name| find(folder, name).is_some());
    let names_where = |is_other: &dyn Fn(&Name) -> bool| {
        let names = running.iter().filter(|name| is_other(name)).map(ToString::to_string);
        names.collect::<Vec<_>>().join(", ")
    };
    let mut notes = Vec::new();
    let standby = usize::from(wish.standby);
    let wanted = wish.count.map(|count| usize::from(count) + standby);
    if wanted.is_some_and(|wanted| wanted < running.len()) {
        let (servers, remove) = (count(running.len(), "server"), command("remove I"));
        notes.push(format!(
            "`up` stops no server, so {servers} run; {remove} takes server I off the ring"
        ));
    }
    let has_room = wanted.is_none_or(|wanted| wanted > all_count);
    if !running.is_empty() && !has_room && standby > standby_count {
        notes.push("servers on the ring stay there: --standby applies only to new servers".into());
    }
    if let Some(first) = local.port.filter(|port| *port > 0) {
        let port = |name: &Name| folder.address(name).as_deref().and_then(port_of);
        let names = names_where(&|name| port(name) != port_at(first, name));
        let (down, up) = (command("down"), command(&format!("up --port {first}")));
        notes.extend((!names.is_empty()).then(|| {
            format!("the ports of {names} are not changed; {down}, then {up} changes them")
        }));
    }
    if let Some(first) = local.redis_port {
        let saved = first_line(&folder.root.join("redis-port"));
        let is_new = saved.is_none_or(|saved| saved.trim() != first.to_string());
        let (down, up) = (command("down"), command(&format!("up --redis-port {first}")));
        notes.extend((is_new && !running.is_empty()).then(|| {
            format!(
                "servers that run get no port for Redis clients; {down}, then {up} gives them one"
            )
        }));
    }
    if let Some(flags) = &local.flags {
        let (names, restart) =
            (names_where(&|name| folder.flags(name) != *flags), command("restart I"));
        notes.extend((!names.is_empty()).then(|| {
            format!(
                "the flags of {names} are not changed; {restart} -- FLAGS changes those of server I"
            )
        }));
    }
    notes.extend(ignored_by_ecs(local, wish));
    notes
}

/// Returns a note for each requested option of the ECS that will have no effect.
fn ignored_by_ecs(local: &Local, wish: &Wish) -> Vec<String> {
    let (folder, nodes, mut notes) = (&local.folder, local.folder.ecs_nodes(), Vec::new());
    if wish.ecs.is_some_and(|wanted| usize::from(wanted) < nodes.len()) {
        notes.push(format!("`up` removes no node, so the ECS keeps its {}", nodes.len()));
    }
    let is_elsewhere = |name: &Name| {
        let (first, port) = (local.port.filter(|port| *port > 0), folder.address(name));
        first.zip(port).is_some_and(|(first, now)| port_of(&now) != port_at(first, name))
    };
    if nodes.len() > 1 && nodes.iter().any(is_elsewhere) {
        notes.push("the nodes of the ECS keep their ports, where they look for each other".into());
    }
    let is_marked = |mark: &str| folder.is_marked(&Name::Ecs, mark);
    let more = first_line(&folder.home(&Name::Ecs).join("more")).unwrap_or_default();
    let is_other = (wish.spawn && !is_marked("spawn"))
        || (wish.elastic && !is_marked("flags"))
        || local.ecs_flags.as_ref().is_some_and(|flags| *flags != more);
    if is_other && ecs_nodes::is_any_running(local) {
        let down = local.caller.command("down");
        notes.push(format!(
            "the ECS stays as it was started; {down}, then `up` with the new flags changes it"
        ));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dialect_is_read_from_flags_as_the_server_reads_it() {
        for (line, expected) in [
            ("", Dialect::Native),
            ("--sync never", Dialect::Native),
            ("--dialect tum --sync never", Dialect::Tum),
            ("--dialect=toronto", Dialect::Toronto),
            ("--dialect", Dialect::Native),
        ] {
            let flags: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
            assert_eq!(dialect(&flags), expected, "{line}");
        }
    }
}
